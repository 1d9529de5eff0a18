"""`af files`: a preview of the rows that a file would load."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from app_framework._internal.text.progress import progress
from app_framework.cli.failures import CommandError
from app_framework.cli.file_settings import SET, options_in, read_settings, with_options
from app_framework.cli.output import DEBUG, say, table, toned

if TYPE_CHECKING:
    from app_framework.inference.files.file_choices import FileChoice

CELL_CHARS_MAX = 40
EXAMPLE = "Example: af files sales.csv --set decimal=, --set date-format=%d.%m.%y"


@click.command("files", epilog=EXAMPLE)
@click.argument("files", metavar="FILE…", nargs=-1, required=True, type=click.Path(exists=True, dir_okay=False))
@SET
@click.option("--rows", type=click.IntRange(0, 1_000), default=5, show_default=True, help="Number of rows to show.")
@DEBUG
def command(files: tuple[str, ...], settings: tuple[str, ...], rows: int) -> None:
    """Preview how a file will be read, without loading it."""
    from app_framework.inference.files.file_choices import choice_for

    choices = read_settings(settings)
    if unused := next((choice for choice in choices if not any(map(choice.concerns, files))), None):
        raise CommandError(f"--set names {unused.files!r}, which is not among the files.", "Write FILE:NAME=VALUE.")
    for number, file in enumerate(files):
        if number:
            click.echo()
        _show(Path(file), choice_for([file], choices), rows, scope=file if len(files) > 1 else "")


def _show(path: Path, choice: FileChoice, rows: int, *, scope: str) -> None:
    from app_framework._internal.tabular.datatype import DataType
    from app_framework.database.loading.file_description import describe_file
    from app_framework.files.errors import FileRefusedError
    from app_framework.files.formats import FORMATS, format_of
    from app_framework.files.reading.load_progress import LoadProgress
    from app_framework.files.settings import FileSettings

    written = format_of(path.name) or "csv"
    traits = FORMATS[written]
    if not traits.source:
        raise CommandError(
            f"{path} is {traits.title}, which cannot be used as a table source.", "Send it to a table, or use a feed."
        )
    settings = choice.settings.over(FileSettings(convert_texts=True))
    if choice.renamed:
        raise CommandError("renamed-from is for the files of a table, and this is one file.", "Remove it.")
    if choice.trimmed:
        raise CommandError("trim is for the columns of a table, and this is one file.", "Remove it.")
    declared = {name: DataType.parse(kind) for name, kind in choice.columns.items()}
    try:
        with progress(f"Reading {path}, {path.stat().st_size / 1e6:,.0f} MB") as bar:
            found = describe_file(path, written, settings, first=rows, declared=declared, progress=LoadProgress(bar))
    except FileRefusedError as refused:
        options = " or ".join(options_in(refused.advice, scope))
        raise CommandError(str(refused), f"Specify how to read it: {options}" if options else "Fix the file.") from None
    click.echo(f"{path}: {found.rows:,} rows")
    click.echo()
    click.echo(
        table(["COLUMN", "TYPE", ""], [[column.name, column.type.name, column.note] for column in found.columns])
    )
    if found.first:
        click.echo()
        click.echo(table([column.name for column in found.columns], [[*map(_cell, row)] for row in found.first]))
    click.echo()
    for warning in found.warnings:
        say(f"{toned('warning', 'yellow')}: {with_options(warning, scope)}")
    say("To read this file and later ones the same way, use:")
    click.echo(found.yaml(path.name.partition(".")[0], traits.source, str(path)), nl=False)


def _cell(value: object) -> str:
    """Return a value on one line. A missing value is an empty text."""
    text = "" if value is None else " ".join(str(value).split())
    return text if len(text) <= CELL_CHARS_MAX else f"{text[: CELL_CHARS_MAX - 1]}…"
