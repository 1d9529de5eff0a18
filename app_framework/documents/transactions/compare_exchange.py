"""Compare-exchange values and cluster transactions as data: pure functions that decide what a transaction changes.

The consensus store has one entry per database with its last transactions, the log. Writing it by compare-and-set is
the moment in which a transaction counts. The values are in other entries, the buckets, and are brought up to date
before the next transaction. So a reader adds the last transaction to what it finds in a bucket.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from app_framework._internal.text.json_text import parse, write
from app_framework.cluster.store.interface import VALUE_BYTES_MAX
from app_framework.documents.errors import CompareExchangeError, InvalidDocumentError
from app_framework.documents.model.change_vector import ChangeVector
from app_framework.errors import ServiceUnavailableError, UserError

TRANSACTIONS = "documents.transactions"
VALUES = "documents.values"
"""The prefixes of the keys of logs and buckets. The id of the database follows."""
SHELVES = 64
"""The number of entries that share the values of a database."""
SPARE_BYTES = 512
"""The space in a bucket beside its values."""
KEY_BYTES_MAX = 512
TRANSACTION_SIZE_MAX = 256 << 10
"""The largest transaction, as JSON. It is stored whole in the consensus store."""
OPERATIONS_RETAINED = 128


class TransactionTooLargeError(UserError):
    """Raised when the consensus store has no space for a transaction."""

    code = "TOO_LARGE"


class BucketsFullError(Exception):
    """Raised when none of some buckets has space for a value.

    Attributes:
        size: the size of the value with its key.
    """

    def __init__(self, size: int) -> None:
        self.size = size
        super().__init__(size)


class TransactionsWaitError(ServiceUnavailableError):
    """Raised when the nodes of a database lack so many transactions that there is no space for another one."""

    code = "OVERLOADED"


class TransactionPendingError(ServiceUnavailableError):
    """Raised when a transaction counts, but this node cannot show its documents yet."""

    code = "TIMEOUT"


@dataclass(frozen=True, slots=True)
class CompareExchange:
    """One compare-exchange value in a transaction: its expected index, and its new content.

    Args:
        key: the key.
        index: the number of the transaction that must have written it last; 0 if it must not exist.
        value: the new value, if `is_written`.
        is_written: whether the value changes. Otherwise it is only compared.
        is_deleted: whether it is deleted.
    """

    key: str
    index: int
    value: Any = None
    is_written: bool = True
    is_deleted: bool = False


@dataclass(frozen=True, slots=True)
class WrittenDocument:
    """A document in a transaction."""

    id: str
    vector: str  # its change vector. It is decided with the transaction, so it is the same on every node.
    collection: str
    body: str | None  # its JSON object; None if it is deleted
    metadata: str = ""  # the user's own metadata


@dataclass(frozen=True, slots=True)
class CountedTransaction:
    """One transaction that counts."""

    number: int  # its number in the database, which is the index of the values that it writes
    log: str  # the log id of its documents in change vectors; empty without any
    former: int  # the number of the transaction before it in the same log; 0 for the first
    time_ms: int  # its time, in milliseconds since 1970
    values: Mapping[str, Any] = field(default_factory=dict)  # the new values by key
    deleted: tuple[str, ...] = ()  # the deleted keys
    documents: tuple[WrittenDocument, ...] = ()  # the written documents
    # By key, the bucket that gets its value and the one that had it, unless both are the bucket of the key.
    places: Mapping[str, Sequence[int]] = field(default_factory=dict)

    @property
    def touched(self) -> set[int]:
        """The buckets that it changes."""
        return {bucket_of(key) for key in (*self.values, *self.deleted)}.union(*self.places.values())

    def as_json(self) -> dict[str, Any]:
        """Return the transaction for JSON."""
        return asdict(self)


@dataclass(frozen=True, slots=True)
class TransactionLog:
    """The last transactions of a database."""

    transactions: tuple[CountedTransaction, ...] = ()  # the last one, and those before it that a member may lack
    # The ids of the last operations and their numbers. One that is sent twice is applied once.
    operations: Mapping[str, int] = field(default_factory=dict)
    chain: tuple[str, int] = ("", 0)  # the log id and the number of the last transaction with documents
    revision: int = 0  # the revision of the entry; 0 if it does not exist
    floor: int = 0  # after a restore: a number above all that the lost database may have given
    hold: str = ""  # the id of the backup for which transactions with documents wait, see `holds`

    @property
    def last(self) -> CountedTransaction | None:
        """The last transaction."""
        return self.transactions[-1] if self.transactions else None

    @property
    def number(self) -> int:
        """The number of the last transaction."""
        return self.last.number if self.last else 0

    def after(
        self, transaction: CountedTransaction, operation: str, retained: Iterable[CountedTransaction]
    ) -> TransactionLog:
        """Return the log with one more transaction.

        Args:
            transaction: the new one.
            operation: its operation id.
            retained: the earlier ones that a member may lack.
        """
        operations = {**self.operations, operation: transaction.number}
        last = dict(list(operations.items())[-OPERATIONS_RETAINED:])
        chain = (transaction.log, transaction.number) if transaction.documents else self.chain
        hold = "" if transaction.documents else self.hold
        return TransactionLog((*retained, transaction), last, chain, self.revision, hold=hold)

    @property
    def required(self) -> dict[str, int]:
        """The last transaction of each log that a replica must have before it can write the documents from here."""
        return dict([self.chain]) | {
            transaction.log: transaction.former for transaction in reversed(self.transactions) if transaction.documents
        }

    def renamed(self, former: str, log: str, *, after: int) -> TransactionLog:
        """Return the same transactions with a new log for those of a former one, whose beginning is lost.

        Args:
            former: the log id of which transactions are lost.
            log: the new one.
            after: the last transaction of the former log that a replica has.
        """
        transactions = []
        last = 0
        for transaction in self.transactions:
            vectors = [ChangeVector.parse(document.vector) for document in transaction.documents]
            documents = tuple(
                replace(document, vector=str(vector.renamed(former, log, after=after)))
                for document, vector in zip(transaction.documents, vectors, strict=True)
            )
            if transaction.log == former:
                transactions.append(replace(transaction, documents=documents, log=log, former=last))
                last = transaction.number
            else:
                transactions.append(replace(transaction, documents=documents))
        chain = (log, last) if self.chain[0] == former else self.chain
        return replace(self, transactions=tuple(transactions), chain=chain)

    def as_bytes(self) -> bytes:
        """Return the value for the consensus store."""
        transactions = [transaction.as_json() for transaction in self.transactions]
        stored: dict[str, object] = {"transactions": transactions, "operations": self.operations, "chain": self.chain}
        if self.floor:
            stored["floor"] = self.floor
        if self.hold:
            stored["hold"] = self.hold
        return _json(stored)

    @classmethod
    def from_bytes(cls, value: bytes, revision: int) -> TransactionLog:
        """Return the log of a value in the consensus store."""
        stored = parse(value)
        transactions = tuple(
            CountedTransaction(
                **{
                    **fields,
                    "deleted": tuple(fields["deleted"]),
                    "documents": tuple(WrittenDocument(**document) for document in fields["documents"]),
                }
            )
            for fields in stored["transactions"]
        )
        log, number = stored["chain"]
        floor = stored.get("floor", 0)
        return cls(transactions, stored["operations"], (log, number), revision, floor, stored.get("hold", ""))


@dataclass(frozen=True, slots=True)
class ValueBucket:
    """A part of the compare-exchange values of a database."""

    applied: int = 0  # the number of the last transaction that has changed it
    # The number of the last transaction and the value, by key.
    values: Mapping[str, tuple[int, Any]] = field(default_factory=dict)
    revision: int = 0  # the revision of the entry; 0 if it does not exist
    also: tuple[int, ...] = ()  # other buckets with keys that belong here. They had no space here

    def after(self, transaction: CountedTransaction | None, number: int) -> ValueBucket:
        """Return the bucket with the changes of a transaction, unless it has them.

        Args:
            transaction: the transaction.
            number: the number of this bucket.
        """
        if transaction is None or transaction.number <= self.applied or number not in transaction.touched:
            return self
        values = dict(self.values)
        also = {*self.also}
        for key in (*transaction.values, *transaction.deleted):
            place = transaction.places.get(key, [bucket_of(key)])[0]
            if place != number or key in transaction.deleted:
                values.pop(key, None)
            else:
                values[key] = (transaction.number, transaction.values[key])
            if bucket_of(key) == number != place:
                also.add(place)
        return replace(self, applied=transaction.number, values=values, also=tuple(sorted(also)))

    def as_bytes(self) -> bytes:
        """Return the value for the consensus store."""
        if not self.also:
            return _json({"applied": self.applied, "values": self.values})
        return _json({"applied": self.applied, "own": self.values, "also": self.also})

    @classmethod
    def from_bytes(cls, value: bytes, revision: int) -> ValueBucket:
        """Return the bucket of a value in the consensus store."""
        stored = parse(value)
        found = stored["own"] if "also" in stored else stored["values"]
        values = {key: (index, value) for key, (index, value) in found.items()}
        return cls(stored["applied"], values, revision, tuple(stored.get("also", ())))


def bucket_of(key: str) -> int:
    """Return the number of the bucket of a key."""
    return zlib.crc32(key.encode()) % SHELVES


def place_of(key: str, buckets: Mapping[int, ValueBucket]) -> int:
    """Return the number of the bucket that has a key, or of its own bucket if none has it."""
    own = bucket_of(key)
    return next((number for number in buckets[own].also if key in buckets[number].values), own)


def placed(transaction: CountedTransaction, buckets: Mapping[int, ValueBucket]) -> CountedTransaction:
    """Return a transaction with each value in a bucket that has space, which is its own one if possible.

    Raises:
        BucketsFullError: none of these buckets has space for a value.
    """
    measured = buckets.items() if transaction.values else ()
    left = {number: VALUE_BYTES_MAX - len(bucket.as_bytes()) - SPARE_BYTES for number, bucket in measured}
    places: dict[str, Sequence[int]] = {}
    for key in (*transaction.deleted, *transaction.values):
        own = bucket_of(key)
        former = place_of(key, buckets)
        place = own
        if key in transaction.values:
            size = _size(key, transaction.number, transaction.values[key])
            if key in buckets[former].values:
                left[former] += _size(key, *buckets[former].values[key])
            # Its own bucket has to remember where it is.
            others = sorted(buckets) if left[own] >= 0 else ()
            found = next((number for number in (former, own, *others) if size <= left[number]), None)
            if found is None:
                raise BucketsFullError(size)
            place = found
            left[place] -= size
        if (place, former) != (own, own):
            places[key] = [place, former]
    return replace(transaction, places=places)


def _size(key: str, index: int, value: object) -> int:
    return len(_json({key: [index, value]}))


def check_exchanges(exchanges: Sequence[CompareExchange], buckets: Mapping[int, ValueBucket]) -> None:
    """Compare the values of a transaction with the present ones.

    Raises:
        CompareExchangeError: a value has changed.
    """
    for exchange in exchanges:
        index, value = buckets[place_of(exchange.key, buckets)].values.get(exchange.key, (0, None))
        if index != exchange.index:
            raise CompareExchangeError(exchange.key, exchange.index, index, value)


def check_sizes(log: TransactionLog, transaction: CountedTransaction) -> None:
    """Check that the consensus store has space for a transaction.

    Raises:
        TransactionTooLargeError: the transaction is too large.
        TransactionsWaitError: members lack too many earlier transactions.
    """
    if (size := len(_json(transaction.as_json()))) > TRANSACTION_SIZE_MAX:
        raise TransactionTooLargeError(
            f"the transaction has {size:,} bytes; at most {TRANSACTION_SIZE_MAX:,} are stored. Write large documents "
            "without a cluster transaction"
        )
    if len(log.as_bytes()) > VALUE_BYTES_MAX:
        raise TransactionsWaitError(
            "a node of the database has not confirmed the last cluster transactions yet, and there is no space for "
            "more; try again"
        )


def check_exchange_key(key: str) -> str:
    """Return a valid key unchanged.

    Raises:
        InvalidDocumentError: the key is empty, too long, or has control characters.
    """
    if not key or len(key.encode(errors="replace")) > KEY_BYTES_MAX or not key.isprintable():
        raise InvalidDocumentError(
            f"{key[:80]!r} is not a key for a compare-exchange value: it has 1 to {KEY_BYTES_MAX} printable bytes"
        )
    return key


def _json(value: object) -> bytes:
    return write(value).encode()
