"""`af query`: a query to a cube of a running node, with output for people or for other programs."""

from __future__ import annotations

import contextlib
import re
import signal
import sys
from collections.abc import Sequence
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING, Any
from zipfile import ZipFile

import click
from click.core import ParameterSource

from app_framework._internal.system.terminal import quote_argument
from app_framework._internal.text.progress import progress
from app_framework.cli.cluster_call import cluster_call
from app_framework.cli.completion import complete_cube, completes
from app_framework.cli.connection import Connection, connecting, use_configured_node
from app_framework.cli.failures import CommandError
from app_framework.cli.output import DEBUG, say
from app_framework.cli.query_words import alternatives, definitions, list_filter_types, names, orders, where

if TYPE_CHECKING:
    from app_framework.client import Answer, Cube, Rows

MEDIA_TYPES = {
    "csv": "text/csv",
    "json": "application/json",
    "arrow": "application/vnd.apache.arrow.stream",
    "xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
}
FILES = {"arrow": "An Arrow stream", "xlsx": "A workbook"}
"""Forms of a result that people cannot read."""

PROOF = Path("proof")
PROOF_FILES = ("number.sql", "rows.parquet")
CALENDAR_FILE = re.compile(r"calendar\d*\.parquet")
"""The folder of a proof, and its files."""

TIMEOUT_S = 30.0
DEFAULT_TIMEOUT_S = 3600.0
"""The time to wait for a result without --timeout. The node has limits of its own, which usually end it before."""
MEASURES_SHOWN = 20
QUERY_PARTS = (
    *("cube", "measures", "levels", "filters", "others", "having", "define", "all_members", "totals", "order", "limit"),
    *("top", "per", "prove", "cell", "follow", "branch"),
)
"""The options that a statement in SQL replaces."""

EXAMPLE = "Example: af query flights --by carrier --measure flights,delay --where month=2 --order=-flights"


