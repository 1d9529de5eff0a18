"""`af security`: values for the section ``security`` and for ``cluster.secret``, and what cube rules mean."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, urlencode

import click

from app_framework.cli.cluster_call import cluster_call
from app_framework.cli.completion import complete_cube
from app_framework.cli.connection import Connection, connecting
from app_framework.cli.failures import CommandError
from app_framework.cli.lazy import CommandGroup
from app_framework.cli.output import OUTPUT, as_json, description_list, table

SECRET_BYTES = 32
TOKEN_CHARS_MIN = 32
"""The shortest token that a fast hash protects."""

command = CommandGroup("security", help="Generate password hashes and secrets, and explain access rules.")


@command.command("hash")
@click.option("--token", "is_token", is_flag=True, help="Hash a token for security.tokens.")
def hash_password(is_token: bool) -> None:
    """Hash a password for security.users.

    At a terminal it is entered twice and not shown. Otherwise it is the first line of standard input.
    """
    from app_framework.security import InvalidPasswordError, PasswordHash
    from app_framework.security.credentials import hash_token

    if is_token:
        token = _read_password().strip()
        if len(token) < TOKEN_CHARS_MIN:
            problem = f"A token of {len(token)} characters could be guessed from its hash."
            raise CommandError(problem, "Generate one with: af security secret")
        click.echo(hash_token(token))
        return

    try:
        click.echo(str(PasswordHash.of(_read_password())))
    except InvalidPasswordError as error:
        raise CommandError(f"{str(error).capitalize()}.", "Enter a different one.") from None


@command.command("secret")
def new_secret() -> None:
    """Print a new secret, for a token or for cluster.secret.

    It is made of 32 random bytes. Hand it to the nodes through an environment variable or a mounted file, not in
    application.yml.
    """
    import secrets

    click.echo(secrets.token_urlsafe(SECRET_BYTES))


@command.command("explain", epilog="Example: af security explain sales --groups sales --attribute regions=EU")
@click.argument("cube", shell_complete=complete_cube)
@click.option("--groups", metavar="NAMES", default="", help="Groups of the user, separated by commas.")
@click.option("--attribute", "attributes", metavar="NAME=VALUE", multiple=True, help="A value that rules refer to.")
@click.option("--viewer", "is_viewer", is_flag=True, help="The user is a viewer, such as a customer's user.")
@connecting
@OUTPUT
def explain(
    connection: Connection, cube: str, groups: str, attributes: tuple[str, ...], is_viewer: bool, output: str
) -> None:
    """Show what a user in the given groups can see of CUBE, and why."""
    names = [name.strip() for name in groups.split(",") if name.strip()]
    query = urlencode([*(("groups", name) for name in names), *(("attributes", attribute) for attribute in attributes)])
    if is_viewer:
        query += "&viewer=true"
    with cluster_call(), connection.client() as client:
        found = client.get_json(f"/cubes/{quote(cube, safe='')}/rules?{query}")
    if output == "json":
        click.echo(as_json(found))
        return
    rows = [("rows", _format_rows(found))]
    rows += [(f"rows of part {part['cube']}", _format_rows(part)) for part in found.get("parts", ())]
    fields = [("visible", ", ".join(found["visible"])), ("hidden", ", ".join(found["hidden"]))]
    if "columns" in found:
        fields.append(("columns", ", ".join(found["columns"]) or "none"))
    click.echo(description_list([*rows, *fields]))
    if found["rules"]:
        heads = ("RULE", "GROUPS", "WHERE", "HIDE", "FOR THIS USER")
        lines = [
            (
                str(number),
                ", ".join(rule["groups"]),
                "all" if rule["where"] == "all" else _format_filter(rule["where"]),
                ", ".join(rule["hide"]),
                rule["meaning"],
            )
            for number, rule in enumerate(found["rules"], 1)
        ]
        click.echo("\n" + table(heads, lines))


def _format_rows(explained: Mapping[str, Any]) -> str:
    rows = explained["rows"]
    if rows is None:
        return f"none: {explained.get('reason', 'the cube does not exist for this user')}"
    return " or ".join(map(_format_filter, rows)) or "none"


def _format_filter(where: Mapping[str, object]) -> str:
    """Return a filter of rows in one line."""
    return ", ".join(f"{name}: {json.dumps(body, ensure_ascii=False)}" for name, body in where.items()) or "all"


def _read_password() -> str:
    if not sys.stdin.isatty():
        return sys.stdin.readline().removesuffix("\n").removesuffix("\r")
    password: str = click.prompt("Password", hide_input=True, confirmation_prompt=True, err=True)
    return password
