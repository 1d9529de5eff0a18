"""The tables of the application whose rows are in engines."""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import quote
from app_framework.database.errors import ModelError, ModelProblem
from app_framework.database.model.model_constraint import ModelConstraint
from app_framework.database.model.table_queries import TableQueries
from app_framework.engines.catalog import Catalog
from app_framework.engines.conversions import ENCODED
from app_framework.engines.engine import CellEngine
from app_framework.engines.errors import (
    ChangedColumnError,
    EngineAwayError,
    EngineUnavailableError,
    InexactError,
    UntranslatableError,
)
from app_framework.engines.rows import EngineRows
from app_framework.engines.translation import EngineTable
from app_framework.errors import near_matches
from app_framework.olap.execution.external_engine import OutsideTables
from app_framework.olap.model.calculation import Lookup
from app_framework.olap.model.cube_model import CalculatedMeasure
from app_framework.olap.planner.plan import plan_members, plan_query
from app_framework.olap.planner.statement import write_sql
from app_framework.olap.query import CubeQuery

if TYPE_CHECKING:
    from app_framework.database.model.schema import Table, TableSchema
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.olap.model.dimension import Level

_log = logging.getLogger(__name__)


class EngineTables(TableQueries, OutsideTables):
    """The tables, and what is known of them.

    Args:
        sources: the engine and the name in it for each table: ``warehouse/ops.flights``.
        engines: the engines by name.
        across_partitions: the value of `merge-across-partitions` for each table.
    """

    def __init__(
        self,
        sources: Mapping[str, str],
        engines: Mapping[str, CellEngine],
        across_partitions: Mapping[str, bool | None],
    ) -> None:
        self._across_partitions = across_partitions
        self._declared: dict[str, Mapping[str, str]] = {}  # the types in `columns` of each table
        self._rows: dict[str, EngineRows] = {}  # by the names of the cubes
        self._unsupported: dict[str, Mapping[str, str]] = {}
        self.engines = engines
        self._sources = {name: source.split("/", 1) for name, source in sources.items()}
        self.tables = self._sources.keys()
        self.promises = frozenset(
            ModelConstraint(
                frozenset({table}),
                f"SELECT 'a new row' FROM {quote(table)} LIMIT 1",  # noqa: S608
                f"Table {table!r} is in engine {engine!r}. Change its rows there.",
            )
            for table, (engine, _) in self._sources.items()
        )

    async def columns(self, tables: Sequence[Table]) -> Mapping[str, Mapping[str, str]]:
        """Return the types of columns by name, for each table whose engine responds."""
        return await asyncio.to_thread(self._read_columns, tables)

    def get_unsupported_columns(self, table: str) -> Mapping[str, str]:
        """Return the columns that `columns` has left out, with their types in the engine."""
        return self._unsupported.get(table, {})

    def read_catalogs(self, engine: str) -> None:
        """Ask an engine for the columns of the tables of its cubes, unless that was done since the last `refresh`."""
        for rows in [*self._rows.values()]:
            if rows.engine == engine:
                rows.catalog.read(rows.version)

    def list_changed_columns(self, engine: str) -> list[str]:
        """Return a sentence for each column that is known to have changed since the start."""
        catalogs = [rows.catalog for rows in [*self._rows.values()] if rows.engine == engine]
        changed = {column: change for catalog in catalogs for column, change in catalog.changed.items()}
        return [f"{table}.{column} {change}" for (table, column), change in sorted(changed.items())]

    def _open_table(self, table: str) -> EngineTable:
        engine, name = self._sources[table]
        opened = self.engines[engine].open_table(name, self._across_partitions.get(table))
        return self.engines[engine].apply_types(opened, self._declared.get(table, {}))

    def _read_columns(self, tables: Sequence[Table]) -> Mapping[str, Mapping[str, str]]:
        problems: list[ModelProblem] = []
        found: dict[str, Mapping[str, str]] = {}
        for table in tables:
            engine, name = self._sources[table.name]
            path = (*table.path, "source", "engine")
            if engine not in self.engines:
                near = near_matches(engine, self.engines)
                text = f"there is no engine {engine!r} in `engines`."
                problems.append(ModelProblem(path, "UNKNOWN_ENGINE", text, near, word=engine))
                continue
            self._declared[table.name] = table.columns
            try:
                columns = self._open_table(table.name).columns
                types = self.engines[engine].read_types(name)
            except EngineAwayError as error:
                _log.warning("the columns of table %r are those of the last start: %s", table.name, error)
            except EngineUnavailableError as error:
                problems.append(ModelProblem(path, "SOURCE_UNREADABLE", str(error)))
            else:
                self._unsupported[table.name] = {name: kind for name, kind in types.items() if name not in columns}
                found[table.name] = {name: "VARCHAR" if kind == ENCODED else kind for name, kind in columns.items()}
                _warn_of_unused_types(table, found[table.name], engine)
        if problems:
            raise ModelError(problems)
        return found

    def rows_of(self, model: CubeModel, schemas: Mapping[str, TableSchema]) -> EngineRows | None:
        """Return the rows of a cube, None if they are on this node."""
        places: dict[str, list[str]] = defaultdict(list)
        for join in model.joins.joins.values():
            places[self._sources.get(join.table.name, [""])[0]].append(join.table.name)
        if places.keys() == {""}:
            return None
        if len(places) > 1:
            read = " and ".join(
                f"{min(tables)!r} {f'in engine {engine!r}' if engine else 'on this node'}"
                for engine, tables in sorted(places.items())
            )
            text = f"cube {model.name!r} reads {read}. Put all its tables into one of them."
            raise ModelError([ModelProblem(("database", "tables", min(places[max(places)])), "SEVERAL_PLACES", text)])
        ((engine, tables),) = places.items()
        _refuse_parts(model, engine)
        referenced = [join for join in model.joins.joins.values() if join.path and not join.is_bridge]
        keys = {join.table.name: join.table.key for join in referenced if join.table != model.joins.base}
        tables += [lookup.table for lookup in _list_lookups(model) if lookup.engine == engine]
        catalog = Catalog(self.engines[engine], [schemas[name] for name in dict.fromkeys(tables)], self._open_table)
        rows = EngineRows(self.engines[engine], catalog, keys, model)
        if problems := [*_find_problems(model, rows)]:
            raise ModelError(problems)
        if model.keeping.levels:
            text = "cube %r: `aggregates` has no effect, because its rows are in engine %r. Remove it, or copy the rows"
            _log.warning(text, model.name, engine)
        self._rows[model.name] = rows
        return rows