@click.command("query", epilog=EXAMPLE)
@click.argument("cube", required=False, shell_complete=complete_cube)
@connecting
@click.option(
    "--sql", metavar="TEXT", help="A SELECT over cubes as tables, instead of CUBE and the options for its parts."
)
@click.option(
    "--measure",
    "measures",
    metavar="M,…",
    multiple=True,
    help="The measures to calculate. If omitted, they are listed.",
    shell_complete=completes("measures"),
)
@click.option(
    "--by",
    "levels",
    metavar="L,…",
    multiple=True,
    help="The levels to group by.",
    shell_complete=completes("levels"),
)
@click.option(
    "--where",
    "filters",
    metavar="LEVEL=MEMBER",
    multiple=True,
    help="Rows to keep; also !=, >=, <=, > and <. Several = keep any of the members; `LEVEL=` keeps rows without one.",
    shell_complete=completes("levels", end="="),
)
@click.option(
    "--any",
    "others",
    metavar="LEVEL=MEMBER,…",
    multiple=True,
    help="Further filters; a row must match at least one --any.",
    shell_complete=completes("levels", end="="),
)
@click.option(
    "--having",
    metavar="MEASURE>VALUE",
    multiple=True,
    help="Filter rows by measure values; totals do not change.",
    shell_complete=completes("measures", end=">"),
)
@click.option(
    "--define",
    metavar="NAME={…}",
    multiple=True,
    help="A measure of this query, written as in a model: 'part={share: flights}'.",
)
@click.option(
    "--all-members",
    metavar="L,…",
    multiple=True,
    help="Levels that also show members without rows.",
    shell_complete=completes("levels"),
)
@click.option("--time-zone", metavar="ZONE", help="Time zone for timestamps, such as Europe/Vienna. Default: UTC.")
@click.option("--branch", metavar="NAME", help="The branch of the data to read. Default: master.")
@click.option("--fresh", is_flag=True, help="Read the followed sources first, to see everything committed there.")
@click.option("--totals", type=click.Choice(["none", "grand", "all"]), default="none", help="Which totals to show.")
@click.option(
    "--order",
    metavar="NAME,…",
    multiple=True,
    help="What to sort by; -NAME or NAME:desc for descending.",
    shell_complete=completes("measures", "levels"),
)
@click.option("--limit", type=click.IntRange(min=0), help="Maximum number of rows, not counting totals.")
@click.option("--top", type=click.IntRange(min=0), help="Maximum number of rows per --per group.")
@click.option(
    "--per",
    metavar="L,…",
    multiple=True,
    help="The --by levels that --top groups by.",
    shell_complete=completes("levels"),
)
@click.option(
    "--timeout", type=click.FloatRange(min=0, min_open=True), help="In seconds. By default, the node's limits apply."
)
@click.option("-o", "--output", type=click.Choice(["table", *MEDIA_TYPES]), default="table", help="Output format.")
@click.option(
    "--partial", is_flag=True, help="Accept an answer that lacks rows, as when a node is down; the gap is named."
)
@click.option(
    "--prove",
    is_flag=True,
    help="Write the rows that the number counts, and SQL that computes it, to the folder proof.",
)
@click.option("--at", "cell", metavar="LEVEL=MEMBER", multiple=True, help="The cell of --prove, if there are several.")
@click.option("--follow", is_flag=True, help="Keep running and print the table whenever it changes.")
@DEBUG
def command(
    connection: Connection,
    cube: str | None,
    sql: str | None,
    measures: tuple[str, ...],
    levels: tuple[str, ...],
    filters: tuple[str, ...],
    others: tuple[str, ...],
    having: tuple[str, ...],
    define: tuple[str, ...],
    all_members: tuple[str, ...],
    time_zone: str | None,
    branch: str | None,
    fresh: bool,
    totals: str,
    order: tuple[str, ...],
    limit: int | None,
    top: int | None,
    per: tuple[str, ...],
    timeout: float | None,
    output: str,
    partial: bool,
    prove: bool,
    cell: tuple[str, ...],
    follow: bool,
) -> None:
    """Query a cube of a running node.

    Without --url and AF_URL, this is the node at server.port of the configuration in the current folder.
    """
    if output in FILES and _at_terminal():
        raise CommandError(
            f"{FILES[output]} cannot be written to a terminal.",
            f"Write it to a file: af query … -o {output} > answer.{output}",
        )
    connection = use_configured_node(connection, click.get_current_context().params)
    if fresh and (sql is not None or follow):
        raise CommandError("--fresh is for a single query of a cube.", "Omit either --fresh, or --sql and --follow.")
    if sql is not None:
        _print_sql_result(connection, sql, time_zone, timeout or DEFAULT_TIMEOUT_S, output, partial=partial)
        return
    if cube is None:
        raise click.UsageError("Specify a cube. `af cubes` lists them.", click.get_current_context())
    if follow and output != "table":
        raise CommandError("With --follow, the output is always a table.", "Omit either -o or --follow.")
    if cell and not prove:
        raise CommandError("--at names the cell of a proof.", "Add --prove, or filter with --where.")
    if prove and (follow or output != "table"):
        raise CommandError("--prove writes files.", "Omit --follow and --output.")
    if (top is None) != (not per):
        raise CommandError(
            "--top and --per must be used together.", "For example: --by region,item --top 3 --per region"
        )
    query: dict[str, Any] = {"measures": names(measures), "levels": names(levels), "totals": totals}
    query |= {"order": orders(order)} | ({} if limit is None else {"limit": limit})
    query |= {} if timeout is None else {"timeout": timeout}
    query |= {} if top is None else {"top": {"count": top, "per": names(per)}}
    query |= {"unavailable": "partial"} if partial else {}
    query |= {"define": definitions(define)} if define else {}
    query |= {"all-members": names(all_members)} if all_members else {}
    query |= {"time-zone": time_zone} if time_zone is not None else {}
    query |= {"branch": branch} if branch is not None else {}
    query |= {"fresh": True} if fresh else {}
    with cluster_call(), connection.client(timeout_s=TIMEOUT_S if timeout else DEFAULT_TIMEOUT_S) as client:
        target = client.cubes[cube]
        if not query["measures"]:
            raise _explain_missing_measures(target)
        if filters or others:
            levels_of_cube = list_filter_types(target.discovery())
            query |= {"where": where(filters, levels_of_cube)} if filters else {}
            query |= {"any": alternatives(others, levels_of_cube)} if others else {}
        if having:
            types = {measure["name"]: measure["type"] for measure in target.discovery()["measures"]}
            query["having"] = where(having, types, option="--having", unknown="double")
        if prove:
            _prove(target, {**query, "coordinates": _members(cell, target)})
        elif follow:
            _follow(target, query)
        else:
            _write(target, query, output)


