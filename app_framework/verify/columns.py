"""The columns of `rows`: those of the base table, and those that it looks up in other tables.

Every looked-up value is a subquery with at most one row, so it can neither lose nor double a row:

    SELECT distance, (SELECT planes.seats FROM planes WHERE planes.tailnum = flights.tailnum) AS "planes.seats"
    FROM flights

Along a chain of references, each table looks up the value for its own rows. A subquery in the condition of another one
would be computed for every pair of rows.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from app_framework._internal.tabular.columns import Column
from app_framework._internal.tabular.datatype import DataType
from app_framework.database.expressions.parser import UnresolvedNameError
from app_framework.database.model.schema import Reference
from app_framework.verify.names import named

STEPS_MAX = 6
"""The longest chain of references that is followed."""


@dataclass(frozen=True, slots=True)
class NaiveColumn:
    """A column of `rows`."""

    name: str  # its name, such as ``planes.seats``
    sql: str  # the SQL that reads it for a row of the base table
    drilled: str  # its name in a drillthrough
    type: DataType | None  # None if it is not known before the rows are read
    path: tuple[str, ...] = ()  # the references that lead to its table


LOCAL = "timezone('{}', "
"""The beginning of the SQL of a local time, for a time zone. `rows` is written for UTC first."""


def local(sql: str, kind: DataType | None) -> str:
    """Return a column as `rows` has it: times with a zone are local times of one zone."""
    # Some batches have times of UTC without their zone.
    return f"{LOCAL.format('UTC')}CAST({sql} AS TIMESTAMPTZ))" if kind is not None and kind.family == "zoned" else sql


class Columns(Protocol):
    """The columns that levels and measures can read."""

    base: str  # the base table

    def own(self) -> Iterator[NaiveColumn]:
        """Yield the columns of the base table."""

    def find(self, parts: Sequence[str]) -> NaiveColumn:
        """Return the column with a dotted name."""


class NaiveColumns:
    """The columns of the base table and of all tables that it refers to."""

    def __init__(self, base: str, tables: Mapping[str, Mapping[str, Column]], references: Sequence[Reference]) -> None:
        self.base = base
        self._tables = tables
        self._references = references
        self._paths = dict(_paths(base, references))

    def own(self) -> Iterator[NaiveColumn]:
        """Yield the columns of the base table."""
        return (self.find((name,)) for name in self._tables[self.base])

    def direct(self) -> Iterator[Reference]:
        """Yield the references of the base table."""
        return (reference for path, (_, reference) in self._paths.items() if len(path) == 1 and reference is not None)

    def joined_dates(self) -> Iterator[tuple[NaiveColumn, NaiveColumn]]:
        """Yield the pairs of dates that a reference makes equal."""
        for path, (_, reference) in self._paths.items():
            if reference is not None and len(reference.source_columns) == 1 and not reference.latest:
                source = self.find((self.base, *path[:-1], *reference.source_columns))
                if source.type is not None and source.type.family == "date":
                    yield source, self.find((self.base, *path, *reference.target_columns))

    def find_key(self, path: tuple[str, ...]) -> NaiveColumn:
        """Return the first column by which the table at the end of a path of references is joined."""
        reference = self._paths[path][1]
        assert reference is not None, "only the base table has no reference"
        return self.find((self.base, *path, reference.target_columns[0]))

    def find_table(self, reference: str) -> tuple[tuple[str, ...], str]:
        """Return the path of references with a dotted name, and the table at its end."""
        steps = tuple(step.strip('"') for step in reference.split("."))
        spellings = [(reference,), steps[1:] if steps[0] == self.base else steps]
        path = next(
            path for path in (*spellings, *(p for p in self._paths if p[-len(steps) :] == steps)) if path in self._paths
        )
        return path, self._paths[path][0]

    def select_from(self, path: tuple[str, ...], columns: Sequence[NaiveColumn]) -> str:
        """Return the statement for all rows of a referenced table, with columns of it and of the tables behind it."""
        table = self._paths[path][0]
        there = NaiveColumns(table, self._tables, self._references)
        read = []
        for column in columns:
            name = column.name.removeprefix(".".join(column.path) + ".")
            sql = there.find((table, *column.path[len(path) :], name)).sql
            read.append(f"{local(sql, column.type)} AS {named(column.name)}")
        return f"SELECT {', '.join(read)} FROM {named(table)}"

    def find(self, parts: Sequence[str]) -> NaiveColumn:
        """Return the column with a dotted name.

        Raises:
            UnresolvedNameError: there is none, or several.
        """
        *steps, column = parts
        if steps[:1] == [self.base]:
            steps = steps[1:]
        known = [path for path, (table, _) in self._paths.items() if column in self._tables[table]]
        fitting = [path for path in known if path[len(path) - len(steps) :] == tuple(steps)]
        found = [path for path in fitting if path == tuple(steps)] or fitting
        if len(found) != 1:
            raise UnresolvedNameError(f"the column {'.'.join(parts)} is unknown, or there are several")
        path = found[0]
        drilled = ".".join(f'"{part}"' if "." in part else part for part in (*path, column))
        kind = self._tables[self._paths[path][0]][column].type
        sql = self._looked_up(path, column) if path else named(column)
        return NaiveColumn(".".join((*path, column)), sql, drilled, kind, path)

    def _looked_up(self, path: tuple[str, ...], column: str, done: int = 0) -> str:
        """Return a column of the table at the end of a path of references, for a row of the table after some steps."""
        table, reference = self._paths[path[: done + 1]]
        assert reference is not None, "only the base table has no reference"
        alias = named(".".join(path[: done + 1]))
        parent = named(".".join(path[:done]) or self.base)
        same = []
        latest = ""
        for source, target in zip(reference.source_columns, reference.target_columns, strict=True):
            here = f"{parent}.{named(source)}"
            there = f"{alias}.{named(target)}"
            if target == reference.latest:
                latest = f" ORDER BY {there} DESC LIMIT 1"
                own = self._tables[reference.source][source].type
                kind = self._tables[table][target].type
                if own.family == "date" != kind.family:  # a day contains all of its times
                    same.append(f"{local(there, kind)} < {here} + INTERVAL 1 DAY")
                else:
                    same.append(f"{local(there, kind)} <= {local(here, own)}")
            else:
                same.append(f"{there} = {here}")
        source_table = named(table) if named(table) == alias else f"{named(table)} AS {alias}"
        if done + 1 < len(path):
            behind = self._looked_up(path, column, done + 1)
            column = "#value"
            source_table = f"(SELECT *, {behind} AS {named(column)} FROM {source_table}) AS {alias}"
        return f"(SELECT {alias}.{named(column)} FROM {source_table} WHERE {' AND '.join(same)}{latest})"


def _paths(
    base: str, references: Sequence[Reference]
) -> Iterator[tuple[tuple[str, ...], tuple[str, Reference | None]]]:
    """Yield every path of references from the base table, with the table at its end and the last reference."""
    paths: list[tuple[tuple[str, ...], str]] = [((), base)]
    yield (), (base, None)
    for path, table in paths:  # grows during the loop
        for reference in references:
            if reference.source == table and len(path) < STEPS_MAX:
                paths.append(((*path, reference.name), reference.target))
                yield (*path, reference.name), (reference.target, reference)
