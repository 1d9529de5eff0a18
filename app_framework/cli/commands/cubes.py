"""`af cubes`: the cubes of a running node, with their measures and levels."""

from __future__ import annotations

import click

from app_framework._internal.system.terminal import quote_argument
from app_framework.cli.cluster_call import cluster_call
from app_framework.cli.completion import complete_cube
from app_framework.cli.connection import Connection, connecting
from app_framework.cli.output import DEBUG, OUTPUT, as_json, say


@click.command("cubes")
@click.argument("cube", required=False, shell_complete=complete_cube)
@connecting
@OUTPUT
@DEBUG
def command(connection: Connection, cube: str | None, output: str) -> None:
    """List the cubes of a running node, or describe one.

    The JSON output is the node's response to `GET /cubes` and `GET /cubes/CUBE`.
    """
    from app_framework.client.description import cube_text, cubes_in, cubes_text
    from app_framework.client.text import terminal_width

    with cluster_call(), connection.client() as client:
        found = client.cubes.discovery() if cube is None else client.cubes[cube].discovery()
    if output == "json":
        click.echo(as_json(found))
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
