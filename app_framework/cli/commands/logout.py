"""`af logout`: ends the login of `af login`."""

from __future__ import annotations

import click

from app_framework.cli.cluster_call import cluster_call
from app_framework.cli.connection import Connection, connecting
from app_framework.cli.output import say


@click.command("logout")
@click.argument("node", required=False)
@connecting
def command(connection: Connection, node: str | None) -> None:
    """Log out of NODE."""
    from app_framework.client.address import Address
    from app_framework.client.saved_login import end_login

    url = Address.of(node or connection.url).url
    with cluster_call():
        had_one = end_login(url, tls=connection.tls())
    say(f"Logged out of {url}." if had_one else f"Not logged in to {url}.")
