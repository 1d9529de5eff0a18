"""The shop in DuckDB alone, with the SQL that a person would write. Every other result is compared with its results."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import date

import duckdb
import pyarrow as pa

from benchmarks.cube import is_same_answer
from benchmarks.visits.queries import PAGE_ROWS, Pivot
from benchmarks.visits.shop import KEYS, Shop

Rows = Sequence[Sequence[object]]

BY_HAND = "hand-written SQL in DuckDB"
EXPRESSIONS = {
    "year": "year(day)",
    "month": "month(day)",
    "orders": "count(*)",
    "units": "sum(quantity)",
    "revenue": "sum(amount)",
    "costs": "sum(cost)",
    "basket": "avg(amount)",
    "margin": "(sum(amount) - sum(cost)) / sum(amount)",
    "buyers": "count(DISTINCT customer_id)",
}


@dataclass(frozen=True, slots=True)
class SqlShop:
    """The tables of a shop in the memory of this process."""

    shop: Shop
    connection: duckdb.DuckDBPyConnection

    def answer(self, pivot: Pivot) -> Rows:
        """Return the rows of a query."""
        return self.connection.execute(self._write_sql(pivot)).fetchall()

    def insert(self, orders: pa.Table) -> None:
        """Add some orders."""
        self.connection.from_arrow(orders).insert_into("orders")

    @contextlib.contextmanager
    def undo_afterwards(self) -> Iterator[None]:
        """Forget the orders that a block adds."""
        self.connection.begin()
        try:
            yield
        finally:
            self.connection.rollback()

    def _write_sql(self, pivot: Pivot) -> str:
        keys = ", ".join(EXPRESSIONS.get(level, level) for level in pivot.levels)
        columns = ", ".join(EXPRESSIONS.get(name, name) for name in (*pivot.levels, *pivot.measures))
        parts = [f"SELECT {columns} FROM orders"]
        parts += [f"JOIN {table} USING ({KEYS[table]})" for table in self.shop.list_joined(pivot.used_levels)]
        days, members = split_filters(pivot)
        conditions = [f"{level} = {member!r}" for level, member in members.items()]
        conditions += [f"day >= DATE '{days[0]}' AND day < DATE '{days[1]}'"] if days else []
        parts += [f"WHERE {' AND '.join(conditions)}"] if conditions else []
        if pivot.page is not None:
            parts.append(f"GROUP BY {keys} ORDER BY sum(amount) DESC, {keys}")
            parts.append(f"LIMIT {PAGE_ROWS} OFFSET {pivot.page * PAGE_ROWS}")
        elif keys:
            parts.append(f"GROUP BY {f'ROLLUP ({keys})' if pivot.has_totals else keys} ORDER BY {keys}")
        return " ".join(parts)


@contextlib.contextmanager
def open_sql(shop: Shop) -> Iterator[SqlShop]:
    """Load the tables in their best form: only a checkpoint compresses them."""
    with duckdb.connect() as connection:
        for name, file in shop.files.items():
            connection.read_parquet(str(file)).to_table(name)
        connection.execute("CHECKPOINT")
        yield SqlShop(shop, connection)


def split_filters(pivot: Pivot) -> tuple[tuple[date, date] | None, dict[str, object]]:
    """Return the filters on time as a range of days without its end, which lets engines skip rows, and the others."""
    members = dict(pivot.where)
    year = members.pop("year", None)
    month = members.pop("month", None)
    if not isinstance(year, int):
        return None, members
    first, last = (month, month) if isinstance(month, int) else (1, 12)
    return (date(year, first, 1), date(year + last // 12, last % 12 + 1, 1)), members


def check_answer(side: str, pivot: Pivot, rows: Rows, expected: Rows) -> None:
    """Compare the rows of one side with those of SQL, in any order.

    Raises:
        RuntimeError: they differ.
    """

    def order(row: Sequence[object]) -> tuple[str, float]:
        # A total and the member null have the same levels.
        first = row[len(pivot.levels)]
        return str([*row[: len(pivot.levels)]]), first if isinstance(first, int | float) else 0

    def list_cells(found: Rows) -> Rows:
        # SQL has a row for the total of nothing, and a cube has none.
        return sorted((row for row in found if any(row[len(pivot.levels) :])), key=order)

    if not is_same_answer(list_cells(expected), list_cells(rows)):
        raise RuntimeError(f"{side} answers {pivot} with {rows[:3]}, and SQL with {expected[:3]}")
