"""A write that is sent to several replicas counts once."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from app_framework.documents import database as database_module
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.errors import InvalidDocumentError
from app_framework.documents.model.change_vector import EMPTY
from app_framework.documents.replication.wire import BrokenPageError, page_chunks, read_page
from app_framework.documents.storage.database_file import Change
from app_framework.documents.storage.document import change_of
from app_framework.documents.storage.receipts import Receipt, WriteAttempt
from tests.documents.replicas import Replicas, stored_documents

pytestmark = pytest.mark.promise

CHANGES = [
    change_of("orders/", '{"n":1}', is_new=True),
    change_of("orders/new", '{"n":1}', expected=EMPTY),
    change_of("orders/old", '{"n":1}', is_patch=True),
    Change("orders/gone", None),
]


@pytest.fixture
def replicas(tmp_path: Path) -> Iterator[Replicas]:
    with closing(Replicas(tmp_path, "ABC")) as found:
        first = found.databases[0]
        found.wait(first.write([change_of("orders/old", "{}"), change_of("orders/gone", "{}")]))
        exchange(found)
        yield found


def send(replicas: Replicas, database: DocumentDatabase, attempt: int, *changes: Change, id_: str = "w") -> Receipt:
    writing = database.write_once(changes or CHANGES, WriteAttempt(id_, (attempt,)), replicas=0, timeout_s=0)
    return replicas.wait(writing)


def exchange(replicas: Replicas, order: tuple[int, ...] = (0, 1, 2)) -> None:
    for _ in range(3):
        for target, source in itertools.permutations([replicas.databases[number] for number in order], 2):
            replicas.pull(target, source)


def test_a_replica_that_has_a_write_returns_its_result_and_keeps_later_changes(replicas: Replicas) -> None:
    a, b, c = replicas.databases
    first = send(replicas, a, 1)
    replicas.pull(c, a)
    replicas.pull(b, c)
    replicas.wait(b.write([change_of("orders/old", '{"n":2}')]))
    before = stored_documents(b)
    assert send(replicas, b, 2) == first
    assert stored_documents(b) == before
    with pytest.raises(InvalidDocumentError, match="give each write a new one"):
        send(replicas, b, 2, change_of("users/1", "{}"))


@pytest.mark.parametrize("order", [(0, 1, 2), (1, 0, 2), (2, 0, 1)])
def test_the_versions_of_an_abandoned_attempt_are_withdrawn(replicas: Replicas, order: tuple[int, ...]) -> None:
    a, b, _ = replicas.databases
    send(replicas, a, 1)
    created = send(replicas, b, 2).versions[0]
    replicas.wait(b.write([change_of(key, '{"n":2}') for key in ("orders/new", "orders/old", "orders/gone")]))
    expected = stored_documents(b)
    exchange(replicas, order)
    for database in replicas.databases:
        assert stored_documents(database) == expected
        assert str(database.load(created.key).vector) == created.vector
        assert database.file.counts() == {"Orders": 4}


def test_abandoned_attempts_that_build_on_each_other_are_withdrawn(replicas: Replicas) -> None:
    a, b, _ = replicas.databases
    for attempt, database in enumerate((a, b), start=1):
        for name in "xy":
            send(replicas, database, attempt, change_of("orders/old", f'{{"{name}":1}}', is_patch=True), id_=name)
    replicas.wait(b.write([change_of("orders/old", '{"n":2}')]))
    exchange(replicas)
    assert [database.load("orders/old").body for database in replicas.databases] == ['{"n":2}'] * 3


def test_an_abandoned_attempt_stays_as_a_conflict_if_it_contains_another_write(replicas: Replicas) -> None:
    a, b, _ = replicas.databases
    replicas.wait(a.write([change_of("orders/old", '{"only on a":1}')]))
    send(replicas, a, 1)
    send(replicas, b, 2)
    exchange(replicas)
    for database in replicas.databases:
        stored = database.read("orders/old")
        assert stored is not None
        assert {version.body for version in stored.versions} == {'{"only on a":1,"n":1}', '{"n":1}'}


def test_the_receipt_of_a_repeat_stays_until_all_replicas_have_it(
    replicas: Replicas, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, b, c = replicas.databases

    def list_retained() -> list[str]:
        replicas.wait(b.tidy())
        return [id_ for id_ in ("first", "repeat") if b.file.find_receipt(id_)]

    send(replicas, b, 1, change_of("users/1", "{}"), id_="first")
    send(replicas, b, 2, change_of("users/2", "{}"), id_="repeat")
    for _ in range(2):  # the second pull confirms the first
        replicas.pull(c, b)
    assert list_retained() == ["first", "repeat"]
    monkeypatch.setattr(database_module, "TOMBSTONE_RETENTION_MS", -1_000)
    assert list_retained() == ["repeat"]
    exchange(replicas)
    assert list_retained() == []


def test_receipts_follow_the_end_of_the_items_where_older_readers_stop(replicas: Replicas) -> None:
    a, b, _ = replicas.databases
    receipt = send(replicas, a, 1)
    page = replicas.page(b, a)
    lines = b"".join(page_chunks(page)).splitlines()
    assert lines[1:-2] == b"".join(page_chunks(replace(page, receipts=None))).splitlines()[1:]
    received = read_page(lines)
    assert ([*received.items], [*(received.receipts or ())]) == (page.items, [receipt])
    with pytest.raises(BrokenPageError):
        replicas.wait(b.apply(read_page(lines[:-2])))
    assert b.read("orders/new") is None
