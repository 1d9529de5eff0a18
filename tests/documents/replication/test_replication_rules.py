"""Each rule of replicated documents is needed: without it, a simulation goes wrong, and its check notices it."""

from __future__ import annotations

import asyncio
import sqlite3
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from app_framework.documents.database import DocumentDatabase
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.model import versions
from app_framework.documents.model.change_vector import EMPTY
from app_framework.documents.placement import nodes
from app_framework.documents.replication.local_replicas import LocalReplicas
from app_framework.documents.storage import database_file
from app_framework.documents.storage.database_file import Change, DatabaseFile, Page
from app_framework.documents.storage.document import change_of
from tests.documents.replica_simulation import ReplicaSimulation
from tests.documents.replicas import Replicas
from tests.documents.service_simulation import DATABASE, ServiceSimulation
from tests.examples import sample

SEEDS_MAX = 1_000


class DeletionsElsewhere(ServiceSimulation):
    """Deletes documents on any node that has them, while others may still wait for a page with them."""

    async def _use_once(self, key: str, databases: DocumentDatabases) -> None:
        await databases[DATABASE].write([change_of(key, b'{"ids":[]}')], replicas=0)
        await asyncio.sleep(self.varied.random())
        running = [node.databases[DATABASE] for node in self.nodes.values() if DATABASE in (node.databases or ())]
        having = [each for each in running if each.read(key) is not None]
        replica = self.varied.choice(having or [databases[DATABASE]])
        others = len(replica.record.members) - 1
        await replica.write([Change(key, None)], replicas=others, timeout_s=5)
        self.deleted.add(key)


@dataclass(frozen=True)
class Rule:
    """A rule of replication, the function of the product that fulfils it, and one that does not."""

    text: str
    place: object  # the module or the class
    function: str
    broken: Callable[[Any], Callable[..., Any]]  # returns the function without the rule, given that of the product
    seed: int  # a run that goes wrong without the rule only
    simulation: type[ReplicaSimulation | ServiceSimulation] = ReplicaSimulation


