"""Makers of sessions that their users commit and close themselves, as in any program with SQLAlchemy."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, override

from sqlalchemy import Engine
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, async_sessionmaker
from sqlalchemy.orm import Session, sessionmaker

from app_framework.sql.session_classes import AsyncModelSession, ModelSession


class AsyncSessionMaker(async_sessionmaker[AsyncSession]):
    """Makes sessions for functions with `async`.

    Args:
        engine: the engine.
        in_test: returns the options that bind a session to the transaction of a test, while there is one.
    """

    def __init__(self, engine: AsyncEngine, in_test: Callable[[], dict[str, Any]]) -> None:
        super().__init__(engine, class_=AsyncModelSession, expire_on_commit=False)
        self._in_test = in_test

    @override
    def __call__(self, **local_kw: Any) -> AsyncSession:
        return super().__call__(**self._in_test() | local_kw)


class SessionMaker(sessionmaker[Session]):
    """The same for functions without `async`."""

    def __init__(self, engine: Engine, in_test: Callable[[], dict[str, Any]]) -> None:
        super().__init__(engine, class_=ModelSession, expire_on_commit=False)
        self._in_test = in_test

    @override
    def __call__(self, **local_kw: Any) -> Session:
        return super().__call__(**self._in_test() | local_kw)
