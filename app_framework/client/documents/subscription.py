"""Subscriptions: a worker receives the documents of a query in batches, each new version once.

for orders in store.subscription("billing", Order):
    for order in orders:
        send_invoice(order)

A batch is acknowledged when the loop asks for the next one. A worker that fails or ends before that gets its documents
again, or another worker does.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
import socket
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from app_framework._internal.text.json_text import write
from app_framework.client.background_loop import Run, iterate
from app_framework.client.continued_stream import continued
from app_framework.client.documents.access import METADATA, DatabaseAccess
from app_framework.client.documents.errors import SessionError
from app_framework.client.documents.models import object_of
from app_framework.client.errors import UnavailableProblemError
from app_framework.errors import ServiceUnavailableError, UserError

_logger = logging.getLogger(__name__)

WAIT_S = 10.0
"""The time that one request waits for documents."""
CONCURRENCY = "CONCURRENCY"
EXISTS = "ALREADY_EXISTS"
UNKNOWN = "NOT_FOUND"


class Subscription[T]:
    """The batches of one worker: ``for`` in ordinary functions, ``async for`` in coroutines.

    A lost connection is opened again, at another node if necessary. While the cluster cannot decide, the loop waits.

    Args:
        access: returns the database for the running event loop.
        run: runs a coroutine of an ordinary function.
        name: the name of the subscription.
        query: the documents, if the subscription is created when it does not exist; None if it exists.
        kind: the class of the documents; None for dictionaries.
        size: the largest number of documents in a batch.
        idle_s: the time without a document after which the loop ends; None for never.
        options: further fields of the new subscription.
    """

    def __init__(
        self,
        access: Callable[[], DatabaseAccess],
        run: Run,
        name: str,
        query: Mapping[str, Any] | None,
        kind: type[T] | None,
        *,
        size: int,
        idle_s: float | None,
        options: Mapping[str, Any],
    ) -> None:
        self.name = name
        self.worker = f"{socket.gethostname()[:60]}-{secrets.token_hex(8)}"
        """The name under which this loop appears in the list of subscriptions."""
        self._access = access
        self._run = run
        self._query = query
        self._kind = kind
        self._size = size
        self._idle_s = idle_s
        self._options = options
        self._is_begun = False

    def __iter__(self) -> Iterator[list[T]]:
        return iterate(self._run, self._batches)

    def __aiter__(self) -> AsyncGenerator[list[T]]:
        return self._batches()

    async def _batches(self) -> AsyncGenerator[list[T]]:
        access = self._access()
        loop = asyncio.get_running_loop()
        acknowledge = ""
        waits_since_s = loop.time()

        async def responses() -> AsyncGenerator[Mapping[str, Any]]:
            """Yield the responses to requests for batches, until there is no document for `idle_s`."""
            nonlocal acknowledge
            if self._query is not None and not self._is_begun:
                await self._create(access, self._query)
            while True:
                left_s = WAIT_S if self._idle_s is None else max(0.0, waits_since_s + self._idle_s - loop.time())
                wait = f"{min(WAIT_S, left_s):.3f}s"
                request = {"worker": self.worker, "size": self._size, "wait": wait, "acknowledge": acknowledge}
                try:
                    response = await access.subscription(self.name, "batch", request)
                except UserError as error:
                    if getattr(error, "code", "") != CONCURRENCY or not acknowledge:
                        raise
                    _logger.warning("%s; its documents are delivered again", error)
                    acknowledge = ""
                    continue
                self._is_begun = True
                acknowledge = ""
                yield response
                if not response["documents"] and left_s == 0:
                    return

        # That the cluster cannot decide now is a response, too.
        retried_error = ServiceUnavailableError if self._is_begun else UnavailableProblemError
        batches = continued(f"subscription {self.name!r}", responses, retried_error)
        try:
            async for response in batches:
                if not response["documents"]:
                    continue
                keeping = asyncio.create_task(self._keep(access, float(response["silence"])))
                try:
                    yield [self._object(document) for document in response["documents"]]
                finally:
                    keeping.cancel()
                acknowledge = str(response["batch"])
                waits_since_s = loop.time()
        finally:
            await batches.aclose()
            with suppress(UserError, ServiceUnavailableError):
                await access.subscription(self.name, "worker", {"worker": self.worker, "leave": True})

    async def _create(self, access: DatabaseAccess, query: Mapping[str, Any]) -> None:
        """Create the subscription, unless it exists with the same query."""
        try:
            found = await access.subscription(self.name, "", None)
        except UserError as error:
            if getattr(error, "code", "") != UNKNOWN:
                raise
            try:
                await access.subscription("", "", {"name": self.name, **query, **self._options})
            except UserError as other:
                if getattr(other, "code", "") != EXISTS:
                    raise
                found = await access.subscription(self.name, "", None)
            else:
                return
        present = {key: found[key] for key in ("collection", "where", "any") if key in found}
        if write(present, sort_fields=True) != write(query, sort_fields=True):
            raise SessionError(
                f"subscription {self.name!r} exists with another query: {write(present)}; give this one another name, "
                "or delete the other one"
            )

    async def _keep(self, access: DatabaseAccess, silence_s: float) -> None:
        """Say that this worker lives, while a batch is processed."""
        while True:
            await asyncio.sleep(silence_s / 3)
            with suppress(UserError, ServiceUnavailableError):  # the next request for a batch reports it
                await access.subscription(self.name, "worker", {"worker": self.worker})

    def _object(self, document: Mapping[str, Any]) -> Any:
        if self._kind is None:
            return dict(document)
        fields = dict(document)
        metadata = fields.pop(METADATA)
        return object_of(fields, self._kind, str(metadata["@id"]))

    def __repr__(self) -> str:
        return f"<Subscription {self.name!r} of {self.worker}>"
