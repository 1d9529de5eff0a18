"""Applications that do not know the same levels, under one model, asked as nodes are; and what plain Python finds.

`Oracle` shares nothing with the merger: it puts each row at every cell that it belongs to, and adds up.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from itertools import product
from statistics import median
from typing import Any

import pyarrow as pa

from app_framework.olap import CellSet, Cube, CubeDefinition, CubeQuery
from app_framework.olap.execution.slice_defaults import resolve_defaults
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel
from app_framework.olap.model.dimension import Hierarchy
from app_framework.olap.partial.cell_merger import CellMerger
from app_framework.olap.partial.executor import PartialExecutor
from app_framework.olap.partial.plan_splitter import ApplicationModel, ApplicationPart, Replication, project, split
from app_framework.olap.partial.query import PartialAnswer, PartialCuboid, PartialQuery
from app_framework.olap.planner.plan import plan_query
from tests.olap.shared_databases import SharedDatabases

Row = Mapping[str, Any]
Cells = dict[tuple[Any, ...], dict[str, Any]]
COLUMNS = {
    "product": "varchar", "year": "integer", "month": "integer", "scenario": "varchar", "region": "varchar",
    "amount": "bigint", "budget": "decimal(12,2)", "word": "varchar", "pnl": "double[]",
}  # fmt: skip
DATABASES = SharedDatabases({"facts": COLUMNS})
DIMENSIONS: dict[str, Any] = {
    "Product": {"levels": {"product": "product"}},
    "Time": {"levels": {"year": "year", "month": "month"}},
    "Scenario": {"levels": {"scenario": "scenario"}, "slicing": True},
    "Region": {"levels": {"region": "region"}},
}
MEASURES: dict[str, Any] = {
    "rows": {"count": "*"},
    "amount": {"sum": "amount"},
    "budget": {"sum": "budget"},
    "words": {"count_distinct": "word"},
    "last_word": {"max": "word"},
    "middle": {"median": "amount"},
    "pnl": {"sum": "pnl"},
    "mean_pnl": {"avg": "pnl"},
    "left": {"formula": "budget - amount"},
    "share": {"share": "amount", "hierarchy": "Product"},
    "first_year": {"filter": "amount", "where": {"year": 2023}},
}


@dataclass(frozen=True)
class Part:
    """An application: what it knows, and the rows of each of its nodes."""

    levels: tuple[str, ...]
    measures: tuple[str, ...]
    nodes: Sequence[Sequence[Row]]

    @property
    def rows(self) -> list[Row]:
        return [row for node in self.nodes for row in node]

    @property
    def definition(self) -> CubeDefinition:
        dimensions = {
            name: {**told, "levels": {n: sql for n, sql in told["levels"].items() if n in self.levels}}
            for name, told in DIMENSIONS.items()
            if set(told["levels"]) & set(self.levels)
        }
        measures = {name: MEASURES[name] for name in self.measures}
        return CubeDefinition.of("world", base="facts", dimensions=dimensions, measures=measures)


class World:
    """A query over all applications."""

    def __init__(self, parts: Sequence[Part], replication: Replication, stack: ExitStack) -> None:
        self.parts, self.replication = parts, replication
        definition = CubeDefinition.of("world", base="facts", dimensions=DIMENSIONS, measures=MEASURES)
        database = stack.enter_context(DATABASES.filled({}))
        self.model = _mark_applications(Cube.of(definition, database).model, parts, replication)
        self.merger = CellMerger(self.model, database)
        self.answerers = [[_answerer(part, rows, stack) for rows in part.nodes] for part in parts]
        self.members = {h.full_name: self._paths(h) for h in self.model.hierarchies}

    def query(self, **question: Any) -> CellSet:
        return asyncio.run(self._query(CubeQuery(**question)))

    async def _query(self, query: CubeQuery) -> CellSet:
        plan = resolve_defaults(plan_query(self.model, query), lambda level: self._default(self._hierarchy(level)))
        asked = split(plan)
        gathered = []
        for place, (part, answerers) in enumerate(zip(self.parts, self.answerers, strict=True)):
            application_model = _describe(self.model, part, self.replication, str(place))
            cuboids = project(asked, self.model, application_model, self._default)
            tables = [await _asked(answerer, cuboids) for answerer in answerers]
            by_cuboid = tuple(tuple(t for t in cuboid if t is not None) for cuboid in zip(*tables, strict=True))
            gathered.append(
                ApplicationPart(
                    "app",
                    application_model.levels,
                    application_model.measures,
                    by_cuboid,
                    self.replication,
                    self.members,
                )
            )
        return await self.merger.cells(asked, gathered, query)

    def _hierarchy(self, level: Any) -> Hierarchy:
        return self.model.hierarchy_of(level)

    def _default(self, hierarchy: Hierarchy) -> object:
        first = self.members[hierarchy.full_name].column(0).drop_null().to_pylist()
        return min(first, default=None)

    def _paths(self, hierarchy: Hierarchy) -> pa.Table:
        names = [level.full_name for level in hierarchy.levels]
        cuboid = PartialCuboid(tuple(names))
        tables = [
            table
            for part, answerers in zip(self.parts, self.answerers, strict=True)
            if all(level.name in part.levels for level in hierarchy.levels)
            for answerer in answerers
            for table in asyncio.run(_asked(answerer, (cuboid,)))
            if table is not None
        ]
        if not tables:
            return pa.table({name: pa.array([], pa.string()) for name in names})
        return pa.concat_tables(tables).group_by(names).aggregate([])


def _describe(model: CubeModel, part: Part, replication: Replication, name: str) -> ApplicationModel:
    levels = frozenset(level.full_name for level in model.levels if level.name in part.levels)
    return ApplicationModel(levels, frozenset(part.measures), replication, name)


def _mark_applications(model: CubeModel, parts: Sequence[Part], replication: Replication) -> CubeModel:
    """Return the model that knows which applications have each measure and level, as that of a query cube does."""
    described = [_describe(model, part, replication, str(place)) for place, part in enumerate(parts)]
    measures = dict(model.measures)
    for name, measure in measures.items():
        if isinstance(measure, AggregateMeasure):
            having = frozenset(one.application for one in described if name in one.measures)
            measures[name] = replace(measure, applications=having)
    foreign = {one.application: one.list_foreign(model) for one in described}
    return replace(model, measures=measures, foreign_levels=foreign)


def model_of(world: World) -> CubeModel:
    return world.model


@contextmanager
def world_of(parts: Sequence[Part], replication: Replication = "on-slicer") -> Iterator[World]:
    """Open every node of every application."""
    with ExitStack() as stack:
        yield World(parts, replication, stack)


def _answerer(part: Part, rows: Sequence[Row], stack: ExitStack) -> PartialExecutor:
    database = stack.enter_context(DATABASES.filled({"facts": rows}))
    return PartialExecutor(Cube.of(part.definition, database).model, database)


async def _asked(answerer: PartialExecutor, cuboids: Sequence[PartialCuboid | None]) -> list[pa.Table | None]:
    question = PartialQuery(tuple(cuboid for cuboid in cuboids if cuboid is not None))
    answer = await answerer.answer(PartialQuery.parse(question.to_bytes()))
    tables = iter(PartialAnswer.read(answer.chunks()).tables)
    return [None if cuboid is None else next(tables) for cuboid in cuboids]


class Oracle:
    """Puts each row of an application at every cell that it belongs to; slow and obvious."""

    def __init__(self, parts: Sequence[Part], replication: Replication) -> None:
        self.parts, self.replication = parts, replication
        self.paths = {
            name: {
                tuple(row[level] for level in told["levels"])
                for part in parts
                if set(told["levels"]) <= set(part.levels)
                for row in part.rows
            }
            for name, told in DIMENSIONS.items()
        }

    def cells(self, measures: Sequence[str], levels: Sequence[str], where: Mapping[str, Sequence[Any]]) -> Cells:
        """Return the cells of a query without totals."""
        named = [*levels, *where]
        where = dict(where)
        if "scenario" not in levels and "scenario" not in where:
            where["scenario"] = [self.default("Scenario")]
        cells: dict[tuple[Any, ...], list[tuple[Part, Row]]] = {} if levels else {(): []}
        for part in self.parts:
            if not set(measures) & set(part.measures):
                continue
            for row in part.rows:
                for coordinates in self._places(part, row, levels, where):
                    cells.setdefault(coordinates, []).append((part, row))
        numbers = {
            at: {name: _number(name, [row for part, row in rows if name in part.measures]) for name in measures}
            for at, rows in cells.items()
        }
        for name in {*measures} & {"rows", "words"}:
            having = [part for part in self.parts if name in part.measures]
            if having and all(self._lacks_any(part, named) for part in having):
                for cell in numbers.values():
                    cell[name] = cell[name] or None
        return numbers

    def _lacks_any(self, part: Part, levels: Sequence[str]) -> bool:
        fixed = [level for name, told in DIMENSIONS.items() if not self._repeats(name) for level in told["levels"]]
        return any(level in fixed and level not in part.levels for level in levels)

    def default(self, hierarchy: str) -> Any:
        return min((path[0] for path in self.paths[hierarchy] if path[0] is not None), default=None)

    def _places(
        self, part: Part, row: Row, levels: Sequence[str], where: Mapping[str, Sequence[Any]]
    ) -> Iterator[tuple[Any, ...]]:
        """Yield the coordinates at which a row counts."""
        choices: list[list[dict[str, Any]]] = []
        for name, told in DIMENSIONS.items():
            own, shown = [*told["levels"]], [level for level in levels if level in told["levels"]]
            unknown = [level for level in shown if level not in part.levels]
            for level in own:
                if level not in where:
                    continue
                if level in part.levels:
                    if row[level] not in where[level]:
                        return
                elif not self._repeats(name) and not (
                    told.get("slicing") and level == own[0] and self.default(name) in where[level]
                ):
                    return
            if not unknown:
                choices.append([{level: row[level] for level in shown}])
                continue
            if not self._repeats(name) and not told.get("slicing"):
                return
            paths = [dict(zip(own, path, strict=True)) for path in self.paths[name]]
            paths = [p for p in paths if all(p[level] in where[level] for level in own if level in where)]
            if not self._repeats(name):
                paths = [p for p in paths if p[own[0]] == self.default(name)]
            known = [level for level in shown if level in part.levels]
            paths = [p for p in paths if all(p[level] == row[level] for level in known)]
            choices.append([dict(p) for p in {tuple((level, p[level]) for level in shown) for p in paths}])
        for chosen in product(*choices):
            place = {level: member for one in chosen for level, member in one.items()}
            yield tuple(place[level] for level in levels)

    def _repeats(self, hierarchy: str) -> bool:
        slicing = bool(DIMENSIONS[hierarchy].get("slicing"))
        return self.replication == "always" or (self.replication == "on-slicer" and slicing)


def _number(name: str, rows: Sequence[Row]) -> Any:
    if name == "rows":
        return len(rows)
    columns = {"words": "word", "last_word": "word", "middle": "amount", "mean_pnl": "pnl"}
    there = [row[column] for row in rows if row.get(column := columns.get(name, name)) is not None]
    if name == "words":
        return len(set(there))
    if not there:
        return None
    if name in ("pnl", "mean_pnl"):
        sums = [sum(elements) for elements in zip(*there, strict=True)]
        return sums if name == "pnl" else [total / len(there) for total in sums]
    if name == "middle":
        return float(median(there))
    return max(there) if name == "last_word" else sum(there)
