"""The switch with which tests reuse database engines. It is here, so that a test without a database imports none."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

REUSES_ENGINES: ContextVar[bool] = ContextVar("reuses engines")
"""Whether databases in memory take the engines of closed ones; see `app_framework.database.engine.engine_pool`."""


@contextmanager
def reusing_engines(*, enabled: bool = True) -> Iterator[None]:
    """Set the switch for a block and the tasks that it starts, unless a block around this one has set it."""
    with REUSES_ENGINES.set(REUSES_ENGINES.get(enabled)):
        yield