@dataclass(frozen=True, slots=True)
class _Trial:
    """Translates the queries for an engine, and runs none of them."""

    rows: EngineRows
    model: CubeModel
    has_members: bool = False  # whether they join a table that only a real query has

    def __call__(self, sql: str, values: Sequence[object]) -> str:
        return sql if self.has_members else self.rows.translated(self.model, sql, values)

    def with_members(self, level: Level, sql: str, values: Sequence[object]) -> _Trial:
        return replace(self, has_members=True)


def _warn_of_unused_types(table: Table, found: Mapping[str, str], engine: str) -> None:
    for column, declared in table.columns.items():
        if column not in found or DataType.of_engine(found[column]).sql != DataType.of_engine(declared).sql:
            _log.warning(
                "table %r: `%s: %s` in `columns` has no effect, because engine %r decides the types. Only a `numeric`"
                " of PostgreSQL without digits, or with more than 38, can be declared as a decimal, integer or double",
                *(table.name, column, declared, engine),
            )


def _list_lookups(model: CubeModel) -> Iterator[Lookup]:
    for measure in model.measures.values():
        if isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, Lookup):
            yield measure.calculation


def _refuse_parts(model: CubeModel, engine: str) -> None:
    definition = model.definition
    if definition is not None and (part_of := definition.part_of) is not None:
        text = (
            f"cube {part_of.whole!r} has `parts`, and table {definition.base!r} is in engine {engine!r}. Parts are"
            " merged from partial results, and an engine returns only finished cells. Copy the tables, or make a cube"
            " of each part."
        )
        raise ModelError([ModelProblem(definition.path, "NO_ROWS", text, of_key=True)])


def _find_problems(model: CubeModel, rows: EngineRows) -> Iterator[ModelProblem]:
    """Yield a problem for each level and measure that the engine cannot compute, and warn of inexact ones."""
    definition = model.definition
    assert definition is not None, "it has tables"
    paths = {level.name: level.path for level in definition.levels}
    paths |= {measure.name: measure.path for measure in definition.measures}
    # An engine without bridges refuses `through` by that name, in a later check.
    levels = [level for level in model.levels if rows.reads_bridges or not level.has_many]
    parts = [("level", level.name, partial(plan_members, model, level.full_name, None)) for level in levels]
    parts += [("measure", name, partial(plan_query, model, CubeQuery([name]))) for name in model.measure_names]
    for kind, name, planned in parts:
        try:
            write_sql(planned(), aggregate=_Trial(rows, model))
        except EngineAwayError:
            return  # queries are refused instead
        except ChangedColumnError:
            continue  # its queries are refused
        except InexactError as error:
            text = "cube %r: %s %r uses %s in engine %r. Queries with it are refused. Add a column to its table instead"
            _log.warning(text, model.name, kind, name, error, rows.engine)
        except UntranslatableError as error:
            text = f"{kind} {name!r} uses {error} in engine {rows.engine!r}. Add a column to its table instead."
            yield ModelProblem(paths.get(name, definition.path), "NOT_COMPUTED", text)
