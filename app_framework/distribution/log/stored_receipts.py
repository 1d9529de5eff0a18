"""The receipts in the store of the log. Their keys are `receipt/SOURCE/ITEM/DIGEST`, of which each part is a hash."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from hashlib import sha256
from typing import TYPE_CHECKING, Any

from app_framework.database.versions.receipt import Receipt

if TYPE_CHECKING:
    from app_framework.distribution.log.records import Head

RECEIPTS = "receipt/"
"""The beginning of all their keys."""


@dataclass(frozen=True, slots=True)
class StoredReceipt:
    """A receipt without its source, which only its key has."""

    number: int  # that of the last entry after its commit; negative for a commit from before the log
    generations: Mapping[str, str]  # those of the tables of its commit
    item: str
    digest: str
    size: int
    changed_ns: int
    is_of_master: bool | None  # False for a commit to a branch; None if that is unknown
    branch_id: str = ""  # that of its branch, if known; a branch gets a new one when it is approved

    @staticmethod
    def of(
        receipt: Receipt, number: int, head: Head, tables: Collection[str], *, is_of_master: bool | None
    ) -> StoredReceipt:
        """Return the receipt of a commit to some tables."""
        generations = {name: head.tables[name].generation for name in tables}
        return StoredReceipt(
            number, generations, receipt.item, receipt.digest, receipt.size, receipt.changed_ns, is_of_master
        )

    @staticmethod
    def read(value: Any) -> StoredReceipt:
        """Return the receipt that `write` has stored."""
        number, generations, item, digest, size, changed_ns, *more = value
        is_of_master = more[0] is False if more else None
        branch_id = more[0] if more and more[0] else ""
        return StoredReceipt(number, generations, item, digest, size, changed_ns, is_of_master, branch_id)

    def write(self) -> list[object]:
        """Return the stored value. Its last field is False for master, and 0 for a branch whose id is unknown."""
        more: list[object] = [] if self.is_of_master is None else [False if self.is_of_master else self.branch_id or 0]
        return [self.number, self.generations, self.item, self.digest, self.size, self.changed_ns, *more]

    def with_source(self, source: str) -> Receipt:
        """Return the receipt as users see it."""
        return Receipt(source, self.item, self.digest, self.size, self.changed_ns)

    def is_valid(self, head: Head) -> bool:
        """Return whether its tables still have the rows of its commit."""
        tables = head.tables
        return all(name in tables and tables[name].generation == own for name, own in self.generations.items())

    def may_be_of_branch(self, head: Head) -> bool:
        """Return whether a branch may still have the rows of its commit, which a repetition would write again."""
        if self.branch_id:
            return any(branch.id == self.branch_id for branch in head.branches.values())
        return not self.is_of_master and any(
            branch.master <= self.number and not self.generations.keys().isdisjoint(branch.tables)
            for branch in head.branches.values()
        )


def name_receipt(receipt: Receipt) -> str:
    """Return the key of a receipt."""
    return f"{name_source(receipt.source)}{hash_text(receipt.item)}/{hash_text(receipt.digest)}"


def name_source(source: str) -> str:
    """Return the beginning of the keys of a source."""
    return f"{RECEIPTS}{hash_text(source)}/"


def name_item(key: str) -> str:
    """Return the beginning that a key shares with those of the same item."""
    return f"{key.rpartition('/')[0]}/"


def find_source_hash(key: str) -> str:
    """Return the hash of the source in a key."""
    return key.split("/")[1]


def hash_text(text: str) -> str:
    """Return a part of a key."""
    return sha256(text.encode()).hexdigest()[:24]
