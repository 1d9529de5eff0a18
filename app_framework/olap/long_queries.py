"""Queries that take long to read or to plan. One thread works on them, so that the event loop serves other requests."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import TYPE_CHECKING

from app_framework.errors import ServiceUnavailableError, UserError

if TYPE_CHECKING:
    from app_framework.olap.query import CubeQuery


LONG_CHARS = 2_000
LONG_VALUES = 2_000
LONG_BYTES = 32 * 1024
"""The sizes from which the characters of definitions, the values of filters and a document count as long."""

# More threads would only take turns with the event loop at the interpreter's lock.
_THREAD = ThreadPoolExecutor(1, thread_name_prefix="long-definitions")


def has_long_definitions(define: Mapping[str, object]) -> bool:
    """Return whether the definitions of a query take long to read."""
    return bool(define) and len(repr(define)) > LONG_CHARS


def is_long(query: CubeQuery) -> bool:
    """Return whether a query takes long to plan."""
    return query.filter_values > LONG_VALUES or has_long_definitions(query.define)


async def run_off_loop[T](work: Callable[[], T], *, if_long: bool) -> T:
    """Return the result of some work, which runs in the thread if it is long."""
    return await asyncio.get_running_loop().run_in_executor(_THREAD, work) if if_long else work()


async def read_ahead(plan: Callable[[], object], *, if_long: bool) -> None:
    """Plan a long query in the thread, so that the event loop finds the results in their caches."""
    if if_long:
        with suppress(UserError, ServiceUnavailableError):  # the caller gets it again when it plans
            await run_off_loop(plan, if_long=True)
