"""Comparison of a replica with the other ones: waits for the changes that they have, or finds that nobody has them."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from app_framework._internal.concurrency.background import wait_briefly
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import DatabaseUnavailableError
from app_framework.documents.model.change_vector import ChangeVector

REPORT_S = 10.0
"""The time in which a replica has to report its changes, although its node is active."""
CATCH_UP_S = 60.0
"""The time in which these changes have to arrive."""
SERVING_S = 10.0
"""The time for which a request waits for changes that its replica is known to lack. A lost pull is repeated by then."""
LOOK_S = 0.25
"""The longest time between two looks at a condition of which no commit notifies."""


async def catch_up(databases: DocumentDatabases, database: DocumentDatabase, *, skipped: Collection[str]) -> list[str]:
    """Wait until a replica has every change that the other ones have now.

    Args:
        databases: the databases of this node.
        database: the replica.
        skipped: the nodes for which it does not wait.

    Returns:
        The nodes whose changes it may still lack, without the skipped ones.
    """
    nodes = [node for node in _list_other_replicas(database) if node not in skipped]
    reached = await asyncio.gather(*(_catch_up_with(databases, database, node) for node in nodes))
    return [node for node, is_reached in zip(nodes, reached, strict=True) if not is_reached]


async def _catch_up_with(databases: DocumentDatabases, database: DocumentDatabase, node: str) -> bool:
    loop = asyncio.get_running_loop()
    deadline_s = loop.time() + REPORT_S
    while (theirs := await databases.known_on(node, database.record)) is None:
        if node not in databases.other_nodes() or loop.time() > deadline_s:
            return False
        await asyncio.sleep(LOOK_S)
    return await _wait_for_changes(databases, database, node, theirs, CATCH_UP_S)


async def catch_up_before_serving(databases: DocumentDatabases, database: DocumentDatabase) -> None:
    """Fetch the changes of the responding members, if nodes have left or returned since the last time.

    Other members may have acknowledged writes meanwhile. Without them, this replica would return old documents, and
    accept conditions that no longer hold. A member that does not report at once is left out, as in a partition.
    They also acknowledge the writes that the disk of this replica refuses.

    Raises:
        DatabaseUnavailableError: this replica is no member, or its disk does not accept changes that a member has.
    """
    if (own := database.record.member(database.node)) is not None and own.state != "member":
        reason = f"its copy here may lack changes ({own.reason}). To read it anyway, add `consistency=stale`"
        raise DatabaseUnavailableError(database.name, reason, tuple(databases.working_nodes(database.name)[0]))
    view = databases.view_number
    if database.compared_view == view:
        return

    async def is_ahead(node: str) -> bool:
        theirs = await databases.known_on(node, database.record)
        return theirs is not None and not await _wait_for_changes(databases, database, node, theirs, SERVING_S)

    members, inactive = databases.working_nodes(database.name)
    others = tuple(node for node in members if node != database.node and node not in inactive)
    are_ahead = await asyncio.gather(*map(is_ahead, others))
    if not database.storage_error:
        database.compared_view = max(database.compared_view, view)
    elif any(are_ahead):
        reason = f"its copy lacks changes that its disk does not accept: {database.storage_error}. Free up disk space"
        raise DatabaseUnavailableError(database.name, reason, others)


async def _wait_for_changes(
    databases: DocumentDatabases, database: DocumentDatabase, node: str, theirs: ChangeVector, timeout_s: float
) -> bool:
    loop = asyncio.get_running_loop()
    _pull_now(databases, database, node)
    deadline_s = loop.time() + timeout_s
    with watch_commits(database) as committed:
        while not database.file.known.covers(theirs):
            is_stuck = database.file.is_closed or database.storage_error or node not in databases.other_nodes()
            if is_stuck or loop.time() > deadline_s:
                return False
            await wait_briefly(committed, LOOK_S)
            committed.clear()
    return True


async def are_lost(databases: DocumentDatabases, database: DocumentDatabase, missing: ChangeVector) -> bool:
    """Return whether no node is going to send changes that a replica lacks.

    A node that does not respond counts until the supervisor has taken its replica out of service.

    Raises:
        DatabaseUnavailableError: only a node that does not respond may have them.
    """
    members, _ = databases.working_nodes(database.name)
    active = databases.other_nodes()
    replicas = [node for node in _list_other_replicas(database) if node in members or node in active]
    removed = [node for node in active if node not in replicas]  # one of them may still be handing its changes over
    silent: list[str] = []
    for nodes in (replicas, removed):
        reports = await asyncio.gather(*(databases.known_on(node, database.record) for node in nodes))
        for node, theirs in zip(nodes, reports, strict=True):
            if theirs is None and node in replicas:
                silent.append(node)
            elif theirs is not None and not database.file.known.covers(theirs.common(missing)):
                _pull_now(databases, database, node)
                return False
    if database.file.known.covers(missing):  # they have arrived meanwhile
        return False
    if silent:
        raise DatabaseUnavailableError(
            database.name,
            f"the last cluster transaction builds on changes that only its copy on {' or '.join(silent)} may have, "
            "which does not respond; try again",
        )
    return True


@contextmanager
def watch_commits(database: DocumentDatabase) -> Iterator[asyncio.Event]:
    """Return an event that is set whenever documents of a replica have changed."""
    committed = asyncio.Event()
    stop_listening = database.listen(committed.set)
    try:
        yield committed
    finally:
        stop_listening()


def _list_other_replicas(database: DocumentDatabase) -> list[str]:
    return [member.node for member in database.record.members if member.exists and member.node != database.node]


def _pull_now(databases: DocumentDatabases, database: DocumentDatabase, node: str) -> None:
    """Pull from a node, which announces only changes of its documents, and not all that it has come to know."""
    if (link := databases.local.links.get(database.name, {}).get(node)) is not None:
        link.pull_now()
