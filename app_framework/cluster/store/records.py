"""Records in the consensus store: entries that several nodes change by compare-and-set.

>>> async def count() -> None:
...     store = LocalConsensusStore(None)
...     await change_record(store, "visits", lambda entry: b"%d" % (int(entry.value) + 1 if entry else 1))
...     print(await change_record(store, "visits", lambda entry: b"%d" % (int(entry.value) + 1 if entry else 1)))
>>> import asyncio
>>> from app_framework.cluster.store.sqlite import LocalConsensusStore
>>> asyncio.run(count())
Entry(key='visits', value=b'2', revision=2)
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import suppress

from app_framework.cluster.errors import ConflictError, UnknownOutcomeError, UnstableError
from app_framework.cluster.store.interface import Change, ConsensusStore, Entry
from app_framework.errors import ServiceUnavailableError

ATTEMPTS_MAX = 50
RETRY_S = 1.0
RECEIVE_S = 3.0
"""The time that a listing waits for records which the node has read and is still opening."""
RECEIVE_POLL_S = 0.02

KnownEntries = Callable[[str], Awaitable[Sequence[Entry]]]
"""Returns the entries below a prefix as a node last knew them, and refuses while it does not know its cluster."""


async def write_record(
    store: ConsensusStore, key: str, value: bytes | None, revision: int = 0, *, op_id: str = ""
) -> int:
    """Write a record over the revision that was read, and return its new revision.

    Args:
        store: the consensus store.
        key: the key of the record.
        value: its new content, None to delete it.
        revision: the revision that was read, 0 if there was no record.
        op_id: the id with which the call may be retried after `UnknownOutcomeError`; by default a new one.

    Raises:
        ConflictError: another node has changed the record.
    """
    op_id = op_id or secrets.token_hex(8)
    if value is None:
        return await store.delete(key, revision, op_id=op_id)
    if revision:
        return await store.update(key, value, revision, op_id=op_id)
    return await store.create(key, value, op_id=op_id)


async def change_record(
    store: ConsensusStore, key: str, edit: Callable[[Entry | None], bytes | None], *, is_linearizable: bool = False
) -> Entry | None:
    """Replace a record by the result of a function, also when several nodes do so at once.

    Args:
        store: the consensus store.
        key: the key of the record.
        edit: returns the new content from the present entry, which is None without a record. The same content changes
            nothing, and None deletes the record. The function may be called several times.
        is_linearizable: whether the result is also that of the whole cluster if nothing changes. That needs a majority.

    Returns:
        The entry after the change; None if there is none.

    Raises:
        ConflictError: other nodes change the record all the time.
        ServiceUnavailableError: the record could not be written.
    """
    for attempt in range(ATTEMPTS_MAX):
        entry = (await store.read([key]))[0] if is_linearizable else await store.get(key)
        value = edit(entry)
        if value == (entry.value if entry is not None else None):
            return entry
        revision = entry.revision if entry else 0
        op_id = secrets.token_hex(8)
        try:
            try:
                written = await write_record(store, key, value, revision, op_id=op_id)
            except UnknownOutcomeError:
                written = await write_record(store, key, value, revision, op_id=op_id)
        except ConflictError:
            if attempt == ATTEMPTS_MAX - 1:
                raise
        else:
            return Entry(key, value, written) if value is not None else None
    raise AssertionError("the last attempt returns or raises")


async def wait_for_records(known: KnownEntries, prefix: str, is_received: Callable[[Entry], bool]) -> None:
    """Wait until the follower of some records has all that its node knows, so that it can list them.

    Raises:
        ServiceUnavailableError: the node does not know its cluster yet, or the follower is behind.
    """
    loop = asyncio.get_running_loop()
    end_s = loop.time() + RECEIVE_S
    while missing := [entry.key.removeprefix(f"{prefix}.") for entry in await known(prefix) if not is_received(entry)]:
        if loop.time() > end_s:
            raise UnstableError(f"this node has not opened {missing[0]!r} yet, so its list would be incomplete")
        await asyncio.sleep(RECEIVE_POLL_S)


async def follow_records(store: ConsensusStore, prefix: str) -> AsyncGenerator[Change]:
    """Yield the newest write of every record below a prefix, then every write as it happens.

    After an interruption it begins again.
    """
    while True:
        with suppress(ServiceUnavailableError):
            async for change in store.watch(prefix):
                yield change
        await asyncio.sleep(RETRY_S)
