"""The session that all components share: it behaves as the session of the current transaction."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from typing import Any

from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from app_framework.sql.errors import TransactionError
from app_framework.sql.session_classes import AsyncModelSession, ModelSession
from app_framework.sql.transactions import AnySession, Transaction, current_transaction

ENDS_WITH_TRANSACTION = ("aclose", "begin", "close", "commit", "invalidate", "reset", "rollback")
"""The methods that would end a transaction before its block or request does."""


class SharedSession:
    """An `AsyncSession` or a `Session` that components can keep as long as the application runs.

    Args:
        kind: the class.
        opened: opens the session of a transaction.
    """

    def __init__(self, kind: type[AnySession], opened: Callable[[Transaction], AnySession]) -> None:
        names = frozenset(dir(AsyncModelSession() if kind is AsyncSession else ModelSession()))
        self.__dict__.update(_kind=kind, _opened=opened, _names=names)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # also while this object is being copied, and has no attributes yet
            raise AttributeError(name)
        if name not in self._names:
            raise AttributeError(f"{self._kind.__name__!r} has no attribute {name!r}")
        session = self._session()
        if name in ENDS_WITH_TRANSACTION:
            raise TransactionError(
                f"the transaction ends with the request or the block, and not with `{name}`. Remove the call. Work "
                "that must be committed at once can have its own transaction: `async with transaction(new=True):`"
            )
        return getattr(session, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._session(), name, value)

    def __contains__(self, instance: object) -> bool:
        return instance in self._session()

    def __iter__(self) -> Iterator[object]:
        return iter(self._session())

    def __repr__(self) -> str:
        return f"<the {self._kind.__name__} of the current transaction>"

    def _session(self) -> AnySession:
        transaction = current_transaction()
        if transaction is None:
            raise TransactionError(
                "the session is used outside of a transaction. Mark the method with @transactional, or write "
                "`async with transaction():` around the statements"
            )
        has_loop = asyncio._get_running_loop() is not None
        if self._kind is AsyncSession and not has_loop:
            raise TransactionError("a method without `async` cannot use an AsyncSession. Take a Session")
        if self._kind is Session and has_loop:
            raise TransactionError("an `async` method cannot use a Session, which blocks. Take an AsyncSession")
        return transaction.session(self, self._opened)
