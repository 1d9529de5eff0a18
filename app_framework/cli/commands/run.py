"""`af run`: a node in the foreground."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from app_framework.cli.foreground import READY_FILE, restoring, run_in_foreground
from app_framework.cli.output import say
from app_framework.cli.selection import TAKES_SETTINGS, Selection, selecting


@click.command("run", **TAKES_SETTINGS)
@selecting()
@READY_FILE
@restoring
@click.option("--reload", is_flag=True, help="Restart when Python, YAML or .env files change.")
@click.option("--reload-socket", type=int, hidden=True)
def command(selection: Selection, ready_file: Path | None, reload: bool, reload_socket: int | None) -> None:
    """Run one node in the foreground.

    MODULE:app names an Application, looked up in the current folder first. If omitted, it is the one that
    pyproject.toml names, or else it is built from application.yml and the installed starters. Every setting is an
    option: --server.port=0.
    """
    if selection.overlooks_main and reload_socket is None:
        say(selection.suggest_main())
    if reload:
        from app_framework.cli.reload.reloader import Reloader

        given = sys.argv[sys.argv.index("run") + 1 :]
        raise click.exceptions.Exit(
            Reloader([argument for argument in given if argument != "--reload"], Path.cwd()).run()
        )
    reloader = None
    if reload_socket is not None:
        from app_framework.cli.reload.reloader import ReloaderLink

        reloader = ReloaderLink(reload_socket)
        reloader.wait_until_read()
    run_in_foreground(selection, ready_file, reloader)
