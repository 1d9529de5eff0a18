"""Accounts whose sum is constant, which ordinary transactions and cluster transactions change."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from app_framework._internal.text.json_text import parse
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.storage.database_file import Change
from app_framework.documents.storage.document import change_of
from app_framework.documents.transactions.cluster_transactions import ClusterTransactions
from app_framework.testing.virtual_time import until


def set_balances(**balances: int) -> list[Change]:
    """Return the changes that give some of the accounts `x`, `y` and `z` their balances."""
    return [change_of(f"accounts/{name}", b'{"Balance":%d}' % balance) for name, balance in balances.items()]


def read_balances(databases: DocumentDatabases, name: str = "Bank") -> list[int]:
    """Return the balances of `x`, `y` and `z`."""
    return [parse(databases[name].load(f"accounts/{account}").body)["Balance"] for account in "xyz"]


async def open_bank(first: DocumentDatabases, *others: DocumentDatabases) -> None:
    """Create the database `Bank` on some nodes, with 100 in each account."""
    await first.create("Bank", nodes=[databases.node for databases in (first, *others)])
    await until(lambda: all("Bank" in databases for databases in others))
    await first["Bank"].write(set_balances(x=100, y=100, z=100), replicas=len(others))
    await asyncio.sleep(1)  # every node learns that the other files exist


@asynccontextmanager
async def following(databases: DocumentDatabases) -> AsyncIterator[ClusterTransactions]:
    """Run the cluster transactions of a node."""
    transactions = ClusterTransactions(databases)
    task = asyncio.create_task(transactions.run())
    try:
        yield transactions
        assert not task.done(), task.exception()
    finally:
        task.cancel()
        await asyncio.wait([task])
