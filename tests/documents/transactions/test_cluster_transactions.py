"""Compare-exchange values and cluster transactions: each counts once, for the whole cluster."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path
from unittest import mock

import pytest

from app_framework.cluster.errors import NoQuorumError, UnknownOutcomeError
from app_framework.documents.errors import (
    CompareExchangeError,
    ConcurrencyError,
    DatabaseUnavailableError,
    InvalidDocumentError,
)
from app_framework.documents.storage.attachments import Attachment, attachments_of
from app_framework.documents.storage.database_file import Change, Page
from app_framework.documents.storage.document import change_of
from app_framework.documents.transactions import cluster_transactions, compare_exchange
from app_framework.documents.transactions.cluster_transactions import ClusterTransactions, ExchangeValue
from app_framework.documents.transactions.compare_exchange import CompareExchange, TransactionTooLargeError
from app_framework.testing.virtual_time import until
from tests.documents.nodes import Nodes, body, virtually

ADA = change_of("users/1", b'{"Name":"Ada"}')


@pytest.mark.slow
@virtually
async def test_one_of_six_clients_gets_a_unique_name(nodes: Nodes) -> None:
    """Two nodes compete for 20 rounds."""
    async with nodes.node("a") as a, nodes.node("b") as b:
        await a.create("Spade", nodes=["a", "b"])
        await until(lambda: "Spade" in b)
        transactions = [ClusterTransactions(a), ClusterTransactions(b)]

        async def reserve(name: str, client: int) -> bool:
            user = change_of(f"users/{name}-{client}", b'{"Name":"%d"}' % client)
            try:
                await transactions[client % 2].execute("Spade", [CompareExchange(f"names/{name}", 0, client)], [user])
            except CompareExchangeError:
                return False
            return True

        for number in range(20):
            won = await asyncio.gather(*(reserve(f"n{number}", client) for client in range(6)))
            assert sum(won) == 1
            value = await transactions[0].value("Spade", f"names/n{number}")
            assert value is not None
            assert value.value == won.index(True)
        await until(lambda: a["Spade"].file.counts() == b["Spade"].file.counts() == {"Users": 20})


@virtually
async def test_the_second_of_two_cluster_sessions_on_a_document_fails(nodes: Nodes) -> None:
    """Also on a node that has not got the first one's change yet."""
    async with nodes.node("a") as a, nodes.node("b") as b:
        await a.create("Spade", nodes=["a", "b"])
        await until(lambda: "Spade" in b)
        (vector,) = await a["Spade"].write([ADA], replicas=1)
        nodes.network.hold("a", "b")
        first = change_of("users/1", b'{"Name":"First"}', expected=vector)
        await ClusterTransactions(a).execute("Spade", [], [first])
        assert body(b) == '{"Name":"Ada"}'
        with pytest.raises(ConcurrencyError):
            await ClusterTransactions(b).execute("Spade", [], [change_of("users/1", b"{}", expected=vector)])
        assert body(b) == '{"Name":"First"}'
        nodes.network.release("a", "b")


@virtually
async def test_values_share_the_whole_space_whatever_their_keys_are(nodes: Nodes) -> None:
    """All keys belong to one of 8 buckets with space for two values."""
    keys = [key for key in (f"k{n}" for n in range(400)) if compare_exchange.bucket_of(key) % 8 == 3][:17]
    with (
        mock.patch.object(compare_exchange, "SHELVES", 8),
        mock.patch.object(cluster_transactions, "SHELVES", 8),
        mock.patch.object(compare_exchange, "VALUE_BYTES_MAX", 8_000),
        mock.patch.object(cluster_transactions, "VALUE_BYTES_MAX", 8_000),
    ):
        async with nodes.node("a") as a:
            await a.create("Spade")
            transactions = ClusterTransactions(a)

            async def write(key: str, value: object, index: int = 0) -> int:
                return (await transactions.execute("Spade", [CompareExchange(key, index, value)])).index

            indexes = {key: await write(key, "x" * 3_000) for key in keys[:2]}
            async with nodes.node("b") as b:
                await until(lambda: "Spade" in b.records)
                for key in keys[2:16]:
                    indexes[key] = await write(key, key + "x" * 3_000)
                with pytest.raises(TransactionTooLargeError, match=r"share \d+ MB; delete some$"):
                    await write(keys[16], "x" * 3_000)
                with pytest.raises(CompareExchangeError):
                    await write(keys[9], "new")
                indexes[keys[9]] = await write(keys[9], "new", indexes[keys[9]])
                await transactions.execute("Spade", [CompareExchange(keys[5], indexes.pop(keys[5]), is_deleted=True)])
                indexes[keys[16]] = await write(keys[16], "x" * 3_000)
                for key in keys:
                    found = await ClusterTransactions(b).value("Spade", key)
                    assert (found and found.index) == indexes.get(key), key
                assert found is not None
                assert found.value == "x" * 3_000