def _applies_half_of_a_page(apply: Any) -> Any:
    async def applied(database: DocumentDatabase, page: Page) -> int:
        items = list(page.items)
        return await apply(database, replace(page, items=items[: (len(items) + 1) // 2]))  # type: ignore[no-any-return]

    return applied


def _forgets_deletions(_: Any) -> Any:
    def purged(file: DatabaseFile, others: object, *, before_ms: int) -> int:
        return file.writer.execute("DELETE FROM documents WHERE body IS NULL AND state = 0").rowcount

    return purged


async def _hands_nothing_over(*_: object) -> None: ...


def _copies(statements: str) -> Callable[[Any], Any]:
    """Return a copy that is used before it has everything."""

    def broken(copy_to: Any) -> Any:
        def copied(file: DatabaseFile, path: Path) -> None:
            copy_to(file, path)
            with closing(sqlite3.connect(path)) as copy:
                copy.executescript(statements)

        return copied

    return broken


NOTHING = "".join(f"DELETE FROM {table};" for table in ("documents", "versions", "revisions", "log", "cursors"))

RULES = {
    "own-log-id": Rule("every file has a log id of its own", nodes, "new_log_id", lambda _: lambda tag: f"{tag}-x", 36),
    "whole-pages": Rule("a page is applied as a whole", DocumentDatabase, "apply", _applies_half_of_a_page, 0),
    "dropped-versions": Rule(
        "a version that one replica has seen and does not store is dropped by the other",
        database_file,
        "merge",
        lambda merge: lambda mine, theirs, *_: merge(mine, theirs, EMPTY, EMPTY),
        1,
    ),
    "forgotten-deletions": Rule(
        "a deletion is forgotten when every replica knows it", DatabaseFile, "purge", _forgets_deletions, 2
    ),
    "hand-over": Rule(
        "a replica that was removed hands its changes over",
        LocalReplicas,
        "_hand_over",
        lambda _: _hands_nothing_over,
        0,
        ServiceSimulation,
    ),
    "complete-copy": Rule(
        "a new replica answers when it has copied everything",
        DatabaseFile,
        "copy_to",
        _copies(f"{NOTHING}UPDATE meta SET value='' WHERE name='seen'; UPDATE meta SET value='0' WHERE name='end'"),
        0,
    ),
    "incomplete-source": Rule(
        "nobody follows an incomplete copy", DatabaseFile, "copy_to", _copies("DELETE FROM documents WHERE key>'r'"), 0
    ),
}


def goes_wrong(rule: Rule, seed: int, folder: Path) -> bool:
    """Return whether a run without the rule has a kind of error that the same run with the rule does not have."""
    function = rule.broken(getattr(rule.place, rule.function))
    with mock.patch.object(rule.place, rule.function, function):
        without = run(rule, seed, folder / "without")
    return bool(without) and bool(without.keys() - run(rule, seed, folder / "with").keys())


def run(rule: Rule, seed: int, folder: Path) -> Counter[str]:
    folder.mkdir(parents=True)
    return rule.simulation(seed, folder).run()


@pytest.mark.slow
@pytest.mark.parametrize("name", RULES)
def test_a_run_goes_wrong_without_the_rule(tmp_path: Path, name: str) -> None:
    assert goes_wrong(RULES[name], RULES[name].seed, tmp_path), RULES[name].text


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(8, range(20)))
def test_replicas_agree_however_their_pages_arrive(tmp_path: Path, seed: int) -> None:
    assert not ReplicaSimulation(seed, tmp_path).run()


@pytest.mark.soak
@pytest.mark.parametrize("first", range(20, 1_020, 100))
def test_replicas_agree_after_thousands_of_pages(tmp_path: Path, first: int, choose_seeds) -> None:
    for seed in choose_seeds(first, first + 100):
        folder = tmp_path / str(seed)
        folder.mkdir()
        assert not ReplicaSimulation(seed, folder).run(), f"{seed = }"


@pytest.mark.slow
def test_documents_survive_deletions_on_other_nodes(tmp_path: Path) -> None:
    """Cluster transactions waited for earlier ones, which were lost with the disks."""
    assert not DeletionsElsewhere(2, tmp_path, snapshots=True).run()


@pytest.mark.soak
@pytest.mark.parametrize("first", range(1_000, 2_000, 100))
def test_documents_survive_thousands_of_deletions_on_other_nodes(tmp_path: Path, first: int, choose_seeds) -> None:
    """Half of the days have disks that return to earlier states."""
    for seed in choose_seeds(first, first + 100):
        folder = tmp_path / str(seed)
        folder.mkdir()
        assert not DeletionsElsewhere(seed, folder, snapshots=seed % 2 == 0).run(), f"{seed = }"


@pytest.mark.soak
@pytest.mark.parametrize("name", RULES)
def test_the_absence_of_a_rule_is_noticed_within_a_thousand_seeds(tmp_path: Path, name: str) -> None:
    """Also after the simulation has changed, so that other runs go wrong."""
    assert any(goes_wrong(RULES[name], seed, tmp_path / str(seed)) for seed in range(SEEDS_MAX)), RULES[name].text


@pytest.mark.parametrize("has_rule", [True, False])
def test_an_old_page_brings_a_deleted_document_back_without_rule_d3(tmp_path: Path, has_rule: bool) -> None:
    """It arrives after both replicas have forgotten the deletion, which few random runs meet."""
    nodes = Replicas(tmp_path, "AB")
    a, b = nodes.databases
    with a.file.transaction():
        a.file.write([change_of("x/1", b"{}")], now_ms=1)
    with a.file.changes({}, EMPTY) as page:
        old = replace(page, items=list(page.items))
    nodes.pull(b, a)
    with a.file.transaction():
        a.file.write([Change("x/1", None)], now_ms=1)
    for target, source in 2 * ((b, a), (a, b)):
        nodes.pull(target, source)
    for replica, other in ((a, b), (b, a)):
        with replica.file.transaction():
            assert replica.file.purge([other.file.known], before_ms=10) == 1
    merge = database_file.merge if has_rule else lambda mine, theirs, *_: versions.merge(mine, theirs, EMPTY, EMPTY)
    with mock.patch.object(database_file, "merge", merge), b.file.transaction():
        b.file.apply(old)
    assert (b.read("x/1") is None) == has_rule
    nodes.close()
