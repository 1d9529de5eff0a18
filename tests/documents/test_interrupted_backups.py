"""The node of a backup or a restore is killed at each of its steps, and cluster transactions go on."""

from __future__ import annotations

import asyncio
import itertools
import shutil
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from app_framework.backup.source import BackupContent
from app_framework.cluster.state.registry import KEY, Member, Registry
from app_framework.documents.backup.source import DocumentBackups
from app_framework.documents.transactions.compare_exchange import TRANSACTIONS, CompareExchange
from app_framework.documents.transactions.holds import HOLD_S
from app_framework.testing.virtual_time import until
from tests.documents.service_simulation import Node, ServiceSimulation
from tests.documents.transactions.bank import open_bank, read_balances, set_balances

PATIENCE_S = 3.0
"""The timeout of a request, which is shorter than a hold."""


class History(ServiceSimulation):
    """Three replicas. Nodes b and c know a cluster transaction, but not the change of node a on which it builds."""

    def __init__(self, folder: Path) -> None:
        super().__init__(0, folder, names="abc")
        self.a, self.b, self.c = self.nodes.values()
        self.content: BackupContent | None = None

    def has_majority(self, node: str) -> bool:
        """Only replication is delayed, and not the consensus store."""
        return True

    def begin(self) -> None:
        registry = Registry.founded("Cluster", "simulated", Member("a", "u", "http://a", ""))
        self.loop.run_until_complete(self.store.create(KEY, registry.as_bytes()))
        a, b, c = (node.boot() for node in self.nodes.values())
        self.a.living.wait(open_bank(a, b, c))
        self.network.hold("a", "b")
        self.network.hold("a", "c")
        self.a.living.wait(a["Bank"].write(set_balances(x=90, y=110), replicas=0))
        receipt = CompareExchange("receipt", 0, 1)
        self.a.living.wait(self.a.transactions.execute("Bank", [receipt], set_balances(y=90, z=120)))
        self.a.crash()

    async def back_up(self) -> None:
        self.content = await DocumentBackups(self.b.databases).write("Bank", None, self.folder / "backup")

    async def restore(self) -> None:
        copy = shutil.copy(self.folder / "backup", self.folder / "copy")
        await DocumentBackups(self.b.databases).restore("Restored", [copy], self.content.facts)
        assert read_balances(self.b.databases, "Restored") == [100, 90, 120]

    def kill_during(self, work: Callable[[], Coroutine[Any, Any, None]], step: int) -> bool:
        """Kill node b before or after one of the calls of the consensus store. Returns False if the work ends first."""
        store = self.b.living.store
        reached = self.loop.create_future()
        steps = itertools.count()
        find_call = store._alive

        async def count_step() -> None:
            if asyncio.current_task() is task and next(steps) == step:
                reached.set_result(None)
                await asyncio.Event().wait()

        def count_steps(call: Callable[..., Any]) -> Callable[..., Any]:
            async def counted(*arguments: Any) -> Any:
                await count_step()
                result = await find_call(call)(*arguments)
                await count_step()
                return result

            return counted

        store._alive = count_steps
        task = self.b.living.begin(work())
        self.loop.run_until_complete(asyncio.wait([task, reached], return_when=asyncio.FIRST_COMPLETED))
        if task.done():
            task.result()
        self.b.crash()
        return reached.done()

    def transact(self, node: Node, name: str) -> None:
        """Execute a cluster transaction in the time of a request."""
        node.living.wait(until(lambda: name in node.databases))
        node.living.wait(asyncio.wait_for(node.transactions.execute(name, [], set_balances(w=1)), PATIENCE_S))

    def has_hold(self) -> bool:
        entries = self.loop.run_until_complete(self.store.entries(TRANSACTIONS))
        return any(b'"hold"' in entry.value for entry in entries)


@contextmanager
def run_history(folder: Path) -> Iterator[History]:
    folder.mkdir()
    history = History(folder)
    with mock.patch("os.fsync"):
        try:
            history.begin()
            yield history
        finally:
            for node in history.nodes.values():
                if node.alive:
                    node.crash()
            history.loop.close()


@pytest.mark.slow
def test_transactions_go_on_wherever_a_backup_is_killed(tmp_path: Path) -> None:
    holds = 0
    for step in itertools.count():
        with run_history(tmp_path / str(step)) as history:
            is_killed = history.kill_during(history.back_up, step)
            holds += history.has_hold()
            history._heal()
            history.go_on(HOLD_S + 1)
            for node in history.nodes.values():
                history.transact(node, "Bank")
                assert read_balances(node.databases) == [90, 90, 120], f"{step = }"
        if not is_killed:
            break
    assert holds, "no step has left a hold"


@pytest.mark.slow
def test_a_restored_database_is_whole_or_absent_wherever_its_restore_is_killed(tmp_path: Path) -> None:
    outcomes = set()
    for step in itertools.count():
        with run_history(tmp_path / str(step)) as history:
            b = history.b
            b.living.wait(history.back_up())
            is_killed = history.kill_during(history.restore, step)
            history._heal()
            history.go_on(3)
            outcomes.add((is_killed, "Restored" in b.databases.records))
            if "Restored" not in b.databases.records:
                b.living.wait(history.restore())
            for node in history.nodes.values():
                history.transact(node, "Bank")
            b.living.wait(until(lambda b=b: "Restored" in b.databases))
            assert read_balances(b.databases, "Restored") == [100, 90, 120], f"{step = }"
            assert b.living.wait(b.transactions.value("Restored", "receipt")).value == 1
            history.transact(b, "Restored")
        if not is_killed:
            break
    assert outcomes == {(True, False), (True, True), (False, True)}
