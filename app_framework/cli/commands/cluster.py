"""`af cluster`: commands that read and change a running cluster."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from app_framework.cli.cluster_call import cluster_call
from app_framework.cli.cluster_text import health_code, node_line, status_lines
from app_framework.cli.connection import Connection, connecting
from app_framework.cli.failures import CommandError, NotPreparedError
from app_framework.cli.lazy import CommandGroup
from app_framework.cli.output import DEBUG, OUTPUT, as_json, say
from app_framework.cli.selection import TAKES_SETTINGS, Selection, prepare, selecting

if TYPE_CHECKING:
    from app_framework.client import Client

HELP = """Inspect and manage a running cluster.

Exit codes: 0 healthy, 1 degraded or refused, 2 no quorum, 3 unreachable.
"""

command = CommandGroup("cluster", help=HELP)


@command.command("status")
@connecting
@OUTPUT
@DEBUG
def status(connection: Connection, output: str) -> None:
    """Show the members of the cluster as one node sees them.

    Exit codes: 0 healthy, 1 degraded, 2 no quorum, 3 unreachable.
    """
    with cluster_call(), connection.client() as client:
        view = client.cluster.status()
    click.echo(as_json(view) if output == "json" else "\n".join(status_lines(view)))
    raise click.exceptions.Exit(health_code(view))


@command.command("register")
@click.argument("node", metavar="NODE_URL")
@connecting
@OUTPUT
@DEBUG
def register(connection: Connection, node: str, output: str) -> None:
    """Add the running node at NODE_URL to the cluster.

    Any member accepts the command (--url), and the leader decides. Registering an existing member has no effect.
    """
    _change(connection, lambda client: client.cluster.register(node), "registered", output)


@command.command("deregister")
@click.argument("node", metavar="NODE_URL-or-ID")
@connecting
@OUTPUT
@DEBUG
def deregister(connection: Connection, node: str, output: str) -> None:
    """Remove a member by URL or id. Its process keeps running outside the cluster."""
    _change(connection, lambda client: client.cluster.deregister(node), "deregistered", output)


@command.command("stop")
@click.argument("node", metavar="NODE")
@connecting
@OUTPUT
@DEBUG
def stop(connection: Connection, node: str, output: str) -> None:
    """Stop a member's process by URL or id.

    It remains a member, and is INACTIVE until it is started again.
    """
    _change(connection, lambda client: client.cluster.stop(node), "is stopping", output)


def _change(connection: Connection, change: Callable[[Client], dict[str, Any]], done: str, output: str) -> None:
    with cluster_call(), connection.client() as client:
        document = change(client)
    click.echo(as_json(document) if output == "json" else f"{done}: {node_line(document)}")


_WARNING = """\
The cluster will be rebuilt from this node's copy of the cluster state. Later changes made by the lost nodes are
discarded, and none of them may be started again with its old folder. The node that owns this folder must be stopped.
"""


@command.command("recover", **TAKES_SETTINGS)
@selecting()
@click.option("--data-dir", metavar="D", type=click.Path(path_type=Path, file_okay=False), help="The node's folder.")
@click.option(
    "--yes-the-cluster-is",
    "cluster_id",
    metavar="ID",
    help="Cluster id, to skip the confirmation prompt.",
)
def recover_cluster(selection: Selection, data_dir: Path | None, cluster_id: str | None) -> None:
    """Rebuild the cluster from one node, if most voting nodes are lost or have lost cluster metadata.

    It works on the data folder of a stopped node: the configured one, or --data-dir.
    """
    from app_framework.cluster.membership.recovery import recover

    folder = data_dir or _find_data_folder(selection)
    if not folder.is_dir():
        raise CommandError(
            f"{folder} is not a folder, so there is nothing to recover from.", "Specify it with --data-dir D"
        )
    if cluster_id is None:
        say(_WARNING)
        cluster_id = str(click.prompt(f"To continue with {folder}, type its cluster id", err=True))
    done = recover(folder, cluster_id.strip(), _find_configured_server(selection))
    click.echo(
        f"{done.node} is cluster {done.cluster_id!r} now: {done.entries} entries, up to revision {done.revision}"
    )
    if done.struck:
        click.echo(f"no longer members: {', '.join(done.struck)}")
    say(f"The entries were read from {done.source}.")
    say("Start the node. The others can join it with empty data folders: af node start --peer URL")
    say("Keep their old folders: the documents, entries and written rows in them are not carried over.")


@command.command("replace", **TAKES_SETTINGS)
@selecting()
@click.option("--data-dir", metavar="D", type=click.Path(path_type=Path, file_okay=False), help="The node's folder.")
def replace_member(selection: Selection, data_dir: Path | None) -> None:
    """Replace a member's cluster state with that of the majority.

    Use it when health says that the state is damaged or has another history. It works on the data folder of a stopped
    node: the configured one, or --data-dir. The old state is set aside. Documents, tables and cubes stay.
    """
    from app_framework.cluster.membership.recovery import replace_store

    old_store = replace_store(data_dir or _find_data_folder(selection), _find_configured_server(selection))
    click.echo(f"The old cluster state is kept in {old_store}")
    say("Start the node. It fetches the state as soon as the other voting nodes have a majority.")


def _find_configured_server(selection: Selection) -> Path | None:
    """Return the nats-server program, if the configuration names one.

    Errors in other settings do not matter. These may need the name of the node, or secrets that the operator lacks.
    """
    context = selection.context()
    with suppress(NotPreparedError):
        prepare(context)
    environment = context.loaded_environment
    configured = environment.get("nats.binary") if environment else None
    return Path(str(configured)) if configured else None


def _find_data_folder(selection: Selection) -> Path:
    """Return the data folder of the configured node."""
    from app_framework.boot.config.app_properties import AppProperties

    return selection.environment().bind(AppProperties).data_dir
