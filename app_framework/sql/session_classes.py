"""The classes of all sessions: those of SQLModel if it is installed, and otherwise those of SQLAlchemy.

One session then serves the type hints of both libraries, so code that mixes them has one transaction.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

__all__ = ["AsyncModelSession", "ModelSession"]

AsyncModelSession = AsyncSession
ModelSession = Session

if not TYPE_CHECKING:
    try:
        import sqlmodel
        import sqlmodel.ext.asyncio.session
    except ImportError:
        pass
    else:

        class ModelSession(sqlmodel.Session):
            """SQLModel's session without its warnings, which would also reach code that is written for SQLAlchemy."""

            execute = Session.execute
            query = Session.query

        class AsyncModelSession(sqlmodel.ext.asyncio.session.AsyncSession):
            """The same for functions with `async`."""

            sync_session_class = ModelSession
            execute = AsyncSession.execute
