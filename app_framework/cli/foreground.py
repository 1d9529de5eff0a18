"""Running a node in the foreground, for `af run`, `af node start` and `af witness`."""

from __future__ import annotations

import contextlib
import functools
import gc
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

import click

from app_framework.cli.selection import Selection

if TYPE_CHECKING:
    from app_framework.boot import Application, ApplicationContext
    from app_framework.cli.reload.reloader import ReloaderLink

READY_FILE: Callable[[Callable[..., Any]], Callable[..., Any]] = click.option(
    "--ready-file",
    metavar="F",
    type=click.Path(path_type=Path, dir_okay=False),
    help='Written as JSON {"pid", "http", "node"} when the node is ready; removed when it stops.',
)


def restoring(function: Callable[..., None]) -> Callable[..., None]:
    """Add the options for a restore at the start to a command, which receives them as settings of its `Selection`."""

    @click.option("--restore-from", metavar="ADDRESS", help="If the data folder is empty, restore these backups first.")
    @click.option("--installation", metavar="ID", help="The installation to restore, if ADDRESS has several.")
    @functools.wraps(function)
    def run(selection: Selection, *, restore_from: str | None, installation: str | None, **others: Any) -> None:
        if restore_from == "":  # such as an unset variable of the shell
            raise click.UsageError("--restore-from is empty. Write a folder, or s3://BUCKET/PREFIX.")
        given = {"restore-from": restore_from, "restore-installation": installation}
        settings = [f"--backup.{key}={value}" for key, value in given.items() if value]
        function(replace(selection, settings=(*settings, *selection.settings)), **others)

    return run


def run_in_foreground(
    selection: Selection,
    ready_file: Path | None,
    reloader: ReloaderLink | None = None,
    *,
    make: Callable[[], Application] | None = None,
    before_start: Callable[[ApplicationContext], object] | None = None,
) -> NoReturn:
    """Run the application until it is stopped, and exit with its exit code.

    Args:
        selection: the application and its configuration.
        ready_file: the file to write when the node is ready.
        reloader: the connection to the process that restarts this one after changes.
        make: returns the application, if `selection` has only its configuration.
        before_start: called when everything is decided, before the first component is created.

    Raises:
        CommandError: if there is no such application.
    """
    prepare = reloader.before_start if reloader is not None else before_start
    imports = contextlib.ExitStack()

    def begin(context: ApplicationContext) -> None:
        imports.close()
        if prepare is not None:
            prepare(context)

    try:
        imports.enter_context(_modules_that_stay())
        if selection.target is not None:  # a module, which may import FastAPI
            with contextlib.suppress(ImportError):  # the web server is not installed
                import app_framework.web.api_docs.fastapi_models  # noqa: F401
        application = make() if make is not None else selection.application()
        code = application.run(
            selection.settings,
            config=selection.config,
            profiles=selection.profiles,
            ready_file=ready_file,
            debug=selection.debug,
            before_start=begin,
            report=reloader.report if reloader is not None else None,
        )
    finally:
        imports.close()
        if reloader is not None:
            reloader.close()
        gc.unfreeze()  # otherwise libraries that search for leaks at exit find their own modules
    raise click.exceptions.Exit(code)


@contextlib.contextmanager
def _modules_that_stay() -> Iterator[None]:
    """Turn off the garbage collector during imports, where it takes a tenth of the time of a start.

    The imported objects are also excluded from later collections, so that those of a running node are short.
    """
    gc.disable()
    try:
        yield
        gc.freeze()
    finally:
        gc.enable()