@virtually
async def test_a_transaction_whose_response_is_lost_with_the_majority_may_count(nodes: Nodes) -> None:
    """So it is not reported as refused. The same operation later returns its result, and is applied once."""
    async with nodes.node("a") as a:
        await a.create("Spade")
        transactions, name = ClusterTransactions(a), CompareExchange("names/ada", 0, 1)

        async def lose_answer(key: str, value: bytes, *, op_id: str) -> int:
            await create(key, value, op_id=op_id)
            store.read = mock.AsyncMock(side_effect=NoQuorumError)
            raise UnknownOutcomeError(key)

        store = a.store
        create, read = store.create, store.read
        with (
            mock.patch.object(store, "read", read),
            mock.patch.object(store, "create", lose_answer),
            pytest.raises(UnknownOutcomeError, match="the change may have been made or not"),
        ):
            await transactions.execute("Spade", [name], operation="one")
        assert (await transactions.execute("Spade", [name], operation="one")).index == 1


@virtually
async def test_a_transaction_counts_on_every_node_although_the_first_one_ends(nodes: Nodes) -> None:
    """The consensus store has it whole. The document can be written again without a conflict."""
    async with nodes.node("b") as b:
        async with nodes.node("a") as a:
            await a.create("Spade", nodes=["a", "b"])
            await until(lambda: "Spade" in b)
            nodes.network.hold("a", "b")
            await a["Spade"].write([ADA], replicas=0)
            await ClusterTransactions(a).execute("Spade", [], [change_of("users/1", b'{"Name":"Ann"}')])
            assert b["Spade"].read("users/1") is None
            nodes.network.forget("a")
        following = asyncio.create_task(ClusterTransactions(b).run())
        await until(lambda: b["Spade"].read("users/1") is not None)
        await b["Spade"].write([change_of("users/1", b'{"Name":"Bea"}')], replicas=0)
        nodes.network.release("a", "b")
        async with nodes.node("a") as a:
            await until(lambda: "Spade" in a and body(a) == body(b) == '{"Name":"Bea"}')
        following.cancel()


@virtually
async def test_a_node_goes_on_although_its_copy_is_replaced_during_a_transaction(nodes: Nodes) -> None:
    """The closed copy refuses what still arrives, and the new one gets the next transaction."""
    async with nodes.node("a") as a, nodes.node("b") as b:
        await a.create("Spade", nodes=["a", "b"])
        await until(lambda: "Spade" in b)
        former, apply = b["Spade"], b["Spade"].apply

        async def apply_late(page: Page) -> int:
            former.replace_file()
            await until(lambda: former.file.is_closed)
            return await apply(page)

        nodes.network.hold("a", "b")
        following = asyncio.create_task(ClusterTransactions(b).run())
        with mock.patch.object(former, "apply", apply_late):
            await ClusterTransactions(a).execute("Spade", [], [ADA])
            await until(lambda: "Spade" in b and b["Spade"] is not former)
        nodes.network.release("a", "b")
        await until(lambda: b["Spade"].read("users/1") is not None)
        nodes.network.hold("a", "b")  # the next document comes from the consensus store only
        await ClusterTransactions(a).execute("Spade", [], [change_of("users/2", b"{}")])
        await until(lambda: following.done() or b["Spade"].read("users/2") is not None)
        assert not following.done()
        with pytest.raises(DatabaseUnavailableError, match="has just been closed"):
            await former.write([ADA], replicas=0)
        following.cancel()
        nodes.network.release("a", "b")


@pytest.mark.parametrize("is_used", [True, False])
def test_a_transaction_counts_although_the_one_before_it_was_lost(tmp_path: Path, is_used: bool) -> None:
    """The only disk returned to an earlier state. The consensus store has the last transaction, and it is written.

    That happens before the next transaction or, if nobody needs one, in the background.
    """

    async def run(nodes: Nodes) -> None:
        folder, earlier = nodes.folder / "a", nodes.folder / "earlier"
        async with nodes.node("a") as a:
            await a.create("Spade", replication_factor=1)
            await ClusterTransactions(a).execute("Spade", [], [ADA])
        shutil.copytree(folder, earlier)
        async with nodes.node("a") as a:
            await until(lambda: "Spade" in a)
            for number in (2, 3):
                await ClusterTransactions(a).execute("Spade", [], [change_of(f"users/{number}", b"{}")])
        shutil.rmtree(folder)
        earlier.rename(folder)
        async with nodes.node("a") as a:
            await until(lambda: "Spade" in a)
            transactions = ClusterTransactions(a)
            if is_used:
                await transactions.execute("Spade", [CompareExchange("k", 0, 1)])
                await transactions.execute("Spade", [], [change_of("users/4", b"{}")])
                assert a["Spade"].read("users/4") is not None
            else:
                following = asyncio.create_task(transactions.run())
                await until(lambda: a["Spade"].read("users/3") is not None)
                following.cancel()
            assert [a["Spade"].read(f"users/{number}") is not None for number in (1, 2, 3)] == [True, False, True]

    virtually(run)(tmp_path)


