"""Writes the documents of cluster transactions from the consensus store into a replica, in an order that is safe.

A transaction reaches a replica through the consensus store, and may so overtake replication. If it replaced a document
of an ordinary transaction that has not arrived yet, readers would see a part of that one. So it waits for the changes
in the vectors of its documents.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Awaitable, Callable

from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.model.versions import Version
from app_framework.documents.storage.database_file import (
    ChangedDocument,
    DatabaseFile,
    Item,
    Page,
    Revision,
    new_log_id,
)
from app_framework.documents.transactions.compare_exchange import CountedTransaction, TransactionLog, WrittenDocument

TAG = "TX"
"""The tag of transactions in change vectors."""


async def replay(
    log: TransactionLog, file: DatabaseFile, apply: Callable[[Page], Awaitable[object]]
) -> CountedTransaction | None:
    """Write the documents of the transactions that a file lacks, and return the first one that has to wait.

    Args:
        log: the last transactions.
        file: the file of the replica.
        apply: writes a page into it.
    """
    for transaction in list_unwritten(log, file.known):
        if file.known[transaction.log] >= transaction.number:  # replication has brought it meanwhile
            continue
        if file.known[transaction.log] < transaction.former or find_missing(transaction, file):
            return transaction
        await apply(build_page(transaction, file))
    return None


def replay_restored(log: TransactionLog, file: DatabaseFile) -> TransactionLog:
    """Write all transactions that a restored file lacks. No other replica exists, so they wait for nothing.

    Returns:
        The log for the consensus store. It has a new log id if the backup lacks earlier transactions.
    """
    for former, number in log.required.items():
        if file.known[former] < number:
            log = log.renamed(former, new_log_id(TAG), after=file.known[former])
    for transaction in list_unwritten(log, file.known):
        page = build_page(transaction, file)
        with file.transaction():
            file.apply(page)
    return log


def list_unwritten(log: TransactionLog, known: ChangeVector) -> list[CountedTransaction]:
    """Return the transactions whose documents a replica lacks, given the changes that it knows."""
    return [
        transaction
        for transaction in log.transactions
        if transaction.documents and known[transaction.log] < transaction.number
    ]


def find_missing(transaction: CountedTransaction, file: DatabaseFile) -> ChangeVector:
    """Return the changes on which a transaction builds and which a file lacks, without those of its own log."""
    known = file.known.advance(transaction.log, transaction.number)
    missing = EMPTY
    for document in transaction.documents:
        vector = ChangeVector.parse(document.vector)
        if not known.covers(vector):
            # The present version may name changes that never arrive: lost ones, or those of another database.
            present = known.merge(file.vector_of(document.id))
            missing = missing.merge(vector.only(log for log, number in vector if number > present[log]))
    return missing


def read_unwritten_versions(
    log: TransactionLog, file: DatabaseFile, snapshot: sqlite3.Connection
) -> dict[str, Version]:
    """Return the newest version of each document that waiting transactions are going to write, by its id."""
    return {
        document.id: _build_version(transaction, document)
        for transaction in list_unwritten(log, file.known_in(snapshot))
        for document in transaction.documents
    }


def build_page(transaction: CountedTransaction, file: DatabaseFile) -> Page:
    """Return a transaction as a page of changes, as if another replica had sent it."""
    origin = EMPTY.advance(transaction.log, transaction.number)
    items: list[Item] = []
    for document in transaction.documents:
        version = _build_version(transaction, document)
        if file.retained_revisions(document.collection):
            items.append(Revision(document.id, version, origin, "written"))
        items.append(ChangedDocument(document.id, (version,)))
    return Page(transaction.log, transaction.number, origin, items)


def _build_version(transaction: CountedTransaction, document: WrittenDocument) -> Version:
    vector = ChangeVector.parse(document.vector)
    return Version(vector, document.body, transaction.time_ms, document.collection, document.metadata)
