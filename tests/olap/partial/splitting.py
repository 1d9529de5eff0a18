"""A cube split over several databases, asked through messages as nodes are: its results are those of one cube."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cache, partial
from typing import Any

from app_framework.database import Database
from app_framework.olap import CellSet, Cube, CubeDefinition, CubeQuery
from app_framework.olap.execution.slice_defaults import resolve_defaults
from app_framework.olap.model.dimension import Level
from app_framework.olap.partial.cell_merger import CellMerger
from app_framework.olap.partial.distinct import KnownDictionaries
from app_framework.olap.partial.executor import PartialExecutor
from app_framework.olap.partial.plan_splitter import ApplicationPart, split
from app_framework.olap.partial.query import PartialAnswer, PartialQuery
from tests.olap.generated_cube import database
from tests.olap.shared_databases import SharedDatabases

Rows = Mapping[str, Sequence[Mapping[str, Any]]]
Opened = Callable[[Rows], AbstractContextManager[Database]]


class SplitCube:
    """Answers for several nodes, each with some of the facts; what passes between them is bytes.

    Attributes:
        whole: the cube over all facts.
        nodes: the cubes of the nodes.
        databases: where their facts are.
        whole_database: where all facts are.
    """

    def __init__(
        self, whole: Cube, nodes: Sequence[Cube], databases: Sequence[Database], merging: Database, all_: Database
    ) -> None:
        self.whole = whole
        self.nodes, self.databases, self.whole_database = nodes, databases, all_
        # Every other node sends distinct integers as bitmaps and numbers distinct texts, the others send the values.
        self.answerers = [
            PartialExecutor(
                node.model,
                own,
                bitmaps_from=None if i % 2 else 0,
                texts_from=None if i % 2 else 0,
                aggregates=partial(getattr, node, "aggregates"),
            )
            for i, (node, own) in enumerate(zip(nodes, databases, strict=True))
        ]
        self.dictionaries = KnownDictionaries()
        self.merger = CellMerger(whole.model, merging, dictionaries=self.dictionaries)

    def query(self, query: CubeQuery) -> CellSet:
        """Ask every node, and merge."""
        return asyncio.run(self._query(query))

    async def _query(self, query: CubeQuery) -> CellSet:
        """Merge to rows and to Arrow."""
        asked = split(resolve_defaults(self.whole.plan(query), self._first))
        sent = PartialQuery(asked.asked, dictionaries=self.dictionaries.lengths()).to_bytes()
        answers = []
        for answerer in self.answerers:
            answer = await answerer.answer(PartialQuery.parse(sent))
            answers.append(PartialAnswer.read(answer.chunks()))
        tables = tuple(zip(*(answer.tables for answer in answers), strict=True))
        everything = frozenset(level.full_name for level in self.whole.model.levels)
        part = ApplicationPart("app", everything, frozenset(self.whole.model.measures), tables)
        assert await self.merger.cells(asked, [part], query, "arrow") == await self.whole.query_arrow(query)
        return await self.merger.cells(asked, [part], query)

    def _first(self, level: Level) -> object:
        """Return the first member of a level over all nodes; a merged hierarchy knows it."""
        found = _in_a_thread(self.whole.members(level.full_name, limit=1))
        return found[0] if found else None


def _in_a_thread(members: Coroutine[Any, Any, tuple[object, ...]]) -> tuple[object, ...]:
    with ThreadPoolExecutor(1) as threads:
        return threads.submit(asyncio.run, members).result()


@contextmanager
def split_over(definition: CubeDefinition, rows: Rows, nodes: Sequence[int], opened: Opened) -> Iterator[SplitCube]:
    """Give each fact to the node whose number stands at its place. Like a query cube, the merger has no rows at all."""
    with ExitStack() as stack:
        whole, merging = stack.enter_context(opened(rows)), stack.enter_context(opened({}))
        facts = rows[definition.base]
        shares = [[fact for fact, at in zip(facts, nodes, strict=True) if at == node] for node in sorted(set(nodes))]
        databases = [stack.enter_context(opened({**rows, definition.base: share})) for share in shares or [[]]]
        cubes = [Cube.of(definition, each) for each in databases]
        yield SplitCube(Cube.of(definition, whole), cubes, databases, merging, whole)


def split_cube(definition: CubeDefinition, rows: Rows, nodes: Sequence[int]) -> AbstractContextManager[SplitCube]:
    """Split the facts of the generated tables; the other tables are on every node."""
    return split_over(definition, rows, nodes, database)


def split_table(
    definition: CubeDefinition,
    columns: Mapping[str, str],
    facts: Sequence[Mapping[str, Any]],
    nodes: Sequence[int],
) -> AbstractContextManager[SplitCube]:
    """Split the rows of the one table of a cube."""
    databases = _databases(definition.base, tuple(columns.items()))
    return split_over(definition, {definition.base: facts}, nodes, databases.filled)


@cache
def _databases(table: str, columns: tuple[tuple[str, str], ...]) -> SharedDatabases:
    return SharedDatabases({table: dict(columns)})
