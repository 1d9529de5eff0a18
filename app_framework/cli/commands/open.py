"""`af open`: data files as an overview and a pivot table in the browser, without a configuration."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

import click

from app_framework._internal.system.terminal import HAS_OWN_DESKTOP, join_command
from app_framework._internal.text.progress import progress
from app_framework.cli.failures import CommandError
from app_framework.cli.file_settings import SET, read_settings
from app_framework.cli.foreground import READY_FILE, run_in_foreground
from app_framework.cli.selection import TAKES_SETTINGS, Selection, split_settings

if TYPE_CHECKING:
    from app_framework.boot import Application, ApplicationContext
    from app_framework.cli.opened_state import OpenedState
    from app_framework.database.model.schema import Table
    from app_framework.inference.files.data_files import OpenedTables

PORT = 8080
_FOLDER = click.Path(path_type=Path, file_okay=False)
EXAMPLE = "Examples: af open sales.csv    af open data/    af open orders.parquet customers.csv"


@click.command("open", epilog=EXAMPLE, **TAKES_SETTINGS)
@click.argument("words", nargs=-1, required=True, type=click.UNPROCESSED, metavar="FILE… [--KEY=VALUE]...")
@SET
@click.option(
    "--reference",
    "references",
    metavar="JOIN",
    multiple=True,
    help='Join two tables, as in "orders.user_id -> customers.id". Can be repeated.',
)
@click.option("--skip", "skipped", metavar="FILE", multiple=True, help="Leave out one of the files. Can be repeated.")
@click.option(
    "--accept", "accepted", metavar="ID", multiple=True, help="Accept the facts of a question. Can be repeated."
)
@click.option("--save", metavar="DIR", type=_FOLDER, help="Save an application in DIR, to start with `af run`.")
@click.option("--overwrite", is_flag=True, help="Replace the application in DIR. Its views stay.")
@click.option("--fresh", is_flag=True, help="Start afresh, without the corrections and views of the last time.")
@click.option("--no-browser", is_flag=True, help="Do not open the browser.")
@click.option(
    "--port",
    metavar="P",
    type=click.IntRange(0, 65535),
    help=f"HTTP port. Default: {PORT}, or a free one if that is taken.",
)
@READY_FILE
@click.option("--debug", is_flag=True, help="Show tracebacks on errors.")
def command(
    words: tuple[str, ...],
    settings: tuple[str, ...],
    references: tuple[str, ...],
    skipped: tuple[str, ...],
    accepted: tuple[str, ...],
    save: Path | None,
    overwrite: bool,
    fresh: bool,
    no_browser: bool,
    port: int | None,
    ready_file: Path | None,
    debug: bool,
) -> None:
    """Open data files as a pivot table in the browser.

    FILE is a file such as CSV, JSON, Parquet or Excel, a folder, a pattern or an address. Levels, hierarchies and
    measures are inferred from the data. Nothing is written next to the files unless you use --save. Your
    corrections and saved views return when you open the same files again.
    """
    from app_framework.cli.opened_files import write_configuration
    from app_framework.cli.opened_state import OpenedState
    from app_framework.files.errors import FileRefusedError

    files, options = split_settings(words)
    if not files:
        raise click.UsageError("A file is missing.", click.get_current_context())
    state = OpenedState(files, is_fresh=fresh)
    try:
        with progress("Comparing the columns of the files"):
            opened = state.open_tables(files, read_settings(settings), skipped)
    except FileRefusedError as refused:
        action = (
            "Correct the files or the options." if refused.advice else "Specify an existing file, folder or pattern."
        )
        raise CommandError(str(refused), action) from None
    if save is not None and (save / "application.yml").exists() and not overwrite:
        raise CommandError(f"{save} already has an application.", "Choose another folder, or add --overwrite.")
    tables = opened.tables
    sizes = _read_sizes(tables)
    with TemporaryDirectory(prefix="af-open-") as folder:
        config = write_configuration(
            tables, Path(folder), _choose_port() if port is None else port, state.views, references
        )
        run_in_foreground(
            Selection(settings=options, config=config, debug=debug),
            ready_file,
            make=lambda: _application(opened, state, accepted),
            before_start=lambda context: _announce_when_ready(
                context, sizes, state, accepted, save=save, overwrite=overwrite, opens_browser=not no_browser
            ),
        )


def _application(opened: OpenedTables, state: OpenedState, accepted: Sequence[str]) -> Application:
    from app_framework.boot import Application
    from app_framework.cli.opened_files import explaining_configuration
    from app_framework.cli.opened_state import restoring_configuration
    from app_framework.inference.autoconfigure import InferenceConfiguration

    return Application(
        "application",
        [InferenceConfiguration, explaining_configuration(opened), restoring_configuration(state, accepted)],
    )


def _choose_port() -> int:
    """Return the usual port, or 0 for any free one if another process uses it."""
    from app_framework.web.errors import AddressUnavailableError, PortInUseError
    from app_framework.web.serving.server import LOOPBACK, bind

    try:
        bind(LOOPBACK, PORT).close()
    except AddressUnavailableError, PortInUseError:
        return 0
    return PORT


def _announce_when_ready(
    context: ApplicationContext,
    sizes: Mapping[str, tuple[int, int]],
    state: OpenedState,
    accepted_ids: Sequence[str],
    *,
    save: Path | None,
    overwrite: bool,
    opens_browser: bool,
) -> None:
    from app_framework.boot import Ready
    from app_framework.cli.opened_files import describe_later_files, describe_unused_answers, summary
    from app_framework.cli.opened_state import describe_earlier_work
    from app_framework.inference.files.data_files import OpenedTables
    from app_framework.inference.opened.questions import write_questions
    from app_framework.olap import Manager
    from app_framework.olap.http.section import overview_url
    from app_framework.studio.cube_review import CubeReview
    from app_framework.studio.cube_warnings import CubeWarnings
    from app_framework.studio.stored_model import StoredModel

    async def announce(_: Ready) -> None:
        model = context[StoredModel]
        application = model.application
        warnings = await context[CubeWarnings].find(context[Manager], application.cube.name, model)
        accepted = [warning for warning in warnings if warning in model.accepted]
        counted = context[CubeWarnings].count_files(context[Manager], application.cube.name, warnings)
        lines = [summary(application, warnings, accepted=accepted, counted=counted)]
        lines += describe_unused_answers(accepted_ids, warnings)
        if earlier := describe_earlier_work(state, model):
            lines += ["", earlier]
        if save is not None:
            model.forget_gone_warnings(warnings)
            remarks: list[str] = []
            file = model.save(application, save, overwrite=overwrite, views=state.views, warn=remarks.append)
            await model.store()  # the views of the application rely on today's names
            lines += ["", f"Saved as {file}. Start it with: cd {join_command([str(save)])} && af run", *remarks]
            lines += describe_later_files(context[OpenedTables])
        if changed := [file for file, size in _read_sizes(application.tables).items() if size != sizes.get(file)]:
            lines += ["", f"{', '.join(changed)} changed while it was read. Open it again to see all of it."]
        if questions := context[CubeReview].list_questions(application.cube.name):
            lines += ["", write_questions(questions)]
        url = context.addresses.get("management", context.addresses["http"]) + overview_url(application.cube.name)
        click.echo("\n".join([*lines, "", f"  {url}", "", "Press Ctrl+C to stop."]))
        sys.stdout.flush()
        if opens_browser and _has_display():
            _open_browser(url)

    context.events.listen(Ready, announce)


def _read_sizes(tables: Iterable[Table]) -> dict[str, tuple[int, int]]:
    """Return size and time of the last change of each local file."""
    paths = (Path(file) for table in tables if table.source for file in table.source.files)
    return {path.name: (path.stat().st_size, path.stat().st_mtime_ns) for path in paths if path.is_file()}


def _has_display() -> bool:
    names = ("DISPLAY", "WAYLAND_DISPLAY", "BROWSER")
    return HAS_OWN_DESKTOP or any(os.environ.get(name) for name in names)


def _open_browser(url: str) -> None:
    """Open the browser in a thread, because some browsers return only when they are closed."""
    import threading
    import webbrowser

    threading.Thread(target=webbrowser.open, args=(url,), daemon=True, name="browser").start()
