"""The document store of a node, which components receive as `DocumentStore`."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Coroutine
from typing import Any

from app_framework._internal.concurrency.deadline import share_timeout
from app_framework.client.background_loop import run_in
from app_framework.client.documents.errors import SessionError
from app_framework.client.documents.store import DocumentStore
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.node_access import NodeAccess
from app_framework.messaging.messenger import Messenger

PHASE = 910
"""The phase in which the store of a node begins to work."""


class NodeDocumentStore(DocumentStore):
    """Reads and writes the databases of the cluster from inside a node. The first member that responds serves it.

    Args:
        databases: the databases of this node.
        messenger: communicates with other nodes; None on a node that is alone.
        declared: the databases that the node creates at its start. If there is only one, it is the default database.
    """

    def __init__(
        self, databases: DocumentDatabases, messenger: Messenger | None = None, declared: Collection[str] = ()
    ) -> None:
        self._databases = databases
        self._declared = frozenset(declared)
        self._messenger = messenger
        self._loop: asyncio.AbstractEventLoop | None = None
        self._prepare(self._connect_here, self._run_here, next(iter(declared)) if len(declared) == 1 else "", None)

    def open(self) -> None:
        """Use the running event loop from now on, also for threads."""
        self._loop = asyncio.get_running_loop()

    def _connect_here(self, name: str) -> NodeAccess:
        if self._loop is None:
            raise _make_not_started_error()
        if asyncio.get_running_loop() is not self._loop:
            raise SessionError("this event loop is not that of the node; use `with store.session()` in a thread")
        return NodeAccess(self._databases, name, self._messenger, self._declared)

    def _run_here(self, work: Coroutine[Any, Any, Any]) -> Any:
        if self._loop is None:
            work.close()
            raise _make_not_started_error()
        with share_timeout():
            return run_in(self._loop, work)


def _make_not_started_error() -> SessionError:
    return SessionError(
        f"the document databases of this node are not open yet; give the component that uses them a phase above {PHASE}"
    )
