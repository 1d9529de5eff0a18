"""`af node`: commands for the nodes of a cluster."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import click

from app_framework.cli.config_json import find_config_json, read_config_json
from app_framework.cli.failures import CommandError
from app_framework.cli.foreground import READY_FILE, restoring, run_in_foreground
from app_framework.cli.lazy import CommandGroup
from app_framework.cli.node_settings import NodeFlags, Settings, as_arguments, peers_of, settings_of
from app_framework.cli.output import say
from app_framework.cli.selection import TAKES_SETTINGS, Selection, selecting

command = CommandGroup("node", help="Run cluster nodes.")


_FILE = click.Path(path_type=Path, dir_okay=False)
_FOLDER = click.Path(path_type=Path, file_okay=False)


@command.command("start", **TAKES_SETTINGS)
@selecting()
@click.option("--name", metavar="N", help="Node name. It cannot be changed later.")
@click.option("--port", metavar="P", type=click.IntRange(0, 65535), help="HTTP port; 0 picks a free one.")
@click.option("--data-dir", metavar="D", type=_FOLDER, help="Data folder. Default: .app/<name>.")
@click.option("--peer", metavar="URL-or-HOST:PORT", multiple=True, help="A running node to join. Can be repeated.")
@READY_FILE
@restoring
@click.option("-a", "--address", "listen", metavar="HOST:PORT", hidden=True)
@click.option("--ServerUrl", "server_url", metavar="URL", hidden=True)
@click.option("--root", type=_FOLDER, hidden=True)
@click.option("--DataDir", "data_folder", type=_FOLDER, hidden=True)
@click.option("-l", "--log-file", type=_FILE, hidden=True)
@click.option("--Logs.Path", "log_folder", type=_FOLDER, hidden=True)
@click.option("--license-file", type=click.Path(), hidden=True)
def start(
    selection: Selection,
    name: str | None,
    port: int | None,
    data_dir: Path | None,
    peer: tuple[str, ...],
    ready_file: Path | None,
    listen: str | None,
    server_url: str | None,
    root: Path | None,
    data_folder: Path | None,
    log_file: Path | None,
    log_folder: Path | None,
    license_file: str | None,
) -> None:
    """Run one node of a cluster in the foreground.

    With no peer and an empty data folder, it creates a cluster. With a peer, it joins that node's cluster. It
    reads the application.yml of the current folder as `af run` does; every setting is an option.
    """
    if selection.overlooks_main:
        say(selection.suggest_main())
    if license_file is not None:
        say("--license-file is not used: a node needs no licence.")
    flags = NodeFlags(
        name, port, data_dir, peers_of(peer), listen or server_url, root or data_folder, log_file, log_folder
    )
    flagged = settings_of(flags)
    selection, filed = _apply_config_json(selection, flags)
    if "cluster.node.name" in filed:
        flagged.pop("app.name", None)
    settings = {"cluster.enabled": "true", **filed, **flagged}
    selection = replace(selection, settings=as_arguments(settings, selection.settings))
    run_in_foreground(_assign_own_folder(selection, settings), ready_file)


def _assign_own_folder(selection: Selection, settings: Settings) -> Selection:
    """Give a named node a data folder of its own, unless one is configured. So several can start in the same folder."""
    name = settings.get("cluster.node.name")
    if name is None or "app.data-dir" in settings:
        return selection
    try:
        configured = selection.environment().contains("app.data-dir")
    except CommandError:
        return selection  # the start will report the error
    if configured:
        return selection
    return replace(selection, settings=(*selection.settings, f"--app.data-dir={Path('.app') / name}"))


def _apply_config_json(selection: Selection, flags: NodeFlags) -> tuple[Selection, Settings]:
    """Read the `config.json` that --config names, or the one in the current folder or the data folder."""
    named = selection.config if selection.config is not None and selection.config.suffix == ".json" else None
    path = named or find_config_json(_list_folders(selection, flags))
    if path is None:
        return selection, {}
    settings = read_config_json(path)
    say(f"{path} is read as: {' '.join(f'--{key}={value}' for key, value in settings.items())}")
    return (replace(selection, config=None) if named else selection), settings


def _list_folders(selection: Selection, flags: NodeFlags) -> Iterator[Path]:
    folder = flags.data_dir or flags.root
    if folder is not None:
        yield folder
    if selection.config is not None and selection.config.is_dir():
        yield selection.config
    yield Path()
