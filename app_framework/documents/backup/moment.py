"""Finds a moment at which the file of a replica and the consensus store agree, so that a backup can copy both.

The values in the consensus store have no history, so the file has to be brought to their state, and no further. The
replica accepts no changes of other nodes while the store is read. It then writes the transactions that it lacks.

If cluster transactions keep building on changes that have not arrived, they are delayed by up to 10 s each. A replica
that has not caught up after two minutes fails the backup.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass

from app_framework.cluster.store.majority import STORE_TIMEOUT_S, check_majority
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import DatabaseUnavailableError
from app_framework.documents.replication.catch_up import catch_up
from app_framework.documents.storage.database_file import DatabaseFile
from app_framework.documents.transactions.compare_exchange import TRANSACTIONS, VALUES, TransactionLog, ValueBucket
from app_framework.documents.transactions.holds import hold_transactions
from app_framework.documents.transactions.replay import find_missing, list_unwritten, replay, replay_restored
from app_framework.errors import ServiceUnavailableError
from app_framework.storage.errors import DatabaseWriteError

AGREEMENT_S = 120.0
"""The time in which the replica has to catch up with the cluster transactions."""
LISTING_S = 3 * STORE_TIMEOUT_S
"""The time in which a consensus store that has a majority has to list the entries."""
_LOG = f"{TRANSACTIONS}/"


@dataclass(frozen=True, slots=True)
class Moment:
    """The state of a database at one moment."""

    snapshot: sqlite3.Connection  # reads the file
    closing: ExitStack  # ends the snapshot
    entries: Mapping[str, bytes]  # see `DocumentDatabases.entries`
    is_stale: bool  # whether the entries are those that this node last knew, because the store does not respond
    is_behind: bool  # whether the file lacks documents of cluster transactions


async def find_moment(databases: DocumentDatabases, database: DocumentDatabase) -> tuple[Moment, list[str]]:
    """Return a state with every write that is acknowledged now, and the nodes whose last writes it may lack.

    Raises:
        DatabaseUnavailableError: the replica is closed, or cluster transactions stay ahead of it.
    """
    loop = asyncio.get_running_loop()
    is_stale, unreached = await asyncio.gather(_lacks_majority(databases), catch_up(databases, database, skipped=()))
    deadline_s = loop.time() + AGREEMENT_S
    moment = await _freeze(databases, database, is_stale=is_stale)
    while moment.is_behind and not moment.is_stale:
        # A transaction builds on changes that are on their way. By the time they arrive, the next one would, too.
        moment.closing.close()
        if loop.time() > deadline_s:
            raise DatabaseUnavailableError(
                database.name, f"its copy here has not caught up with the cluster transactions in {AGREEMENT_S:g} s"
            )
        chain = _read_log(moment.entries).chain
        async with hold_transactions(databases.store, database.record.id):
            unreached += await catch_up(databases, database, skipped=unreached)
            moment = await _freeze(databases, database, is_stale=False)
        if _read_log(moment.entries).chain == chain:  # no node that responds has what is still missing
            break
    return moment, unreached


async def _lacks_majority(databases: DocumentDatabases) -> bool:
    try:
        if databases.registry.is_in_cluster:
            await check_majority(databases.store)
    except ServiceUnavailableError:
        return True
    return False


async def _freeze(databases: DocumentDatabases, database: DocumentDatabase, *, is_stale: bool) -> Moment:
    """Read the consensus store, bring the file as close to it as possible, and begin a snapshot."""
    file = database.file
    async with database.pause_incoming():
        entries = None
        if not is_stale:
            with suppress(ServiceUnavailableError, TimeoutError):
                async with asyncio.timeout(LISTING_S):
                    entries = await databases.entries(database.name)
        is_stale = entries is None
        if entries is None:
            entries = await databases.entries(database.name, is_stale=True)
        if databases[database.name] is not database:
            raise DatabaseUnavailableError(database.name, "its copy here has just been replaced; try again")
        log = _read_log(entries)
        with suppress(DatabaseWriteError):  # the disk is full, and the restore writes these documents
            await replay(log, file, lambda page: database.in_transaction(lambda: file.apply(page)))
        with ExitStack() as stack:
            snapshot = stack.enter_context(file.snapshot())
            known = file.known_in(snapshot)  # the snapshot begins with the first read
            chain, number = log.chain
            return Moment(snapshot, stack.pop_all(), entries, is_stale, is_behind=known[chain] < number)


def describe_tear(file: DatabaseFile, entries: Mapping[str, bytes]) -> str:
    """Return how a restored file contradicts the entries of its backup; empty if that cannot be seen."""
    log = _read_log(entries)
    known = file.known
    buckets = [ValueBucket.from_bytes(value, 0) for key, value in entries.items() if key.startswith(f"{VALUES}/")]
    lacks_transactions = any(known[chain] < number for chain, number in log.required.items())
    if lacks_transactions or any(bucket.applied > log.number for bucket in buckets):
        return "it has the compare-exchange values of cluster transactions, but not their documents"
    chain, number = log.chain
    if known[chain] > number:
        return "it has the documents of cluster transactions, but not their compare-exchange values"
    for transaction in list_unwritten(log, known):
        if find_missing(transaction, file):
            return "it lacks changes on which its last cluster transactions build"
    return ""


def complete_transactions(file: DatabaseFile, entries: Mapping[str, bytes]) -> Mapping[str, bytes]:
    """Write the documents that a restored file lacks of its cluster transactions, and return the entries for it."""
    if _LOG not in entries:
        return entries
    return {**entries, _LOG: replay_restored(_read_log(entries), file).as_bytes()}


def _read_log(entries: Mapping[str, bytes]) -> TransactionLog:
    return TransactionLog.from_bytes(entries[_LOG], 0) if _LOG in entries else TransactionLog()
