"""Finds nodes whose copies of a joined table contradict each other.

They do if facts join a key that has other values on another node, or if another node has a row that they would join.
Tables that are split between the nodes, or overlap in part, pass. Each step is needed only if the one before leaves a
doubt: the digests of the start, those of now, the hashes of all rows, and the keys that facts use.
"""
# ruff: noqa: S608 - all names are constants

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from app_framework.distribution.checks.digests import (
    LOOKED_UP,
    ROWS,
    TABLE,
    UNMATCHED,
    USED,
    Contradiction,
    request_digest,
)
from app_framework.distribution.errors import PartTooLargeError
from app_framework.distribution.querying.scatter_gather import all_of

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.distribution.checks.digest_reader import State
    from app_framework.distribution.discovery.registry_reader import RegistryReader
    from app_framework.distribution.protocol.contribution import JoinedTable
    from app_framework.olap.partial.query import PartialCuboid, Table

_SUSPECTS = """
SELECT key, time, min(value) <> max(value) AS changed, bool_or(parts.initial) AND {is_shared} AS initial,
  arg_min(node, (value, node)) AS low, arg_max(node, (value, node)) AS high,
  CASE WHEN bool_or(initial) AND {is_shared} THEN list(node) END AS nodes, min(node) AS first
FROM parts GROUP BY key, time HAVING changed OR count(DISTINCT node) < {count}
"""
"""The keys that are not the same on all nodes, with two nodes that have them."""

_CONFLICT = """
SELECT node, initial AND (changed OR lacks) AS is_initial,
  CASE WHEN lacks THEN low WHEN changed THEN if(node = low, high, low)
    ELSE list_filter(range({count}), lambda each: NOT list_contains(nodes, each))[1] END AS other
FROM ({pairs}) WHERE lacks OR changed OR initial ORDER BY is_initial DESC, node, other LIMIT 1
"""
"""The gravest contradiction among pairs of a node and a suspect key that it reads."""

_JOINED = """
SELECT u.node, s.*, s.time > u.since AS lacks
FROM parts AS u ASOF JOIN "##suspects" AS s ON u.key = s.key AND u.until >= s.time WHERE s.time >= u.since
"""
_LISTED = 'SELECT low AS node, *, false AS lacks FROM "##suspects" WHERE changed'
_LOOKED_UP = 'SELECT 0 AS node, *, first > 0 AS lacks FROM "##suspects"'


@dataclass(frozen=True, slots=True)
class TableCopy:
    """A table on one node, as a query reads it."""

    node: str
    incarnation: str
    described: JoinedTable
    state: State
    is_newest: bool  # whether that is the version of master which is described
    is_read: bool  # whether the result depends on this copy
    read: Callable[[PartialCuboid, object], Coroutine[Any, Any, Table]]  # see `DigestReader.read`

    @property
    def age(self) -> object:
        """A value that changes with the rows of the table; 0 if they are those of the start."""
        return self.described.changed if self.is_newest else self.state


def started_equal(tables: Sequence[JoinedTable]) -> bool:
    """Return whether a table had rows, and the same ones, when its nodes started."""
    return all(table.at_start and table.at_start == tables[0].at_start for table in tables)


@dataclass(frozen=True, slots=True)
class TableComparison:
    """Compares some columns of the copies of one table. Lookups read the first copy."""

    registry: RegistryReader
    database: Database  # runs the statements over digests
    path: str
    columns: tuple[str, ...]
    copies: Sequence[TableCopy]
    lists_members: bool = False  # whether the query also reads rows that no fact joins

    async def find_contradiction(self) -> Contradiction:
        """Return a contradiction that may change the result.

        Raises:
            DataCubeFailedError, VersionMovedError: a node does not send a digest.
        """
        if len(self.copies) < 2 or (self._is_shared and not any(copy.age for copy in self.copies)):
            return Contradiction()
        cache = self.registry.contradictions
        of_tables = self.path, self.columns, *((copy.incarnation, copy.age) for copy in self.copies)
        states = tuple(copy.is_read and copy.state for copy in self.copies)
        of_facts = of_tables, states, self.lists_members, tuple(self.registry.routed_by(()))
        if known := cache.get(of_tables) or cache.get(of_facts):
            return known
        totals = await self._read_all(TABLE)
        other = next((i for i, total in enumerate(totals) if not total.equals(totals[0])), None)
        if other is None:
            return cache.keep(of_tables, Contradiction())
        is_whole = self._is_shared or self.registry.view.topology.gate.placement is not None
        unknown = self._name_nodes(0, other) if is_whole else Contradiction()
        if max(total["n"][0].as_py() for total in totals) > self.registry.context.limits.compared_rows_max:
            return cache.keep(of_tables, unknown)
        if (suspects := self.registry.digests.get(of_tables)) is None:
            sql = _SUSPECTS.format(is_shared=self._is_shared, count=len(self.copies))
            rows = dict(enumerate(await self._read_all(ROWS)))
            suspects = self.registry.digests.keep(of_tables, await self._run(sql, rows))
        try:
            return cache.keep(of_facts, await self._find_used(suspects))
        except PartTooLargeError:
            return cache.keep(of_facts, self._name_nodes(0, other))

    async def _find_used(self, suspects: Table) -> Contradiction:
        """Return a contradiction in the suspect keys that the result depends on."""
        used = {}
        pairs = [_LOOKED_UP]
        if not self.path.startswith(LOOKED_UP):
            is_disputed = any(chunk.true_count for name in ("changed", "initial") for chunk in suspects[name].chunks)
            request = request_digest(USED if is_disputed else UNMATCHED, self.path)
            places = [i for i, copy in enumerate(self.copies) if copy.is_read and len(suspects)]
            found = await all_of(self.copies[i].read(request, None) for i in places)
            used = {i: keys for i, keys in zip(places, found, strict=True) if len(keys)}
            pairs = [_JOINED] * bool(used) + [_LISTED] * self.lists_members
        if not pairs:
            return Contradiction()
        sql = _CONFLICT.format(count=len(self.copies), pairs=" UNION ALL ".join(pairs))
        rows = (await self._run(sql, used, suspects)).to_pylist()
        return self._name_nodes(**rows[0]) if rows else Contradiction()

    @property
    def _is_shared(self) -> bool:
        return started_equal([copy.described for copy in self.copies])

    def _name_nodes(self, node: int, other: int, *, is_initial: bool = False) -> Contradiction:
        return Contradiction(tuple(sorted({self.copies[node].node, self.copies[other].node})), is_initial)

    async def _read_all(self, kind: str) -> list[Table]:
        request = request_digest(kind, self.path, *self.columns)
        return await all_of(copy.read(request, copy.age) for copy in self.copies)

    async def _run(self, sql: str, parts: dict[int, Table], suspects: Table | None = None) -> Table:
        """Run a statement in which `parts` has the digests of several nodes, each row with the place of its node."""
        tables = {f"##part {i}": part for i, part in parts.items()} | (
            {} if suspects is None else {"##suspects": suspects}
        )
        union = " UNION ALL ".join(f'SELECT *, {i} AS node FROM "##part {i}"' for i in parts)

        def run(cursor: Cursor) -> Table:
            with ExitStack() as stack:
                for name, table in tables.items():
                    stack.enter_context(cursor.registered(name, table))
                return cursor.arrow(f"WITH parts AS ({union}) {sql}" if parts else sql)

        return await self.database.submit_job(run).wait()
