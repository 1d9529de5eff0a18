"""`af engines`: the engines that have the rows of cubes."""

from __future__ import annotations

import click

from app_framework.cli.failures import CommandError
from app_framework.cli.lazy import CommandGroup
from app_framework.cli.selection import TAKES_SETTINGS, Selection, selecting

command = CommandGroup("engines", help="Check external query engines, such as ClickHouse.")


@command.command("check", **TAKES_SETTINGS)
@selecting()
@click.option("--engine", metavar="NAME", help="Check only this entry of `engines`.")
def check(selection: Selection, engine: str | None) -> None:
    """Compare each engine's results with DuckDB's. The exit code is 1 if something differs."""
    from app_framework.engines.comparison import compare
    from app_framework.engines.connection import open_engine
    from app_framework.engines.errors import EngineUnavailableError
    from app_framework.engines.properties import EnginesProperties

    known = selection.prepared().environment.bind(EnginesProperties).engines
    if not known or (engine is not None and engine not in known):
        described = f"There is no engine {engine!r}." if known else "There is no engine in the section `engines`."
        raise CommandError(described, f"Use one of: {', '.join(known)}" if known else "Configure one there.")
    differing = 0
    for name in [engine] if engine is not None else known:
        connected = open_engine(known[name].settings(name))
        try:
            compared = [*compare(connected)]
        except EngineUnavailableError as error:
            raise CommandError(f"{error}", f"Correct engines.{name}.") from error
        finally:
            connected.close()
        equal = sum(each.is_equal for each in compared)
        click.echo(f"{name}: {equal} of {len(compared)} expressions match DuckDB")
        for each in compared:
            if not each.is_equal:
                found = each.refused or f"{each.found} instead of {each.expected}"
                click.echo(f"  {each.expression}: {found}")
        differing += len(compared) - equal
    if differing:
        raise SystemExit(1)
