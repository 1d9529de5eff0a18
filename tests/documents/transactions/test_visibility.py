"""A cluster transaction becomes visible with the ordinary changes on which it builds, or after them."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest

from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import ConcurrencyError, DatabaseUnavailableError, DocumentExistsError
from app_framework.documents.storage.database_file import Change
from app_framework.documents.storage.document import change_of
from app_framework.documents.transactions.cluster_transactions import ClusterTransactions, CommitResult
from app_framework.documents.transactions.compare_exchange import CompareExchange, TransactionPendingError
from app_framework.documents.transactions.holds import HOLD_S, hold_transactions
from app_framework.testing.virtual_time import until
from tests.documents.nodes import Nodes, virtually
from tests.documents.transactions.bank import following, open_bank, read_balances, set_balances


async def transfer_twice(a: DocumentDatabases) -> CommitResult:
    """Move 10 from x to y by an ordinary transaction, and 20 from y to z by a cluster transaction."""
    await a["Bank"].write(set_balances(x=90, y=110), replicas=0)
    return await ClusterTransactions(a).execute("Bank", [], set_balances(y=90, z=120))


@pytest.mark.promise
@virtually
async def test_a_cluster_transaction_does_not_overtake_the_changes_on_which_it_builds(nodes: Nodes) -> None:
    async with nodes.node("a") as a, nodes.node("b") as b, following(b):
        await open_bank(a, b)
        nodes.network.hold("a", "b")
        await transfer_twice(a)
        await asyncio.sleep(90)
        assert read_balances(b) == [100, 100, 100]
        nodes.network.release("a", "b")
        await until(lambda: read_balances(b) == [90, 90, 120])


@virtually
async def test_a_cluster_transaction_does_not_overtake_a_deletion(nodes: Nodes) -> None:
    async with nodes.node("a") as a, nodes.node("b") as b, following(b):
        await open_bank(a, b)
        nodes.network.hold("a", "b")
        await a["Bank"].write([*set_balances(x=200), Change("accounts/y", None)], replicas=0)
        await ClusterTransactions(a).execute("Bank", [], set_balances(y=50, z=50))
        await asyncio.sleep(5)
        assert read_balances(b) == [100, 100, 100]
        nodes.network.release("a", "b")
        await until(lambda: read_balances(b) == [200, 50, 50])


@virtually
async def test_a_node_that_is_behind_compares_documents_with_the_waiting_transactions(nodes: Nodes) -> None:
    """It need not catch up first, which may never happen under load. It responds when it shows the result."""
    async with nodes.node("a") as a, nodes.node("b") as b, following(b) as transactions:
        await open_bank(a, b)
        outdated = b["Bank"].load("accounts/z").vector
        nodes.network.hold("a", "b")
        _, newest = (await transfer_twice(a)).vectors
        await ClusterTransactions(a).execute("Bank", [], set_balances(new=0))
        (change,) = set_balances(z=121)
        with pytest.raises(ConcurrencyError):
            await transactions.execute("Bank", [], [replace(change, expected=outdated)])
        with pytest.raises(DocumentExistsError):
            await transactions.execute("Bank", [], [replace(set_balances(new=1)[0], is_new=True)])
        changes = [replace(change, expected=newest)]
        with pytest.raises(TransactionPendingError, match="committed with index 3, but not visible on node b"):
            await transactions.execute("Bank", [], changes, operation="once")
        assert read_balances(b) == [100, 100, 100]
        again = asyncio.create_task(transactions.execute("Bank", [], changes, operation="once"))
        await asyncio.sleep(1)
        nodes.network.release("a", "b")
        assert (await again).index == 3
        assert read_balances(b) == [90, 90, 121]
        await until(lambda: read_balances(a) == [90, 90, 121])


@pytest.mark.promise
@virtually
async def test_transactions_go_on_when_the_node_with_their_base_is_out_of_service(nodes: Nodes) -> None:
    """Until then, those with documents are refused. If the node returns after all, its changes complete the state."""
    async with nodes.node("b") as b, following(b) as transactions:
        async with nodes.node("a") as a:
            await open_bank(a, b)
            nodes.network.split(["a"])
            await transfer_twice(a)
        nodes.network.heal()
        nodes.inactive.add("a")
        note = [change_of("notes/1", b"{}")]
        with pytest.raises(DatabaseUnavailableError, match="only its copy on a may have"):
            await transactions.execute("Bank", [], note)
        await transactions.execute("Bank", [CompareExchange("k", 0, 1)])
        assert read_balances(b) == [100, 100, 100]

        await b.registry.change("Bank", lambda record: record.change("a", state="rehab"))
        await until(lambda: read_balances(b) == [100, 90, 120])
        assert b["Bank"].read("notes/1") is None
        began_s = asyncio.get_running_loop().time()
        await transactions.execute("Bank", [], [*note, *set_balances(y=80, z=130)])
        assert asyncio.get_running_loop().time() - began_s < 0.5  # its vectors name the lost changes, too

        nodes.inactive.clear()
        async with nodes.node("a") as a:
            await until(lambda: "Bank" in a and read_balances(a) == read_balances(b) == [90, 80, 130])


@virtually
async def test_a_removed_node_hands_its_changes_over_before_they_count_as_lost(nodes: Nodes) -> None:
    async with nodes.node("a") as a, nodes.node("b") as b, following(b):
        await open_bank(a, b)
        seen: list[int] = []
        b["Bank"].listen(lambda: seen.append(sum(read_balances(b))))
        apply = b["Bank"].apply

        async def apply_slowly(page):
            await asyncio.sleep(0 if page.log.startswith("TX") else 4)
            return await apply(page)

        b["Bank"].apply = apply_slowly
        await transfer_twice(a)
        await b.remove_node("Bank", "a")
        await until(lambda: read_balances(b) == [90, 90, 120])
        assert set(seen) == {300}


@virtually
async def test_a_hold_delays_only_documents_and_not_for_long(nodes: Nodes) -> None:
    """The node that makes a backup may die, and never release it."""
    async with nodes.node("a") as a, following(a) as transactions:
        await open_bank(a)
        await transactions.execute("Bank", [CompareExchange("first", 0, 1)])
        now_s = asyncio.get_running_loop().time
        async with hold_transactions(a.store, a.record("Bank").id):
            began_s = now_s()
            await transactions.execute("Bank", [CompareExchange("second", 0, 1)])
            assert now_s() - began_s < 0.5
            for balance in (1, 2):
                await transactions.execute("Bank", [], set_balances(x=balance))
                assert HOLD_S <= now_s() - began_s < HOLD_S + 1


@pytest.mark.promise
@virtually
async def test_a_hold_ends_although_no_request_waits_for_it(nodes: Nodes) -> None:
    async with nodes.node("a") as a, following(a) as transactions:
        await open_bank(a)
        await transactions.execute("Bank", [], set_balances(x=0))
        async with hold_transactions(a.store, a.record("Bank").id):
            await asyncio.sleep(HOLD_S - 2)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(transactions.execute("Bank", [], set_balances(x=1)), 1)
            await asyncio.wait_for(transactions.execute("Bank", [], set_balances(x=2)), 2)


@pytest.mark.promise
@virtually
async def test_the_hold_of_each_dead_backup_ends(nodes: Nodes) -> None:
    async with nodes.node("a") as a, following(a) as transactions, AsyncExitStack() as never_released:
        await open_bank(a)
        await transactions.execute("Bank", [], set_balances(x=0))
        for balance in (1, 2, 3):
            await never_released.enter_async_context(hold_transactions(a.store, a.record("Bank").id))
            await asyncio.sleep(HOLD_S + 1)
            await asyncio.wait_for(transactions.execute("Bank", [], set_balances(x=balance)), 1)
