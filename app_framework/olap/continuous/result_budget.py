"""The memory that the results of one tenant's continuous queries may hold."""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain
from typing import TYPE_CHECKING, Protocol

from app_framework.database.engine.result_size import measure_values
from app_framework.errors import UserError

if TYPE_CHECKING:
    from app_framework._internal.concurrency.tenants import Tenant
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.continuous.state import Watch

RESPONSES = 2
"""The budget of a tenant, in responses of the largest size."""
OBJECT_BYTES = 48
"""What Python needs for a row or a value beside its content."""
MEASURED_IN_LOOP_MAX = 1_000


@dataclass(eq=False)
class ResultBudgetError(UserError):
    """Raised when a result does not fit beside those that a tenant follows already."""

    code = "TOO_LARGE"
    limit: int  # in bytes

    def __str__(self) -> str:
        return (
            f"The results of a tenant's continuous queries may hold {self.limit:,} bytes together (twice"
            " `security.viewers.max-response-size`). Stop or filter some of them."
        )


class Watched(Protocol):
    """A query with followers."""

    watch: Watch


class ResultBudgets:
    """Counts the results that the queries of each tenant hold. All calls come from one event loop."""

    def __init__(self) -> None:
        self._queries: dict[str, set[Watched]] = {}  # by tenant, those that have had rows
        self._sizes: dict[int, int] = {}  # by the identity of each result that still exists

    async def admit(self, tenant: Tenant, query: Watched, cells: CellSet) -> None:
        """Count the next result of a query. The queries of a tenant must take turns.

        Raises:
            ResultBudgetError: it does not fit.
        """
        if not len(cells) or cells is query.watch.answer:
            return
        size = _measure(cells) if len(cells) < MEASURED_IN_LOOP_MAX else await asyncio.to_thread(_measure, cells)
        others = self._queries.get(tenant.name, ())
        held = {id(result) for other in others for result in _list_held(other.watch, is_replaced=other is query)}
        limit = RESPONSES * tenant.response_bytes_max
        if size + sum(self._sizes.get(identity, 0) for identity in held) > limit:
            raise ResultBudgetError(limit)
        self._queries.setdefault(tenant.name, set()).add(query)
        self._sizes[id(cells)] = size
        weakref.finalize(cells, self._sizes.pop, id(cells), None).atexit = False

    def release(self, tenant: Tenant, query: Watched) -> None:
        """Stop counting a query."""
        queries = self._queries.get(tenant.name, set())
        queries.discard(query)
        if not queries:
            self._queries.pop(tenant.name, None)


def _measure(cells: CellSet) -> int:
    return measure_values(chain.from_iterable(cells.rows)) + OBJECT_BYTES * len(cells) * (1 + len(cells.columns))


def _list_held(watch: Watch, *, is_replaced: bool) -> Iterator[CellSet | None]:
    """Yield the results that stay. A follower that is paused or slow keeps the one from which its changes count."""
    if not is_replaced:
        yield watch.answer
    yield from (follower.answer for follower in watch.followers.values() if follower.paused or follower.busy)
