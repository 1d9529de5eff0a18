"""The proof of a number: the rows that count, and one SQL statement that computes the number from them.

Anybody can run the statement with DuckDB. Nothing of this framework is needed.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING
from zipfile import ZipFile

from app_framework._internal.result_warnings import describe_warnings
from app_framework._internal.tabular.quoting import literal
from app_framework.errors import FrameworkError, UserError
from app_framework.olap.builder.query_measures import define_aliases
from app_framework.olap.builder.row_formulas import split_formulas
from app_framework.olap.completeness import is_cacheable
from app_framework.olap.cube import Cube
from app_framework.olap.errors import TooLargeError
from app_framework.olap.periods.cube_periods import resolve_periods
from app_framework.olap.query import CubeQuery
from app_framework.verify.aggregations import NotVerifiedError
from app_framework.verify.comparison import same, without_zone
from app_framework.verify.conditions import in_json
from app_framework.verify.gathered_rows import gather, read_calendars_from, read_defaults
from app_framework.verify.names import is_mentioned, named
from app_framework.verify.raw_rows import RawRows
from app_framework.verify.statement import NaiveStatement

if TYPE_CHECKING:
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.interfaces import Queryable
    from app_framework.verify.naive_model import NaiveLevel

ROWS_FILE, SQL_FILE = "rows.parquet", "number.sql"
"""The names of the two files."""

DIVISION = "SET error_on_division_by_zero = false;"
"""The setting with which a division by zero is null, as in measures."""

OFFSET = re.compile(r'\d(Z|[+-]\d\d:\d\d)"')
"""The end of a time with an offset."""

LOOKED_UP = 'A column with a dot was looked up: "planes.seats" has the seats of the plane in this row.'
CALENDAR = "A row for each day, with its members. Rows without a date are on the day 'infinity'."
TREE_FILE = "tree"
TREE = "A row for each node, with the path from its root and the sign of each node on it."


class NoProofError(UserError):
    """Raised when a number cannot be proved. The message has the reason."""

    code = "INVALID_QUERY"


@dataclass(eq=False)
class DifferentNumberError(FrameworkError):
    """Raised when the rows do not give the number of the result, which is then wrong."""

    answer: object
    rows: object

    def __str__(self) -> str:
        return f"The answer is {self.answer}, but its rows give {self.rows}. Please report this bug, with the query."


@dataclass(frozen=True, slots=True)
class Proof:
    """A number with its proof."""

    value: object
    rows: int  # the number of rows that count
    parquet: bytes  # these rows
    sql: str  # the statement
    calendars: Mapping[str, bytes] = field(default_factory=dict)  # the Parquet files of calendars and trees, by name

    def to_zip(self) -> bytes:
        """Return the files in a zip file."""
        packed = BytesIO()
        with ZipFile(packed, "w") as files:
            files.writestr(ROWS_FILE, self.parquet)
            files.writestr(SQL_FILE, self.sql)
            for name, calendar in self.calendars.items():
                files.writestr(name, calendar)
        return packed.getvalue()


def prove(cube: Queryable, query: CubeQuery, coordinates: Mapping[str, object]) -> Proof:
    """Return the proof of one number of a result, the first measure of a cell. This blocks the calling thread.

    Args:
        cube: the cube.
        query: the query that gave the result.
        coordinates: the members of the cell, as in a drillthrough. A result with one cell needs none.

    Raises:
        NoProofError: the result does not have this cell, or several, or the measure has no naive statement.
        QueryError, TooLargeError: as for drillthroughs.
        DifferentNumberError: the result is wrong.
    """
    if isinstance(cube, Cube):
        query = replace(define_aliases(cube.model, query), time_zone=query.time_zone or cube.model.time_zone or None)
    if query.time_zone and OFFSET.search(json.dumps(query.to_dict(), default=str)):
        raise NoProofError("With a time zone, a proof needs filters with times of this zone, without an offset.")
    if query.fresh:  # first, because relative periods may depend on the new rows
        query = replace(query, fresh=False, min_version=cube.query_sync(query).versions)
    query = resolve_periods(cube, query)
    result = cube.query_sync(query)
    if not is_cacheable(result):
        raise NoProofError("A partial answer cannot be proved: its `missing` says which data it lacks.")
    query = replace(query, define={name: part.declaration for name, part in split_formulas(query.definitions).items()})
    try:
        with closing(RawRows.of(cube)) as raw:
            for name, body in query.definitions.items():
                if "expression" in body:
                    raw.model.define_level(name, str(body["expression"]))
            levels = [raw.model.level(name) for name in query.levels]
            cell, value = _find_cell(result, levels, coordinates)
            return _build_proof(cube, raw, query, cell, value, result)
    except NotVerifiedError as reason:
        raise NoProofError(f"{query.measures[0]!r} cannot be proved: {reason}.") from None


def _build_proof(
    cube: Queryable,
    raw: RawRows,
    query: CubeQuery,
    cell: Mapping[NaiveLevel, object],
    value: object,
    answer: CellSet,
) -> Proof:
    model = raw.model
    measure = query.measures[0]
    document = query.to_dict()
    versions = answer.versions
    read_defaults(cube, model, versions, query)  # the rows of the proof may not have them
    raw.load_trees(cube, versions, query.branch)
    read_calendars_from(cube, raw, versions, query)
    statement = NaiveStatement(raw, document)
    text = statement.number(measure, cell)
    computed = {name: sql for name, sql in model.computed.items() if is_mentioned(text, name)}
    columns = [
        column for name, column in model.columns.items() if is_mentioned(" ".join([text, *computed.values()]), name)
    ]
    where, coordinates = statement.common(document, cell)

    def fill(where: Mapping[str, object], coordinates: Mapping[str, object]) -> None:
        batches = gather(cube, model, columns, versions, query, where=where, coordinates=coordinates)
        raw.fill(batches, columns, computed, query.time_zone or "UTC")

    # The cube selects the rows of a node only if there are too many others, because it may miss some of them.
    plain = [_drop_tree_filters(raw, filters) for filters in (where, coordinates)]
    try:
        fill(*plain)
    except TooLargeError:
        if plain == [where, coordinates]:
            raise
        fill(where, coordinates)
    file = raw.folder / ROWS_FILE
    rows = raw.write(file, statement.read, columns)
    calendars = {f"calendar{number or ''}.parquet": table for number, table in enumerate(statement.tables)}
    for name, table in calendars.items():
        raw.copy(f"FROM {named(table)}", raw.folder / name)
    calendars |= _write_trees(raw, " ".join(computed.values()))
    sql = text.replace("WITH\n", f"WITH\n{_write_source_steps(computed, calendars, Path())},\n", 1)
    here = text.replace("WITH\n", f"WITH\n{_write_source_steps(computed, calendars, raw.folder)},\n", 1)
    again = next(iter(raw.run(here)), (None,))[0]
    if not same(without_zone(value), again):
        statement.check_decided(measure, value, again)
        raise DifferentNumberError(value, again)
    members = ", ".join(f"{level.name} {'N/A' if member is None else member}" for level, member in cell.items())
    head = [
        f"{measure} of cube {cube.name}{f' at {members}' if members else ''}: {value}",
        f"Query: {json.dumps(document, ensure_ascii=False, default=str)}",
        f"Data version: {', '.join(f'{node} {version}' for node, version in versions.items())}",
        *([describe_warnings(answer.missing)] if answer.missing else []),
        f"{ROWS_FILE} has the {rows:,} rows that the statement reads.",
        *[LOOKED_UP] * any("." in column.name for column in columns),
        f"Run it in this folder: duckdb < {SQL_FILE}",
    ]
    # A line break in a member must not end the comment.
    comments = "".join(f"-- {' '.join(line.split())}\n" for line in head)
    files = {name: (raw.folder / name).read_bytes() for name in calendars}
    return Proof(value, rows, file.read_bytes(), f"{comments}{DIVISION}\n{sql};\n", files)


def _drop_tree_filters(raw: RawRows, filters: Mapping[str, object]) -> dict[str, object]:
    model = raw.model
    return {
        name: condition
        for name, condition in filters.items()
        if not model.trees or model.levels_in(name)[0].hierarchy not in model.trees
    }


def _write_trees(raw: RawRows, sql: str) -> dict[str, str]:
    """Write the paths that the rows of a proof have in the trees that it reads, and return their tables by file."""
    trees = [tree for tree in raw.model.trees.values() if named(tree.table) in sql]
    files = {f"{TREE_FILE}{number or ''}.parquet": tree for number, tree in enumerate(trees)}
    for name, tree in files.items():
        # The other nodes may belong to other users.
        there, own = tree.match(raw.model.hierarchies[tree.hierarchy][-1].column)
        rows = f"SELECT {own} FROM {literal(str(raw.folder / ROWS_FILE))}"
        selected = "*" if tree.key else "* EXCLUDE (node)"
        raw.copy(f"SELECT {selected} FROM {named(tree.table)} AS tree WHERE {there} IN ({rows})", raw.folder / name)
    return {name: tree.table for name, tree in files.items()}


def _write_source_steps(computed: Mapping[str, str], calendars: Mapping[str, str], folder: Path) -> str:
    """Return the steps that read the files."""
    levels = "".join(f",\n    {sql} AS {name}" for name, sql in computed.items())
    comment = "-- The rows, with the levels that the model computes." if computed else "-- The rows."
    steps = [f"{comment}\nrows AS (\n  SELECT *{levels}\n  FROM {literal(str(folder / ROWS_FILE))}\n)"]
    for name, table in calendars.items():
        step = f"{named(table)} AS (FROM {literal(str(folder / name))})"
        # The rows look up their levels in trees, so these come first.
        steps = [f"-- {TREE}\n{step}", *steps] if name.startswith(TREE_FILE) else [*steps, f"-- {CALENDAR}\n{step}"]
    return ",\n".join(steps)


def _find_cell(
    answer: CellSet, levels: Sequence[NaiveLevel], coordinates: Mapping[str, object]
) -> tuple[dict[NaiveLevel, object], object]:
    """Return the cell with some coordinates, and its first measure."""
    names = {name: level for level in levels for name in (level.name, level.full_name)}
    if unknown := [name for name in coordinates if name not in names]:
        raise NoProofError(f"The query does not have the level {unknown[0]!r} of `coordinates`.")
    wanted = {names[name]: member for name, member in coordinates.items()}
    found = []
    for row, bits in zip(answer.rows, answer.grouping, strict=True):
        cell = {level: without_zone(row[i]) for i, level in enumerate(levels) if not bits >> i & 1}
        members = dict(zip(levels, row, strict=False))
        if cell.keys() == wanted.keys() and all(_is_member(members[level], wanted[level]) for level in wanted):
            found.append((cell, row[len(levels)]))
    if not found and len(answer) == 1 and not coordinates:
        return {level: without_zone(answer.rows[0][i]) for i, level in enumerate(levels)}, answer.rows[0][len(levels)]
    if len(found) != 1:
        shown = ", ".join(level.name for level in levels)
        raise NoProofError(
            f"The answer has {len(answer):,} cells. Name one in `coordinates`, with a member of {shown}."
            if not coordinates
            else "The answer does not have this cell."
        )
    return found[0]


def _is_member(member: object, wanted: object) -> bool:
    if isinstance(member, datetime) and isinstance(wanted, str):
        with suppress(ValueError):
            moment = datetime.fromisoformat(wanted)
            return moment == (member if moment.tzinfo else without_zone(member))
    return member == wanted or in_json(member) == wanted or (member is not None and str(member) == str(wanted))