def _print_sql_result(
    connection: Connection, sql: str, time_zone: str | None, timeout: float, output: str, *, partial: bool
) -> None:
    """Print the result of a statement. Options for the parts of a query are refused, because the statement has them."""
    context = click.get_current_context()
    written = [
        parameter
        for parameter in context.command.params
        if _is_written(context, parameter) and parameter.name in QUERY_PARTS
    ]
    if written:
        name = written[0].human_readable_name if written[0].name == "cube" else written[0].opts[0]
        raise CommandError(f"--sql has no {name}.", "Write it in the statement.")
    request = {"sql": sql} | ({} if time_zone is None else {"time-zone": time_zone})
    with cluster_call(), connection.client() as client, progress("Waiting for the answer"):
        allowed = {"partial": True} if partial else {}
        body, note = client.query("/sql", {**request, **allowed}, MEDIA_TYPES.get(output), timeout)
    if output == "table":
        from app_framework.client import Rows

        rows = Rows.of_json(body)
        click.echo(_table(rows))
        note = rows.note
    else:
        click.echo(body, nl=output == "json")
    if note:
        say(note)


def _is_written(context: click.Context, parameter: click.Parameter) -> bool:
    return context.get_parameter_source(parameter.name or "") is ParameterSource.COMMANDLINE


def _explain_missing_measures(cube: Cube) -> CommandError:
    """Return the error for a query without measures. It lists those of the cube."""
    measures = cube.measures
    if not measures:
        return CommandError(f"Cube {cube.name!r} has no measures.", "Add them to its model.")
    shown = ", ".join(measures[:MEASURES_SHOWN]) + (", …" if len(measures) > MEASURES_SHOWN else "")
    return CommandError(
        f"Choose what to calculate with --measure. Cube {cube.name!r} has {shown}.",
        f"For example: af query {quote_argument(cube.name)} --measure {quote_argument(measures[0])}\n"
        f"See its levels, too: af cubes {quote_argument(cube.name)}",
    )


def _at_terminal() -> bool:
    return sys.stdout.isatty()


def _follow(cube: Cube, query: dict[str, Any]) -> None:
    """Print each result of a continuous query until Ctrl+C."""
    signal.signal(signal.SIGINT, signal.default_int_handler)  # Ctrl+C ends the query and is not an error
    with contextlib.suppress(KeyboardInterrupt), cube.follow(**query) as follow:
        for answer in follow:
            click.echo(_table(answer))
            _say_remarks(answer)
            say(f"Version {', '.join(map(str, follow.versions.values()))}. Press Ctrl+C to stop.")


def _say_remarks(answer: Answer) -> None:
    for period in answer.periods:
        say("{relative}: {from} to {to}".format_map(period))
    for remark in answer.list_remarks():
        say(remark)


def _table(answer: Rows) -> str:
    """Return a table that fits the terminal; for a file or another program, one with every digit."""
    from app_framework.client.text import terminal_width

    width = terminal_width()
    return answer.table(width=width, exact=width is None)


def _members(cell: Sequence[str], cube: Cube) -> dict[str, Any]:
    """Return the cell of a proof: one member for each level."""
    found = where(cell, cube.levels, option="--at") if cell else {}
    if wrong := [name for name, members in found.items() if not isinstance(members, list) or len(members) != 1]:
        raise CommandError(f"--at needs one member of {wrong[0]!r}.", f"Write --at {quote_argument(wrong[0])}=MEMBER.")
    return {name: members[0] for name, members in found.items()}


def _prove(cube: Cube, query: dict[str, Any]) -> None:
    """Write the files of a proof, and show the statement."""
    with progress(f"Collecting the rows of {cube.name}"):
        body = cube.ask("prove", query)
    PROOF.mkdir(exist_ok=True)
    with ZipFile(BytesIO(body)) as files:
        names = [*PROOF_FILES, *filter(CALENDAR_FILE.fullmatch, files.namelist())]
        for name in names:
            (PROOF / name).write_bytes(files.read(name))
    click.echo((PROOF / PROOF_FILES[0]).read_text(encoding="utf-8"), nl=False)
    say(f"\nWritten: {', '.join(str(PROOF / name) for name in names)}")


def _write(cube: Cube, query: dict[str, Any], output: str) -> None:
    """Print the node's result, unchanged or as a table for people."""
    from app_framework.client import Answer

    with progress(f"Waiting for the answer of {cube.name}"):
        body, note = cube.export("query", query, MEDIA_TYPES.get(output))
    if output != "table":
        click.echo(body, nl=output == "json")
        if note:
            say(note)
        return
    answer = Answer.of_json(body)
    click.echo(_table(answer))
    _say_remarks(answer)
    if not answer.rows:
        say("No rows match the filters.")
