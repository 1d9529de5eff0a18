"""Answers queries with `@branch` by one ordinary query for each branch.

All versions are chosen before the first query runs. Otherwise, a commit to master would look like the effect of a
scenario.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, cast, override

from app_framework._internal.concurrency.background import loop_time_s
from app_framework._internal.result_warnings import LOST, ResultWarning
from app_framework.database.errors import QueryTimeoutError
from app_framework.database.versions.branches import MASTER
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.olap.access.cube_proxies import find_branch_refusal
from app_framework.olap.batch import run_queries
from app_framework.olap.cellset import CellSet
from app_framework.olap.completeness import attach_warnings, check_complete
from app_framework.olap.cube import MEMBERS_MAX, Cube, milliseconds_since
from app_framework.olap.errors import UNKNOWN_BRANCH, UNKNOWN_VERSION, QueryError, QueryProblem
from app_framework.olap.execution.arrow import cell_stream
from app_framework.olap.execution.cellstream import CellStream
from app_framework.olap.execution.drillthrough import Drillthrough, RowSet
from app_framework.olap.freshness import read_state
from app_framework.olap.interfaces import Queryable
from app_framework.olap.long_queries import is_long, read_ahead
from app_framework.olap.query import CubeQuery, In, NotIn, Unavailable
from app_framework.olap.scenarios.level import BRANCH_LEVEL, BRANCHES_MAX, uses_branch_level
from app_framework.olap.scenarios.splitting import (
    FILTER_FIELD,
    filter_names,
    join_versions,
    locate_problem,
    narrow_query,
    pick_versions,
    read_branch,
    refuse,
    select_branches,
    stack_answers,
)
from app_framework.security.closed_tables import ClosedBranches

if TYPE_CHECKING:
    from app_framework.database.commits.commit_listener import CommitListener
    from app_framework.security.cube_rules import ReadablePart

ATTEMPTS_MAX = 10
ANNOUNCEMENT_S = 0.05
"""The backoff before another attempt, in which a query cube can learn of the newer version."""


@dataclass(frozen=True, slots=True)
class SideBySide(Queryable):
    """A cube with the level `@branch`."""

    cube: Queryable
    closed: ClosedBranches
    rows_max: int  # for the results of all branches together

    @property
    def name(self) -> str:
        """The name of the cube."""
        return self.cube.name

    @property
    def fingerprint(self) -> str:
        """The state of the cube, with the branches that the user sees."""
        return f"{read_state(self.cube)} {self._list_members()} {self._list_warnings() or ''}"

    def _list_members(self) -> list[str]:
        """Return the members of the level, master first."""
        names = self.cube.list_branches() if self.closed.may_list else ()
        return [MASTER, *sorted(name for name in names if name not in self.closed.names)]

    async def members(
        self,
        level: str,
        *,
        prefix: str | None = None,
        limit: int = 100,
        branch: str = MASTER,
        version: int | None = None,
        unavailable: Unavailable = "fail",
    ) -> tuple[object, ...]:
        """Return the present branches, which are the same in every branch."""
        if not 0 <= limit <= MEMBERS_MAX:
            raise refuse("limit", f"`limit` is a whole number from 0 to {MEMBERS_MAX:,}.")
        if version is not None:
            raise refuse("version", "the list of branches has no versions. Leave out `version`.")
        names = [name for name in self._list_members() if name.startswith(prefix or "")]
        warnings = self._list_warnings()
        check_complete(warnings, unavailable)
        return attach_warnings(names[:limit], warnings)

    def versions(self, query: CubeQuery | None = None) -> Mapping[str, int]:
        """Return the versions that a query would read now."""
        if query is None or not uses_branch_level(query):
            return self.cube.versions(query)
        return join_versions({part.branch: versions for part, versions in self._find_versions(query)})

    def check(self, query: CubeQuery, known: Sequence[QueryProblem] = ()) -> tuple[QueryProblem, ...]:
        """Return the errors in a query, including those in `known`."""
        try:
            for part in self._split(query) or [narrow_query(query, MASTER)]:
                if problems := self.cube.check(part, known):
                    return tuple(problem if problem in known else self._locate(problem, query) for problem in problems)
        except QueryError as error:
            return (*known, *error.problems)
        return ()

    def tables(self, query: CubeQuery) -> frozenset[str]:
        """Return the tables whose rows may affect the result of a query."""
        return self.cube.tables(narrow_query(query, MASTER))

    async def query(self, query: CubeQuery) -> CellSet:
        """Run a query."""
        query = self.cube.with_timeout(query)
        started = time.perf_counter()
        deadline_s = loop_time_s() + query.timeout_s
        ask = partial(self._ask, self.cube.query, query, deadline_s)
        template = await self._prepare(query)
        results = await self._run_together(query, ask, template)
        if template is None:
            template = next(iter(results.values())) if results else await ask(_probe_master(query))
        if any(cells.columns != template.columns for cells in results.values()):
            raise ServiceUnavailableError("The model changed while the branches were read. Repeat the query.")
        stacked = stack_answers(query, results, template)
        if not query.version and (warnings := self._list_warnings(query)):
            check_complete(warnings, query.unavailable)
            stacked.missing = (*stacked.missing, *warnings)
            stacked.partial = True
        stacked.elapsed_ms = milliseconds_since(started)
        return stacked

    query_arrow = query

    async def query_stream(self, query: CubeQuery) -> CellStream:
        """Run a query in batches of Arrow."""
        return cell_stream(await self.query(query))

    def query_sync(self, query: CubeQuery) -> CellSet:
        """Run a query and block this thread until then."""
        return self.cube.run_from_thread(self.query(query))

    async def explain(self, query: CubeQuery) -> dict[str, object]:
        """Return how each branch is executed."""
        query = self.cube.with_timeout(query)
        ask = partial(self._ask, self.cube.explain, query, loop_time_s() + query.timeout_s)
        await self._prepare(query)
        found: dict[str, Any] = {part.branch: await ask(part) for part in self._split(query) or [_probe_master(query)]}
        parts = found.values()
        return {
            "cube": self.name,
            "plan": "\n\n".join(f"branch {name}: {explanation['plan']}" for name, explanation in found.items()),
            "rewrites": [*dict.fromkeys(name for part in parts for name in part.get("rewrites", ()))],
            "sql": ";\n\n".join(part["sql"] for part in parts),
            "parameters": [value for part in parts for value in part["parameters"]],
            "nodes": [{**node, "branch": name} for name, explanation in found.items() for node in explanation["nodes"]],
            **{key: sum(part[key] for part in parts) for key in ("bytes", "elapsed_ms")},
        }

    def check_drillthrough(
        self, drillthrough: Drillthrough, known: Sequence[QueryProblem] = ()
    ) -> tuple[QueryProblem, ...]:
        """Return the errors in a drillthrough, including those in `known`."""
        try:
            return self.cube.check_drillthrough(self._narrow_cell(drillthrough), known)
        except QueryError as error:
            return (*known, *error.problems)

    async def drillthrough(self, drillthrough: Drillthrough) -> RowSet:
        """Return the rows that a cell counts in its branch."""
        await self.catch_up(drillthrough.query)
        return await self.cube.drillthrough(self._narrow_cell(drillthrough))

    def drillthrough_sync(self, drillthrough: Drillthrough) -> RowSet:
        """Return the rows like `drillthrough`, and block this thread until then."""
        return self.cube.drillthrough_sync(self._narrow_cell(drillthrough))

    @override
    def listen(self) -> CommitListener:
        return self.cube.listen()

    @override
    def discovery(self) -> dict[str, object]:
        return self.cube.discovery()

    @override
    def readable(self, part: ReadablePart) -> SideBySide:
        return replace(self, cube=self.cube.readable(part))

    @property
    @override
    def is_part(self) -> bool:
        return self.cube.is_part

    @property
    @override
    def dates(self) -> None:
        return None  # the latest day with data may differ between branches

    @override
    def read_condition(self) -> str:
        return ""  # it is a part of the fingerprint

    @override
    def find_rows_max(self) -> int:
        return self.rows_max

    @override
    def with_timeout(self, query: CubeQuery) -> CubeQuery:
        return self.cube.with_timeout(query)

    @override
    def has_same_rows(self, query: CubeQuery, old: Mapping[str, int], new: Mapping[str, int]) -> bool:
        return False

    @override
    def run_from_thread[T](self, work: Coroutine[Any, Any, T]) -> T:
        return self.cube.run_from_thread(work)

    @override
    def list_branches(self) -> list[str]:
        return self._list_members()[1:]

    def _list_warnings(self, query: CubeQuery | None = None) -> tuple[ResultWarning, ...]:
        """Return a warning if other nodes have branches that belong into a result, and the cube lacks them."""
        copies = self.cube.database.sources.copies if isinstance(self.cube, Cube) else None
        if copies is None or not self.closed.may_list:
            return ()
        lacking = sorted(
            name for name in {*copies.list_known_branches()} - {*self._list_members()} if name not in self.closed.names
        )
        if query is not None and lacking:
            wanted = query.filters.get(BRANCH_LEVEL, NotIn(()))
            # A branch that the filter names is read on another node, or refused.
            lacking = [] if isinstance(wanted, In) else sorted(filter_names(wanted, lacking))
        node = cast("Cube", self.cube).node
        return ({"node": node, "members": {BRANCH_LEVEL: lacking}, "reason": LOST},) if lacking else ()

    def _narrow_cell(self, cell: Drillthrough) -> Drillthrough:
        query = cell.query
        coordinates = dict(cell.coordinates)
        if BRANCH_LEVEL in coordinates:
            name = coordinates.pop(BRANCH_LEVEL)
            if name not in select_branches(query.copy_with(levels=(BRANCH_LEVEL,)), [str(name)]):
                raise refuse(f"coordinates.{BRANCH_LEVEL}", f"{name!r} is not a branch that `where` keeps.")
            query = query.copy_with(where={**query.where, BRANCH_LEVEL: In((name,))})
        (part,) = self._split(query)
        least = pick_versions(query.min_version, MASTER) if part.branch == MASTER else {}
        return replace(
            cell,
            coordinates=coordinates,
            where=part.where,
            branch=part.branch,
            version=part.version,
            min_version=least | pick_versions(query.min_version, part.branch),
        )

    async def catch_up(self, query: CubeQuery) -> None:
        """Wait for the commits that a query must see. The version of a plain node may be that of any branch."""
        least = query.min_version
        await self.cube.catch_up(query.copy_with(branch=BRANCH_LEVEL, min_version=pick_versions(least, MASTER)))
        for name in self.list_branches():
            await self.cube.catch_up(query.copy_with(branch=name, min_version=pick_versions(least, name)))

    async def _prepare(self, query: CubeQuery) -> CellSet | None:
        """Wait for the changes that a query must see. For `fresh`, return a result of the nodes that have them."""
        await self.catch_up(query)
        await read_ahead(lambda: self.check(query), if_long=is_long(query))
        with self._locating(query):
            return await self.cube.query(replace(_probe_master(query), fresh=True)) if query.fresh else None

    async def _run_together(
        self, query: CubeQuery, ask: Callable[[CubeQuery], Awaitable[CellSet]], fresh: CellSet | None
    ) -> dict[str, CellSet]:
        """Return the result of each branch at one moment. Start again if a version, branch or replica goes away."""
        if fresh is not None:
            query = query.copy_with(min_version=fresh.versions)
        for attempts_left in reversed(range(ATTEMPTS_MAX)):
            with self._keep_versions():
                parts = self._pin(query)
                results = await run_queries([(self.name, part) for part in parts], lambda _, q: ask(q), self.rows_max)
            failed = next((result for result in results if isinstance(result, Exception)), None)
            if failed is None:
                return {
                    q.branch: result for q, result in zip(parts, results, strict=True) if isinstance(result, CellSet)
                }
            is_gone = isinstance(failed, UserError) and failed.code in (UNKNOWN_VERSION, UNKNOWN_BRANCH)
            if query.version or not (is_gone or isinstance(failed, ServiceUnavailableError)):
                raise failed
            if isinstance(failed, UserError) and failed.code == UNKNOWN_VERSION:
                await asyncio.sleep(ANNOUNCEMENT_S)
            elif not attempts_left or parts == self._pin(query):
                raise failed
        raise ServiceUnavailableError(
            "The data changes faster than its branches can be compared. Choose fewer branches, write to them less"
            " often, or raise `database.versions.keep`."
        )

    async def _ask[T](
        self, ask: Callable[[CubeQuery], Awaitable[T]], query: CubeQuery, deadline_s: float, part: CubeQuery
    ) -> T:
        """Run the query of one branch in the time that is left."""
        if (left_s := deadline_s - loop_time_s()) > 0:
            with self._locating(query), suppress(QueryTimeoutError):
                return await ask(part.copy_with(timeout=left_s))
        raise QueryTimeoutError(query.timeout_s)

    def _keep_versions(self) -> AbstractContextManager[None]:
        return self.cube.database.snapshots.keeping() if isinstance(self.cube, Cube) else nullcontext()

    def _pin(self, query: CubeQuery) -> list[CubeQuery]:
        found = self._find_versions(query)
        if len(found) == 1:  # there is nothing to agree with, and engines take no version
            return [found[0][0]]
        return [part.copy_with(version=part.version or versions or None) for part, versions in found]

    def _find_versions(self, query: CubeQuery) -> list[tuple[CubeQuery, Mapping[str, int]]]:
        """Return the query of each branch with the versions that it would read now."""
        # The view of a query cube changes only between two steps of the event loop. Databases commit in a thread.
        database = self.cube.database if isinstance(self.cube, Cube) else None
        while True:
            before = database and database.version
            found = list[tuple[CubeQuery, Mapping[str, int]]]()
            for part in self._split(query):
                if found and not part.min_version:  # prefer the same replicas, because others may lag
                    part = part.copy_with(min_version=dict.fromkeys(found[0][1], 0))  # noqa: PLW2901
                with self._locating(query):
                    found.append((part, self.cube.versions(part)))
            if database is None or database.version == before:
                return found

    def _split(self, query: CubeQuery) -> list[CubeQuery]:
        """Return the query of each branch. The `versions` of a result give the branches that it had."""
        versions = query.version if isinstance(query.version, Mapping) else {}
        names = select_branches(query, map(read_branch, versions) if versions else self._list_members())
        if len(names) > BRANCHES_MAX:
            raise refuse(FILTER_FIELD, f"a query compares at most {BRANCHES_MAX:,} branches.")
        parts = []
        for name in names:
            if refusal := find_branch_refusal(self.closed, name, FILTER_FIELD):
                raise refusal
            part = narrow_query(query, name)
            if versions and part.version is None and self.cube.versions(part):
                raise refuse("version", f"it lacks branch {name!r}. Pass the `versions` of an answer with this branch.")
            least = pick_versions(query.min_version, MASTER) | pick_versions(query.min_version, name)
            # A query cube has waited for them in `_catch_up`. Now they only choose among its replicas.
            parts.append(part.copy_with(min_version=least if isinstance(self.cube, Cube) else dict.fromkeys(least, 0)))
        return parts

    @contextmanager
    def _locating(self, query: CubeQuery) -> Iterator[None]:
        try:
            yield
        except QueryError as error:
            error.problems = tuple(self._locate(problem, query) for problem in error.problems)
            raise

    def _locate(self, problem: QueryProblem, query: CubeQuery) -> QueryProblem:
        if problem.code == UNKNOWN_BRANCH:
            problem = replace(problem, near=tuple(name for name in self._list_members() if name in problem.near))
        return locate_problem(problem, query)


def _probe_master(query: CubeQuery) -> CubeQuery:
    """Return the query for the columns and warnings of a result, without its rows."""
    return narrow_query(query, MASTER).copy_with(limit=0, totals="none")
