"""The cells that an engine computes for one result, as tables of the node."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from itertools import count
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework.database.engine.stand_ins import StandIns
from app_framework.engines.statements import number_columns
from app_framework.olap.model.dimension import Level, table_of

if TYPE_CHECKING:
    import pyarrow as pa

    from app_framework.database.engine.duckdb import Cursor
    from app_framework.engines.conversation import Conversation
    from app_framework.engines.sent_tables import SentTable


@dataclass(frozen=True, slots=True)
class MeasuredTable:
    """The members of a level from a measure, which the node has computed for the engine to join."""

    rows: SentTable
    without_rows: str  # a query of the node with the same columns


@dataclass(frozen=True, slots=True)
class EngineCells:
    """Aggregates rows in an engine; see `AggregateRows`."""

    conversation: Conversation
    cursor: Cursor  # receives the cells
    registered: ExitStack  # removes them again
    measured: Mapping[Level, MeasuredTable] = field(default_factory=dict)
    numbers: Iterator[int] = field(default_factory=lambda: count(1))

    def __call__(self, sql: str, values: Sequence[object]) -> str:
        """Return the query that reads the engine's result for another one."""
        name = f"##engine {next(self.numbers)}"
        found = self.fetch(sql, values)
        own = self.write_own(sql)
        if not found.num_rows:  # DuckDB has a total of no rows, other engines may not
            with self.cursor.refusing(StandIns()):
                found = number_columns(self.cursor.arrow(own, values))
        self.registered.enter_context(self.cursor.registered(name, found))
        return write_conversion(self.cursor, own, values, name)

    def with_members(self, level: Level, sql: str, values: Sequence[object]) -> EngineCells:
        """Return the same for queries that join the members of a level from a measure, which a query computes."""
        described = self.cursor.rows(f"DESCRIBE {sql}", values)
        types = {str(name): str(kind) for name, kind, *_ in described}
        nulls = ", ".join(f"CAST(NULL AS {kind}) AS {quote(name)}" for name, kind in types.items())
        table = MeasuredTable(self.conversation.read_measured(level, sql, values, types), f"SELECT {nulls} LIMIT 0")
        return replace(self, measured={**self.measured, level: table})

    def fetch(self, sql: str, values: Sequence[object]) -> pa.Table:
        """Return the engine's result for a query."""
        sent = {level: table.rows for level, table in self.measured.items()}
        return self.conversation.execute(sql, values, sent)

    def write_own(self, sql: str) -> str:
        """Return a query for the engine as one that the node can run over its stand-ins, which have all types."""
        tables = [f"{table_of(level.full_name)} AS ({table.without_rows})" for level, table in self.measured.items()]
        return f"WITH {', '.join(tables)}\n{sql}" if tables else sql


def write_conversion(cursor: Cursor, sql: str, values: Sequence[object], table: str) -> str:
    """Return the query that reads a result of the engine with the types that DuckDB would give it."""
    columns = cursor.rows(f"DESCRIBE {sql}", values)
    casts = [f"CAST(c{i} AS {kind}) AS {quote(str(name))}" for i, (name, kind, *_) in enumerate(columns)]
    return f"SELECT {', '.join(casts)}\nFROM {quote(table)}"
