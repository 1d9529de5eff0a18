"""The queries of a batch to a query cube. They read one view, and each data cube gets them in one request.

Sharing is only an attempt. A query that it does not answer, for whatever reason, runs alone and has its own error.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework.database.errors import QueryTimeoutError
from app_framework.distribution.protocol.query_spans import query_span
from app_framework.distribution.querying.scatter_gather import RoutedQuery, all_of, group_shares
from app_framework.distribution.querying.view_choice import RETRYABLE
from app_framework.errors import FrameworkError, UserError

if TYPE_CHECKING:
    from app_framework.distribution.discovery.view import View
    from app_framework.distribution.querying.explanation import MergedAnswer
    from app_framework.distribution.querying.query_runner import QueryRunner
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.partial.query import PartialQuery
    from app_framework.olap.query import CubeQuery


class QueryBatch:
    """Implements `app_framework.olap.batch.CubeBatch`. The shared requests are sent when the first query asks."""

    def __init__(self, runner: QueryRunner, queries: Sequence[CubeQuery]) -> None:
        self._runner = runner
        self._given = queries  # keeps their ids in use
        self._queries = {id(query): runner.with_timeout(query) for query in queries}
        self._routed: dict[int, tuple[View, RoutedQuery, CubeQuery]] = {}
        self._errors: dict[int, BaseException] = {}
        self._reading = ExitStack()
        self._task: asyncio.Task[None] | None = None

    async def query(self, query: CubeQuery) -> CellSet:
        """Answer one of the queries."""
        return (await self._run_query(query)).cells

    async def explain(self, query: CubeQuery) -> dict[str, object]:
        """Return how one of the queries is answered."""
        return (await self._run_query(query)).explain()

    async def aclose(self) -> None:
        """Stop the shared requests, and release the view."""
        with self._reading:
            if self._task is not None:
                self._task.cancel()
                await asyncio.gather(self._task, return_exceptions=True)

    async def _run_query(self, query: CubeQuery) -> MergedAnswer:
        started = time.perf_counter()
        with query_span(self._runner.registry.context.name, "query"), self._runner.hiding():
            self._task = self._task or asyncio.create_task(self._share())
            await asyncio.shield(self._task)
            if id(query) in self._errors:
                raise self._errors[id(query)]
            if (routed := self._routed.pop(id(query), None)) is not None:
                timeout_s = self._queries[id(query)].timeout_s
                deadline_s = asyncio.get_running_loop().time() + timeout_s
                try:
                    with suppress(*RETRYABLE):
                        return await self._runner.finish(*routed, deadline_s, started)
                except QueryTimeoutError as error:
                    raise QueryTimeoutError(timeout_s) from error
        return await self._runner.answer(query)

    async def _share(self) -> None:
        runner = self._runner
        deadline_s = asyncio.get_running_loop().time() + min(query.timeout_s for query in self._queries.values())
        prepared = await asyncio.gather(*map(runner.prepare, self._queries.values()), return_exceptions=True)
        view = self._reading.enter_context(runner.registry.reading())
        for key, query in zip(self._queries, prepared, strict=True):
            if isinstance(query, BaseException):
                self._errors[key] = query
                continue
            with suppress(UserError, FrameworkError, *RETRYABLE):
                self._routed[key] = view, await runner.route(view, query, deadline_s), query
            await asyncio.sleep(0)  # serve other requests between two queries
        groups: dict[tuple[str, object], list[tuple[RoutedQuery, PartialQuery]]] = {}
        for _, routed, query in self._routed.values():
            for id_, shares in group_shares(share for plan in routed.plans for share in plan.shares).items():
                request = runner.gatherer.write_request(view, id_, shares, routed.query)
                data = request.branch, request.version, query.time_zone, repr(request.define)
                groups.setdefault((id_, data), []).append((routed, request))
        await all_of(self._send(view, id_, group, deadline_s) for (id_, _), group in groups.items() if len(group) > 1)

    async def _send(
        self, view: View, id_: str, requests: Sequence[tuple[RoutedQuery, PartialQuery]], deadline_s: float
    ) -> None:
        """Send several requests as one, and give each query its part of the result."""
        together = replace(requests[0][1], cuboids=tuple(one for _, request in requests for one in request.cuboids))
        with suppress(UserError, FrameworkError, *RETRYABLE):
            response = await self._runner.registry.client.query(view.published[id_].contribution, together, deadline_s)
            own = slice(0)
            for routed, request in requests:
                own = slice(own.stop, own.stop + len(request.cuboids))
                routed.received[id_] = replace(
                    response, tables=response.tables[own], rewrites=response.rewrites[own], size=0
                )
