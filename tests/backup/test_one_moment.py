"""Backups of document databases while others write: each one is a state that existed, with all acknowledged writes."""

from __future__ import annotations

import asyncio
import itertools
import random
import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing, nullcontext
from pathlib import Path
from unittest import mock

import pytest

from app_framework._internal.text.json_text import parse
from app_framework.backup.source import BackupContent
from app_framework.documents.backup.content import add_entries, write_documents
from app_framework.documents.backup.source import DocumentBackups
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.storage.document import change_of
from app_framework.documents.transactions import cluster_transactions
from app_framework.documents.transactions.cluster_transactions import ClusterTransactions
from app_framework.documents.transactions.compare_exchange import CompareExchange
from tests.documents.nodes import Nodes, virtually
from tests.documents.transactions.bank import following, open_bank, read_balances, set_balances


class Chain:
    """A full backup of `Bank`, and the incremental ones after it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.files: list[Path] = []
        self.content: BackupContent | None = None

    async def extend(self, databases: DocumentDatabases) -> list[str]:
        """Make the next backup on a node, and return its warnings."""
        path = self.folder / f"backup-{len(self.files)}"
        self.content = await DocumentBackups(databases).write("Bank", self.content and self.content.position, path)
        assert self.content.is_incremental == bool(self.files)
        self.files.append(path)
        return self.content.facts.get("warnings", [])

    async def restore(self, databases: DocumentDatabases, name: str) -> list[str]:
        """Restore the newest backup with one replica, and return the notes."""
        copies = [shutil.copy(path, f"{path}-{name}") for path in self.files]
        facts = {**self.content.facts, "replicationFactor": 1}
        return list(await DocumentBackups(databases).restore(name, [*map(Path, copies)], facts))


def delay(owner: object, method: str, seconds: Callable[..., float]) -> None:
    """Let each call of an asynchronous method wait before it begins."""
    original = getattr(owner, method)

    async def delayed(*arguments):
        await asyncio.sleep(seconds(*arguments))
        return await original(*arguments)

    setattr(owner, method, delayed)


def slow_down_replication(databases: DocumentDatabases, seconds: float) -> None:
    delay(databases["Bank"], "apply", lambda page: 0 if page.log.startswith("TX") else seconds)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("is_mixed", "knows_holds"),
    [(True, True), (False, True), (False, False)],
    ids=["both kinds", "cluster transactions", "a writer of the previous release"],
)
def test_documents_and_values_of_a_backup_agree(tmp_path: Path, is_mixed: bool, knows_holds: bool) -> None:
    """Node a never pauses, and replication to b always lags. Each transfer has a receipt, and counts itself."""

    async def run(nodes: Nodes) -> None:
        chance = random.Random(1)
        acknowledged = [0]

        async def write(a: DocumentDatabases, transactions: ClusterTransactions) -> None:
            index = 0
            for number in itertools.count(1):
                if is_mixed:
                    await a["Bank"].write(set_balances(x=100 - number, y=101), replicas=0)
                values = [CompareExchange("count", index, number), CompareExchange(f"receipts/{number}", 0, 1)]
                moved = (
                    set_balances(y=100, z=100 + number) if is_mixed else set_balances(x=100 - number, z=100 + number)
                )
                index = (await transactions.execute("Bank", values, moved)).index
                acknowledged[0] = number
                await asyncio.sleep(0.03)

        async with nodes.node("a") as a, nodes.node("b") as b, following(a) as on_a, following(b) as on_b:
            await open_bank(a, b)
            slow_down_replication(b, 0.1)
            list_entries = nodes.store.entries

            async def list_slowly(prefix: str):
                entries = await list_entries(prefix)
                await asyncio.sleep(chance.uniform(0.04, 0.08))
                return entries

            nodes.store.entries = list_slowly
            writer = asyncio.create_task(write(a, on_a))
            chain = Chain(nodes.folder)
            for name, node in (("First", b), ("Second", a), ("Third", b)):
                await asyncio.sleep(0.1)
                before = acknowledged[0]
                assert await chain.extend(node) == []
                assert await chain.restore(b, name) == []
                balances = read_balances(b, name)
                count = (await on_b.value(name, "count")).value
                assert (sum(balances), balances[2]) == (300, 100 + count)
                assert count >= before
                receipts = [await on_b.value(name, f"receipts/{number}") for number in range(1, count + 4)]
                assert [receipt is not None for receipt in receipts] == [True] * count + [False] * 3
            assert not writer.done()
            writer.cancel()

    with nullcontext() if knows_holds else mock.patch.object(cluster_transactions, "HOLD_S", 0):
        virtually(run)(tmp_path)


@pytest.mark.promise
@virtually
async def test_a_backup_has_the_writes_that_another_replica_has_acknowledged(nodes: Nodes) -> None:
    async with nodes.node("a") as a, nodes.node("b") as b:
        await open_bank(a, b)
        slow_down_replication(b, 20)
        chain = Chain(nodes.folder)
        for name, balance in (("Full", 1), ("Incremental", 2)):
            await a["Bank"].write(set_balances(x=balance), replicas=0)
            assert await chain.extend(b) == []
            await chain.restore(b, name)
            assert read_balances(b, name) == [balance, 100, 100]


@pytest.mark.parametrize("trouble", ["down", "silent", "slow"])
def test_a_backup_names_the_replica_for_which_it_could_not_wait(tmp_path: Path, trouble: str) -> None:
    async def run(nodes: Nodes) -> None:
        async with nodes.node("a") as a, nodes.node("b") as b, nodes.node("c") as c:
            await open_bank(a, b, c)
            if trouble == "slow":
                delay(b["Bank"], "apply", lambda page: 100 if page.log.startswith("A") else 0)
                nodes.network.hold("a", "c")
            else:
                nodes.network.split(["a"])
            if trouble == "down":
                nodes.inactive.add("a")
            await a["Bank"].write(set_balances(x=1), replicas=0)
            chain = Chain(nodes.folder)
            assert await chain.extend(b) == ["may lack the last writes of node a, for which it could not wait"]
            (note,) = await chain.restore(b, "Restored")
            assert "node a" in note

    virtually(run)(tmp_path)


@pytest.mark.promise
@virtually
async def test_a_backup_succeeds_while_a_transaction_waits_for_a_node_that_is_down(nodes: Nodes) -> None:
    """The restored database does what the original would do if that node stayed away."""
    async with nodes.node("a") as a, nodes.node("b") as b:
        await open_bank(a, b)
        nodes.network.split(["a"])
        nodes.inactive.add("a")
        await a["Bank"].write(set_balances(x=90, y=110), replicas=0)
        await ClusterTransactions(a).execute("Bank", [], set_balances(y=90, z=120, new=0))
        chain = Chain(nodes.folder)
        assert len(await chain.extend(b)) == 2
        assert "lacks changes on which its last cluster transactions build" in (await chain.restore(b, "Restored"))[-1]
        assert read_balances(b, "Restored") == [100, 90, 120]
        assert await DocumentBackups.check("Bank", chain.files, chain.content.facts) == []


@virtually
async def test_the_check_finds_a_document_that_was_damaged_before_its_backup(nodes: Nodes) -> None:
    async with nodes.node("a") as a, nodes.node("b") as b:
        await open_bank(a, b)
        chain = Chain(nodes.folder)
        await chain.extend(a)
        with closing(sqlite3.connect(chain.files[0], isolation_level=None)) as file:
            file.execute("UPDATE documents SET body = substr(body, 2) WHERE id = (SELECT min(id) FROM documents)")
        assert await DocumentBackups.check("Bank", chain.files, chain.content.facts) == ["1 documents are not JSON"]


@pytest.mark.parametrize(
    ("order", "tear"),
    [
        ("documents log values", ""),
        ("documents write log values", ""),
        ("documents write write log values", "values of cluster transactions, but not their documents"),
        ("documents log write write values", "values of cluster transactions, but not their documents"),
        ("log values write documents", "documents of cluster transactions, but not their compare-exchange values"),
    ],
)
def test_a_torn_backup_of_an_earlier_release_is_restored_with_a_warning(tmp_path: Path, order: str, tear: str) -> None:
    """These releases read the parts one after the other. The log makes up for one transaction in between."""

    async def run(nodes: Nodes) -> None:
        async with nodes.node("a") as a, following(a) as transactions:
            await open_bank(a)
            chain = Chain(nodes.folder)
            await chain.extend(a)
            (path,) = chain.files
            entries: dict[str, bytes] = {}
            for number, step in enumerate(["write", *order.split()]):
                if step == "write":
                    receipt = change_of(f"receipts/{number}", b"{}")
                    await transactions.execute("Bank", [CompareExchange(f"numbers/{number}", 0, 1)], [receipt])
                elif step == "documents":
                    with a["Bank"].file.snapshot() as snapshot:
                        content = write_documents(a["Bank"].file, snapshot, "id", None, path)
                else:
                    prefix = "documents.transactions" if step == "log" else "documents.values"
                    entries |= {key: value for key, value in (await a.entries("Bank")).items() if prefix in key}
            add_entries(path, entries, content, None)
            notes = await chain.restore(a, "Restored")
            assert [tear in note and "not of one moment" in note for note in notes] == [True] * bool(tear)
            assert a["Restored"].read(receipt.key) is not None or order.startswith("documents log")
            await transactions.execute("Restored", [], set_balances(x=1))
            assert parse(a["Restored"].load("accounts/x").body) == {"Balance": 1}

    virtually(run)(tmp_path)
