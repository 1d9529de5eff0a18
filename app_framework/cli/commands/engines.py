"""`af engines`: the engines that have the rows of cubes."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from typing import TYPE_CHECKING

import click

from app_framework.cli.failures import CommandError
from app_framework.cli.lazy import CommandGroup
from app_framework.cli.selection import TAKES_SETTINGS, Selection, selecting

if TYPE_CHECKING:
    from app_framework.engines.comparison import Compared

command = CommandGroup("engines", help="Check external query engines, such as PostgreSQL.")


@command.command("check", **TAKES_SETTINGS)
@selecting()
@click.option("--engine", metavar="NAME", help="Check only this entry of `engines`.")
def check(selection: Selection, engine: str | None) -> None:
    """Compare each engine's results with DuckDB's, also over your tables. The exit code is 1 if something differs."""
    from app_framework.database.properties import DatabaseProperties
    from app_framework.engines.comparison import compare
    from app_framework.engines.connection import open_engine
    from app_framework.engines.errors import EngineUnavailableError
    from app_framework.engines.properties import EnginesProperties
    from app_framework.engines.table_comparison import compare_table

    environment = selection.prepared().environment
    known = environment.bind(EnginesProperties).engines
    if not known or (engine is not None and engine not in known):
        described = f"There is no engine {engine!r}." if known else "There is no engine in the section `engines`."
        raise CommandError(described, f"Use one of: {', '.join(known)}" if known else "Configure one there.")
    tables = environment.bind(DatabaseProperties).tables.values()
    sources = {
        (declared.source.engine, declared.source.merge_across_partitions): declared.declared_types
        for declared in tables
        if declared.source
    }
    are_equal = []
    names = [engine] if engine is not None else known
    for name in names:
        with closing(open_engine(known[name].settings(name))) as connected:
            try:
                are_equal.append(_report(name, [*compare(connected)]))
                for source, across_partitions in (pair for pair in sources if pair[0].startswith(f"{name}/")):
                    table = compare_table(
                        connected,
                        source.removeprefix(f"{name}/"),
                        across_partitions,
                        sources[source, across_partitions],
                    )
                    are_equal.append(_report(source, table.compared))
                    for column, reason in table.left_out.items():
                        click.echo(f"  column {column} is left out: {reason}")
            except EngineUnavailableError as error:
                raise CommandError(f"{error}", f"Correct engines.{name}, or the source of the table.") from error
    if not all(are_equal):
        raise SystemExit(1)


def _report(title: str, compared: Sequence[Compared]) -> bool:
    """Print the expressions that differ, and return whether there are none."""
    differing = [comparison for comparison in compared if not comparison.is_equal]
    click.echo(f"{title}: {len(compared) - len(differing)} of {len(compared)} expressions match DuckDB")
    for comparison in differing:
        click.echo(
            f"  {comparison.expression}: {comparison.refused or f'{comparison.found} instead of {comparison.expected}'}"
        )
    return not differing
