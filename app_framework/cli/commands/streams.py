"""`af streams`: lists and dismisses the messages that tables have rejected."""

from __future__ import annotations

from urllib.parse import quote

import click

from app_framework.cli.cluster_call import cluster_call
from app_framework.cli.connection import Connection, connecting
from app_framework.cli.lazy import CommandGroup
from app_framework.cli.output import DEBUG, OUTPUT, as_json, say, table

HELP = """List and dismiss the messages that tables have rejected.

Exit codes: 0 done, 1 refused, 3 unreachable.
"""

command = CommandGroup("streams", help=HELP)

_STREAM = click.argument("stream")


@command.command("rejected")
@_STREAM
@connecting
@OUTPUT
@DEBUG
def list_rejected(connection: Connection, stream: str, output: str) -> None:
    """List the messages of STREAM that the tables of a node lack, with the reasons."""
    with cluster_call(), connection.client() as client:
        rejected = client.get_json(f"/streams/{quote(stream, safe='')}/rejected", here=True)["rejected"]
    if output == "json":
        click.echo(as_json(rejected))
    elif rejected:
        rows = ([str(found["sequence"]), found["table"], found["reason"]] for found in rejected)
        click.echo(table(("SEQUENCE", "TABLE", "REASON"), rows))
    else:
        say(f"The tables of this node lack no message of {stream}.")


@command.command("dismiss", epilog="Example: af streams dismiss TRADES 17")
@_STREAM
@click.argument("first", type=click.IntRange(min=1))
@click.argument("last", type=click.IntRange(min=1), required=False)
@connecting
@DEBUG
def dismiss(connection: Connection, stream: str, first: int, last: int | None) -> None:
    """Give up the rejected message FIRST of STREAM, or all from FIRST to LAST, on all nodes.

    Results then no longer say that these are left out. No row changes.
    """
    with cluster_call(), connection.client() as client:
        client.post_json(f"/streams/{quote(stream, safe='')}/dismiss", {"first": first, "last": last}, here=True)
    click.echo(f"{stream}: dismissed {f'the messages {first} to {last}' if last else f'message {first}'}")
