"""Gives restored tables the receipts of their backup, so that exactly the imports that they lack can be repeated.

This follows the commit of the rows, because one transaction could not hold a million receipts. Until then, an import
is dropped as if it had come before the restore. A restore that fails in between is completed by repeating it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from app_framework.database.versions.receipt import RETENTION, Receipt
from app_framework.distribution.log.records import create_id
from app_framework.distribution.log.stored_receipts import StoredReceipt, name_item, name_receipt, name_source
from app_framework.distribution.log.upgrades import add_receipt_branches
from app_framework.errors import ServiceUnavailableError

if TYPE_CHECKING:
    from app_framework.distribution.log.records import Head
    from app_framework.distribution.log.row_log import RowLog

NAMED_MAX = 20
"""The most receipts that one note names."""
_SOURCE = "#restore"
_ATTEMPTS = 5


@dataclass(slots=True)
class ReceiptPlan:
    """The differences between the receipts of a log and those of a backup, as far as they concern restored tables."""

    changes: dict[str, StoredReceipt | None] = field(default_factory=dict)  # by key; None for one that is dropped
    of_other_tables: list[StoredReceipt] = field(default_factory=list)  # later ones that stay
    of_branches: list[StoredReceipt] = field(default_factory=list)  # the same
    missing: list[StoredReceipt] = field(default_factory=list)  # those of the backup that do not return


def create_sentinel(tables: Collection[str]) -> Receipt:
    """Return the receipt for the commit of a restore. Its number separates earlier receipts from later ones."""
    return Receipt(_SOURCE, ",".join(sorted(tables)), create_id(), replaces=True)


async def restore_receipts(
    log: RowLog, sentinel: Receipt, tables: Collection[str], saved: Mapping[str, StoredReceipt]
) -> list[str]:
    """Restore the receipts of some tables after the commit of their rows, and return notes.

    Args:
        log: the running log.
        sentinel: the receipt of that commit.
        tables: the restored tables.
        saved: the valid receipts of the backup by key.

    Raises:
        ServiceUnavailableError: the restore has to be repeated.
    """
    internal = (name_source(_SOURCE), *(name_source(RETENTION.format(table)) for table in tables))
    wanted = {key: receipt for key, receipt in saved.items() if not key.startswith(internal)}
    made: dict[str, StoredReceipt | None] = {}
    for _ in range(_ATTEMPTS):
        with suppress(ServiceUnavailableError):
            stored = await log.read_receipts()
            head, _ = await log.read_head()
            if head is None or (own := stored.get(name_receipt(sentinel))) is None:
                break
            present = {key: receipt for key, receipt in stored.items() if not key.startswith(internal)}
            present = await add_receipt_branches(log, head, present, wanted)
            plan = plan_receipts(head, present, wanted, tables, own.number)
            made |= plan.changes
            if await log.exchange_receipts(stored, plan.changes):
                return [*_write_notes(replace(plan, changes=made))]
    raise ServiceUnavailableError("The rows are restored, but not all their receipts. Run the restore again.")


def plan_receipts(
    head: Head,
    present: Mapping[str, StoredReceipt],
    saved: Mapping[str, StoredReceipt],
    tables: Collection[str],
    number: int,
) -> ReceiptPlan:
    """Return what becomes of the receipts when the entries up to a `number` have restored some tables."""
    restored = {table.casefold() for table in tables}
    valid = {key: receipt for key, receipt in present.items() if receipt.is_valid(head)}
    later = {key: receipt for key, receipt in valid.items() if key not in saved}
    plan = ReceiptPlan()
    for key, receipt in later.items():
        if receipt.number > number or restored.isdisjoint(receipt.generations):
            continue
        if not restored.issuperset(receipt.generations):
            plan.of_other_tables.append(receipt)
        elif receipt.may_be_of_branch(head):
            plan.of_branches.append(receipt)
        else:
            plan.changes[key] = None
    superseded = {name_item(key) for key in later if key not in plan.changes}
    for key, receipt in saved.items():
        if key in valid or restored.isdisjoint(receipt.generations):
            continue
        if restored.issuperset(receipt.generations) and name_item(key) not in superseded:
            generations = {name: head.tables[name].generation for name in receipt.generations}
            plan.changes[key] = replace(receipt, number=min(receipt.number, number), generations=generations)
        else:
            plan.missing.append(receipt)
    return plan


def _write_notes(plan: ReceiptPlan) -> Iterator[str]:
    returned = sum(receipt is not None for receipt in plan.changes.values())
    if dropped := len(plan.changes) - returned:
        yield f"Receipts of later commits that are dropped, so that their imports can be repeated: {dropped:,}."
    if returned:
        yield f"Receipts of the backup that count again: {returned:,}."
    if plan.of_other_tables:
        yield (
            "These later receipts stay, because their commits have also changed tables that were not restored, so"
            f" repeating them writes nothing: {_name_receipts(plan.of_other_tables)}. Restore all tables to drop them."
        )
    if plan.of_branches:
        yield (
            "These later receipts stay, because a branch may have the rows of their commits, so repeating them writes"
            f" nothing: {_name_receipts(plan.of_branches)}."
        )
    if plan.missing:
        yield (
            "These receipts of the backup are not restored, because they also concern other tables, or their item has a"
            f" later receipt that stays: {_name_receipts(plan.missing)}."
        )


def _name_receipts(receipts: Sequence[StoredReceipt]) -> str:
    first = sorted(receipts, key=lambda receipt: receipt.number)[:NAMED_MAX]
    named = ", ".join(f"{receipt.item!r} ({', '.join(sorted(receipt.generations))})" for receipt in first)
    return named if len(first) == len(receipts) else f"{named} and {len(receipts) - len(first):,} more"
