"""`af witness`: a voter of a cluster without data."""

from __future__ import annotations

from dataclasses import replace
from importlib.metadata import entry_points
from importlib.resources import as_file, files
from pathlib import Path

import click

from app_framework._internal.installation import ENTRY_POINT_GROUP
from app_framework.cli.failures import CommandError
from app_framework.cli.foreground import READY_FILE, run_in_foreground
from app_framework.cli.node_settings import NodeFlags, Settings, as_arguments, peers_of, settings_of
from app_framework.cli.output import say
from app_framework.cli.selection import TAKES_SETTINGS, Selection, selecting

DEFAULT_NAME = "witness"
NOT_FOR_A_WITNESS = ("database", "olap")
"""Auto-configurations that would load data."""


@click.command("witness", **TAKES_SETTINGS)
@selecting(suggests_main=False, has_application=False)
@click.option("--peer", metavar="URL-or-HOST:PORT", multiple=True, help="A running node to join. Can be repeated.")
@click.option("--name", metavar="N", help="Name of the witness. Default: `witness`.")
@click.option("--port", metavar="P", type=click.IntRange(0, 65535), help="HTTP port. Default: any free port.")
@click.option("--data-dir", metavar="D", type=click.Path(path_type=Path, file_okay=False), help="Data folder.")
@READY_FILE
def command(
    selection: Selection,
    peer: tuple[str, ...],
    name: str | None,
    port: int | None,
    data_dir: Path | None,
    ready_file: Path | None,
) -> None:
    """Run a witness, a node that votes but stores no data.

    With a witness, a two-node cluster tolerates one node failure. It runs in the foreground, and does not read the
    application.yml of the current folder: settings such as the cluster's secret come from --config, the environment
    (APP_CLUSTER_SECRET) or the command line.
    """
    if selection.target is not None:
        raise CommandError(f"A witness runs no application, so '{selection.target}' is not allowed here.", "Remove it.")
    if not peer and not _has_peers_setting(selection):
        say("without --peer it rejoins its previous cluster, or waits to be registered")
    own = name or DEFAULT_NAME
    settings = {
        "app.name": own,
        "server.port": "0",
        "cluster.enabled": "true",
        "cluster.bootstrap": "false",
        "cluster.node.type": "witness",
        "cluster.node.name": own,
        **_exclude_data_features(),
        **settings_of(NodeFlags(port=port, data_dir=data_dir, peers=peers_of(peer))),
    }
    with as_file(files("app_framework.cli") / "templates" / "witness.yml") as nothing:
        selection = replace(selection, config=selection.config or nothing)
        run_in_foreground(replace(selection, settings=as_arguments(settings, selection.settings)), ready_file)


def _exclude_data_features() -> Settings:
    """Return the settings that exclude them. An auto-configuration can only be excluded if it is installed."""
    there = {point.name for point in entry_points(group=ENTRY_POINT_GROUP)}
    left_out = ",".join(name for name in NOT_FOR_A_WITNESS if name in there)
    return {"app.autoconfigure.exclude": left_out} if left_out else {}


def _has_peers_setting(selection: Selection) -> bool:
    return any(setting.startswith("--cluster.peers") for setting in selection.settings)
