"""The rows of cubes in engines."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import time
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cached_property, lru_cache
from threading import Lock
from typing import TYPE_CHECKING, Any

from sqlglot import exp

from app_framework._internal.recent import RecentValues
from app_framework.database.errors import EngineError
from app_framework.database.model.quoting import literal, names, quote
from app_framework.database.model.version_columns import ID
from app_framework.engines.conversation import Conversation
from app_framework.engines.engine import CellEngine
from app_framework.engines.errors import EngineUnavailableError
from app_framework.engines.lacking_levels import LackingLevels
from app_framework.engines.sent_tables import SentTable
from app_framework.engines.translation import EngineQuery, EngineTable
from app_framework.olap.errors import INVALID_QUERY, QueryError, QueryProblem
from app_framework.olap.execution.external_engine import OutsideRows

if TYPE_CHECKING:
    import pyarrow as pa

    from app_framework.database import RowStream
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.rows import ArrowBatch, Row
    from app_framework.olap.execution.drillthrough import CellRowInput
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.olap.planner.stages import AggregateRows


TEXTS_CACHED = 500
"""The number of translated queries that a cube remembers."""
TREES_CACHED = 8


class EngineRows(OutsideRows):
    """The rows of one cube.

    Args:
        engine: has the rows.
        tables: a function that asks the engine for each table, by its name on this node.
        keys: the key columns of the tables that rows refer to.
        model: the model of the cube.
    """

    def __init__(
        self,
        engine: CellEngine,
        tables: Mapping[str, Callable[[], EngineTable]],
        keys: Mapping[str, Sequence[str]],
        model: CubeModel,
    ) -> None:
        self.lacking = LackingLevels(model, engine.translator)
        self.trees = RecentValues[object, SentTable](TREES_CACHED)
        self.sent_types = engine._sent_types
        self._keys = keys
        self._checking = Lock()
        self._checked: int | None = None  # the version whose keys are known to be unique
        self.engine = engine.settings.name
        self._engine = engine
        self._openers = tables
        # The values of filters are bound, so dashboards ask with few texts.
        self._text = lru_cache(TEXTS_CACHED)(lambda sql, kinds: engine.translator.translate(sql, kinds, self._tables))

    @cached_property
    def _tables(self) -> Mapping[str, EngineTable]:
        """The tables, after the engine has responded once."""
        return {name: open_table() for name, open_table in self._openers.items()}

    @property
    def version(self) -> int:
        """A number that changes when results are outdated."""
        return int(time.time() // self._engine.settings.refresh_s)

    @contextmanager
    def aggregating(self, cursor: Cursor, timeout_s: float, model: CubeModel) -> Iterator[AggregateRows]:
        """Yield a function that aggregates rows for one result."""
        conversation = Conversation(self, model, cursor, timeout_s)
        self._check_keys(timeout_s)
        with ExitStack() as registered:
            number = 0

            def aggregate(sql: str, values: Sequence[object]) -> str:
                nonlocal number
                number += 1
                found = conversation.execute(sql, values)
                if not found.num_rows:  # DuckDB has a total of no rows, other engines may not
                    found = _number_columns(cursor.arrow(sql, values))
                registered.enter_context(cursor.registered(f"##engine {number}", found))
                return _write_conversion(cursor, sql, values, f"##engine {number}")

            yield aggregate

    def check(self, cursor: Cursor, sql: str) -> None:
        """Refuse a statement that needs more of this database than cells."""
        if read := _find_tables(cursor.parse(sql)) & self._openers.keys():
            text = f"it needs rows of table {min(read)!r} beside its cells, which engine {self.engine!r} does not send."
            raise QueryError.of([QueryProblem(INVALID_QUERY, "measures", text)])

    def reading(self, stream: RowStream, model: CubeModel) -> CellRowInput:
        """Return what reads the rows of a cell."""
        return _CellRows(self, stream, model)

    def _check_keys(self, timeout_s: float) -> None:
        """Refuse queries while a key is there twice, because rows that refer to it would be counted twice.

        The engine is asked once for each version, for all tables together.
        """
        with self._checking:
            version = self.version
            if version == self._checked or not self._keys:
                return
            count = quote(ID)  # no column has this name
            groups = {
                table: f"SELECT {names(columns)}, count(*) AS {count} FROM {quote(table)} GROUP BY {names(columns)}"
                for table, columns in self._keys.items()
            }
            counts = [
                f"SELECT {literal(table)} AS t, max({count}) AS n FROM ({sql}) AS g" for table, sql in groups.items()
            ]
            for table, largest in self._rows(" UNION ALL ".join(counts), timeout_s):
                if largest is not None and largest > 1:
                    repeated = f"SELECT * FROM ({groups[table]}) AS g WHERE {count} > 1 LIMIT 1"
                    *key, _ = self._rows(repeated, timeout_s)[0]
                    row = ", ".join(f"{name} {value!r}" for name, value in zip(self._keys[table], key, strict=True))
                    text = f"table {table!r} in engine {self.engine!r} has {row} twice, so rows would be counted twice"
                    raise EngineUnavailableError(text)
            self._checked = version

    def _rows(self, sql: str, timeout_s: float) -> list[tuple[Any, ...]]:
        return [tuple(row.values()) for row in self.run(sql, (), {}, timeout_s, "UTC").to_pylist()]

    def translated(self, model: CubeModel, sql: str, values: Sequence[object]) -> str:
        """Return a query, after a check that the engine computes it like DuckDB, unless the node has a part in it.

        Raises:
            UntranslatableError: it does not.
        """
        has_tree = any(join.flat and quote(join.alias) in sql for join in model.joins.joins.values())
        if not has_tree and not self.lacking.find(model, sql):
            self._text(sql, tuple(map(self._engine.translator.kind, values)))
        return sql

    def run(
        self,
        query: str | exp.Expr,
        values: Sequence[object],
        sent: Mapping[str, SentTable],
        timeout_s: float,
        zone: str,
    ) -> pa.Table:
        """Return the engine's result for a query in DuckDB's SQL, which may also read tables that are sent with it.

        Raises:
            EngineUnavailableError: the engine refuses the query, or does not respond in time.
            UntranslatableError: the engine does not compute a part of it like DuckDB.
        """
        translator = self._engine.translator
        tables = {**self._tables}
        kinds = tuple(map(translator.kind, values))
        bound = {f"p{place}": value for place, value in enumerate(values)}

        def bind(value: object) -> str:
            bound[name := f"p{len(bound)}"] = value
            return name

        table_names = (
            sent if isinstance(query, str) else sent.keys() & {table.name for table in query.find_all(exp.Table)}
        )
        for name in table_names:
            types = {column: sent_column.type for column, sent_column in sent[name].items()}
            tables[name] = EngineTable(name, types, self._engine._write_table(sent[name], bind))
        is_plain = isinstance(query, str) and not sent
        text = self._text(query, kinds) if is_plain else translator.translate(query, kinds, tables)
        return _number_columns(self._engine.run(EngineQuery(text, bound), max(timeout_s, 0.1), zone))


class _CellRows:
    """Reads the rows of a cell from the engine, with the types of DuckDB."""

    def __init__(self, rows: EngineRows, stream: RowStream, model: CubeModel) -> None:
        self._rows = rows
        self._stream = stream
        self._until_s = time.monotonic() + stream.timeout_s
        self._model = model
        self._prefetched: dict[str, pa.Table] = {}

    def prefetch(self, sql: str, parameters: Sequence[object]) -> None:
        try:
            self._prefetched[sql] = self._fetch(sql, parameters)
        except EngineError as error:
            if error.kind != "value":
                raise
            raise QueryError.of([QueryProblem(INVALID_QUERY, "columns", error.reason)]) from error

    def query(self, sql: str, parameters: Sequence[object] = ()) -> list[Row]:
        with self._register_result(sql, parameters) as read:
            return self._stream.query(read)

    def use_time_zone(self, name: str) -> None:
        self._stream.use_time_zone(name)

    def rows(self, sql: str, parameters: Sequence[object] = ()) -> Iterator[list[Row]]:
        with self._register_result(sql, parameters) as read:
            yield from self._stream.rows(read)

    def arrow(self, sql: str, parameters: Sequence[object], batch_rows: int) -> Iterator[ArrowBatch]:
        with self._register_result(sql, parameters) as read:
            yield from self._stream.arrow(read, (), batch_rows)

    def close(self) -> None:
        self._prefetched.clear()
        self._stream.close()

    def _fetch(self, sql: str, parameters: Sequence[object]) -> pa.Table:
        with self._stream._borrow_cursor() as own:
            return Conversation(self._rows, self._model, own, self._until_s - time.monotonic()).execute(sql, parameters)

    def _register_result(self, sql: str, parameters: Sequence[object]) -> AbstractContextManager[str]:
        found = self._prefetched.pop(sql) if sql in self._prefetched else self._fetch(sql, parameters)
        return self._stream.registered(
            "##engine", found, lambda cursor: _write_conversion(cursor, sql, parameters, "##engine")
        )


def _number_columns(rows: pa.Table) -> pa.Table:
    """Return a table whose columns have numbers. Engines name columns without a name in different ways."""
    return rows.rename_columns([f"c{i}" for i in range(rows.num_columns)])


def _write_conversion(cursor: Cursor, sql: str, values: Sequence[object], table: str) -> str:
    """Return the query that reads a result of the engine with the types that DuckDB would give it."""
    columns = cursor.rows(f"DESCRIBE {sql}", values)  # the tables of this node have no rows, but all types
    casts = [f"CAST(c{i} AS {kind}) AS {quote(str(name))}" for i, (name, kind, *_) in enumerate(columns)]
    return f"SELECT {', '.join(casts)}\nFROM {quote(table)}"


def _find_tables(tree: object) -> set[str]:
    """Return the names of the tables that a syntax tree of DuckDB reads."""

    def found(node: object) -> Generator[str]:
        if isinstance(node, Mapping):
            if node.get("type") == "BASE_TABLE":
                yield str(node["table_name"])
            node = [*node.values()]
        if isinstance(node, list):
            for item in node:
                yield from found(item)

    return set(found(tree))
