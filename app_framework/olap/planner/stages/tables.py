"""The named tables of one statement."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from app_framework.olap.planner.cells import indented


class StatementTables:
    """The tables in the order in which they are written.

    Args:
        parameters: the bound values of the statement, which grow while it is written.
        taken: the names of tables of the database, which tables of the statement must not have.
        before: tables that the rows are joined with.
    """

    def __init__(self, parameters: Sequence[object], taken: Iterable[str], before: Iterable[StatementTable]) -> None:
        self._parameters = parameters
        self._taken = {name.casefold() for name in taken}
        self._tables = {table.name: table for table in before}

    def add(self, name: str, sql: str, *, is_copy: bool = False) -> str:
        """Add a table, and return its name, which has a number if another table has it too."""
        unique = name
        number = 1
        while unique in self._tables or unique in self._taken:
            number += 1
            unique = f"{name}_{number}"
        self._tables[unique] = StatementTable(unique, sql, is_copy=is_copy)
        return unique

    def read(self, name: str, times: int = 1) -> str:
        """Count the readers of a table, and return its name."""
        self._tables[name].readers += times
        return name

    def share(self, name: str) -> str:
        """Return a table that is read in several places, so that it is computed only once."""
        return self.read(name, 2)

    def make_statement(self, query: str) -> tuple[str, list[object]]:
        """Return a query over the tables that are written already as a statement of its own, and its bound values."""
        tables = f"WITH {', '.join(map(str, self._tables.values()))}\n" if self._tables else ""
        return f"{tables}{query}", [*self._parameters]

    def finish(self, result: str, readers: int) -> list[str]:
        """Return the definitions of all tables, given the one with the result and the number of its readers."""
        self._tables[result].readers = readers
        return [str(table) for table in self._tables.values()]


@dataclass(slots=True)
class StatementTable:
    """A named table of the statement, with the number of tables that read it."""

    name: str
    sql: str
    readers: int = 0
    is_copy: bool = False  # whether it only selects columns of a materialized table, so that storing it gains nothing

    def __str__(self) -> str:
        once = " MATERIALIZED" if self.readers > 1 else ""
        if self.is_copy:
            once = " NOT MATERIALIZED"
        return f"{self.name} AS{once} (\n{indented(self.sql)}\n)"