@virtually
async def test_a_node_that_lacks_transactions_decides_nothing(nodes: Nodes) -> None:
    """Its copy catches up, and another node has the missing ones. That node does not respond now."""
    async with nodes.node("a") as a, nodes.node("b") as b:
        await a.create("Spade", nodes=["a", "b"])
        await until(lambda: "Spade" in b)
        (vector,) = (await ClusterTransactions(a).execute("Spade", [], [ADA])).vectors
        await until(lambda: b["Spade"].read("users/1") is not None and all(a["Spade"].others()))
        await a.registry.change("Spade", lambda record: record.change("b", state="rehab"))
        nodes.network.hold("a", "b")
        for name in (b"Ann", b"Bea"):
            await ClusterTransactions(a).execute("Spade", [], [change_of("users/1", b'{"Name":"%s"}' % name)])
        outdated = change_of("users/1", b"{}", expected=vector)
        with pytest.raises(DatabaseUnavailableError, match="its copy on a does not respond"):
            await ClusterTransactions(b).execute("Spade", [], [outdated])
        nodes.network.release("a", "b")
        await until(lambda: body(b) == '{"Name":"Bea"}')
        with pytest.raises(ConcurrencyError):
            await ClusterTransactions(b).execute("Spade", [], [outdated])


@virtually
async def test_a_document_keeps_its_attachments_in_a_transaction(nodes: Nodes) -> None:
    async with nodes.node("a") as a:
        spade = (await a.create("Spade"), a["Spade"])[1]
        photo = Attachment("photo.jpg", "0" * 64, "image/jpeg", 3)
        await spade.write([ADA, Change("users/1", None, attachment=("photo.jpg", photo))], replicas=0)
        transactions = ClusterTransactions(a)
        await transactions.execute("Spade", [], [change_of("users/1", b'{"Name":"Ann"}')])
        assert body(a) == '{"Name":"Ann"}'
        assert attachments_of(spade.load("users/1").metadata) == {"photo.jpg": photo}
        await transactions.execute("Spade", [], [Change("users/1", None)])
        await transactions.execute("Spade", [], [ADA])
        assert spade.load("users/1").metadata == ""


@virtually
async def test_a_value_is_written_with_its_index(nodes: Nodes) -> None:
    """And an operation that is sent twice is applied once."""
    async with nodes.node("a") as a:
        await a.create("Spade")
        transactions = ClusterTransactions(a)
        first = await transactions.execute("Spade", [CompareExchange("k", 0, [1.5, "ä"])], operation="o1")
        assert await transactions.execute("Spade", [CompareExchange("k", 0, [1.5, "ä"])], operation="o1") == first
        assert await transactions.value("Spade", "k") == ExchangeValue("k", first.index, [1.5, "ä"])
        with pytest.raises(CompareExchangeError, match="it must not exist, and it has index 1 now"):
            await transactions.execute("Spade", [CompareExchange("k", 0, 2)])
        await transactions.execute("Spade", [CompareExchange("other", 0, 2), CompareExchange("k", 1, is_written=False)])
        await transactions.execute("Spade", [CompareExchange("k", 1, is_deleted=True)])
        assert await transactions.value("Spade", "k") is None
        with pytest.raises(InvalidDocumentError, match="2 times"):
            await transactions.execute("Spade", [CompareExchange("k", 0, 2), CompareExchange("k", 0, 3)])
        with pytest.raises(TransactionTooLargeError, match="at most 262,144"):
            await transactions.execute("Spade", [CompareExchange("k", 0, "x" * 300_000)])


@virtually
async def test_a_new_log_begins_when_the_consensus_store_is_older_than_the_documents(nodes: Nodes) -> None:
    """After a recovery, a number must not be used for two contents."""
    async with nodes.node("a") as a:
        await a.create("Spade")
        transactions = ClusterTransactions(a)
        await transactions.execute("Spade", [], [ADA])
        (entry,) = await nodes.store.entries("documents.transactions")
        await transactions.execute("Spade", [], [change_of("users/1", b'{"Name":"Ann"}')])
        (newest,) = await nodes.store.entries("documents.transactions")
        await nodes.store.update(entry.key, entry.value, newest.revision)
        done = await transactions.execute("Spade", [], [change_of("users/1", b'{"Name":"Bea"}')])
        assert body(a) == '{"Name":"Bea"}'
        assert len(done.vectors[0]) == 2


def test_the_values_of_a_deleted_database_are_deleted(tmp_path: Path) -> None:
    """Its name can be used again."""

    async def run(nodes: Nodes) -> None:
        async with nodes.node("a") as a:
            await a.create("Spade")
            transactions = ClusterTransactions(a)
            following = asyncio.create_task(transactions.run())
            await transactions.execute("Spade", [CompareExchange("k", 0, 1)])
            await transactions.execute("Spade", [CompareExchange("k", 1, 2)])
            await asyncio.sleep(1)
            await a.delete("Spade")
            await asyncio.sleep(15)
            assert [each.key for each in await nodes.store.entries("documents")] == ["documents.databases.Spade"]
            following.cancel()

    virtually(run)(tmp_path)
