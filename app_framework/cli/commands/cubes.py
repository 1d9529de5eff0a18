"""`af cubes`: the cubes of a running node, with their measures and levels."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from typing import Any

import click

from app_framework._internal.system.terminal import quote_argument
from app_framework.cli.cluster_call import cluster_call
from app_framework.cli.completion import complete_cube
from app_framework.cli.connection import Connection, connecting
from app_framework.cli.output import DEBUG, as_json, say

_EXACT = re.compile(r"u?int(8|16|32)|double|float")
_MAY_BE_TEXT = re.compile(r"u?int|u?hugeint|decimal")
"""The types of which a node sends some values as texts, because a browser would round them."""


@click.command("cubes")
@click.argument("cube", required=False, shell_complete=complete_cube)
@connecting
@click.option(
    "-o", "--output", type=click.Choice(["table", "json", "typescript"]), default="table", help="Output format."
)
@DEBUG
def command(connection: Connection, cube: str | None, output: str) -> None:
    """List the cubes of a running node, or describe one.

    The JSON output is the node's response to `GET /cubes` and `GET /cubes/CUBE`. `typescript` writes the interface
    `Model` for the JavaScript client, with the names that your login may see.
    """
    from app_framework.client.description import cube_text, cubes_in, cubes_text
    from app_framework.client.text import terminal_width

    with cluster_call(), connection.client() as client:
        found = client.cubes.discovery() if cube is None else client.cubes[cube].discovery()
    if output == "json":
        click.echo(as_json(found))
    elif output == "typescript":
        click.echo(_write_model(cubes_in(found) if cube is None else [found]))
    elif cube is not None:
        click.echo(cube_text(found, terminal_width()))
        say(
            f"\nQuery it: af query {quote_argument(cube)} --measure {quote_argument(found['measures'][0]['name'])}"
            if found["measures"]
            else ""
        )
    elif cubes := cubes_in(found):
        click.echo(cubes_text(cubes, terminal_width()))
        say(f"\nDescribe one: af cubes {quote_argument(cubes[0]['name'])}")
    else:
        say("The node has no cubes. Define them under `schemas` in its application.yml.")


def _write_model(cubes: Iterable[Mapping[str, Any]]) -> str:
    """Return a TypeScript module with the interface `Model` for the descriptions of some cubes."""
    from app_framework.client.description import levels_of

    lines = ["// Written by `af cubes --output typescript`.", "export interface Model {"]
    for cube in cubes:
        levels = {level.name: _write_type(level.document["type"]) for level in levels_of(cube)}
        measures = {
            measure["name"]: "number"
            if measure["kind"] in ("count", "count_distinct")
            else _write_type(measure["type"])
            for measure in cube["measures"]
        }
        hierarchies = dict.fromkeys(
            json.dumps(hierarchy["name"]) for dimension in cube["dimensions"] for hierarchy in dimension["hierarchies"]
        )
        lines.append(f"  {json.dumps(cube['name'])}: {{")
        lines += [*_write_fields("levels", levels), *_write_fields("measures", measures)]
        lines += [f"    hierarchies: {' | '.join(hierarchies) or 'never'};", "  };"]
    return "\n".join([*lines, "}"])


def _write_fields(key: str, types: Mapping[str, str]) -> list[str]:
    return [f"    {key}: {{", *(f"      {json.dumps(name)}: {kind} | null;" for name, kind in types.items()), "    };"]


def _write_type(kind: str) -> str:
    """Return the type of the values of a level or a measure.

    >>> _write_type("int32"), _write_type("decimal(38,2)"), _write_type("date"), _write_type("double[]")
    ('number', 'number | string', 'string', '(number | null)[]')
    """
    if kind.endswith("[]"):
        return f"({_write_type(kind.removesuffix('[]'))} | null)[]"
    if _EXACT.fullmatch(kind):
        return "number"
    if _MAY_BE_TEXT.match(kind):
        return "number | string"
    return "boolean" if kind == "boolean" else "string"
