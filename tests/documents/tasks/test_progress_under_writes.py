"""Subscriptions and webhooks reach every document, and each version once, however often other documents change."""

from __future__ import annotations

import json
import random
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.storage.database_file import DatabaseFile, new_log_id
from app_framework.documents.storage.document import change_of
from app_framework.documents.tasks import external_replication, subscription_reader
from app_framework.documents.tasks.subscription import ReadDocuments
from app_framework.documents.tasks.subscription_reader import read_batch

SIZE = 5


class Worker:
    """Writes documents, and processes batches with a progress that is stored between them."""

    def __init__(self, file: DatabaseFile) -> None:
        self.file = file
        self.stored = ReadDocuments.begin().as_json()
        self.versions = Counter[tuple[str, str]]()

    @property
    def ids(self) -> set[str]:
        return {id_ for id_, _ in self.versions}

    def write(self, ids: Iterable[str]) -> None:
        with self.file.transaction():
            self.file.write([change_of(id_, json.dumps({"At": self.file.end})) for id_ in ids], now_ms=0)

    def process(self) -> bool:
        progress = ReadDocuments.of(self.stored)
        batch = read_batch(self.file, DocumentQuery(), progress, size=SIZE, chars_max=10**6, time_s=60)
        self.stored = batch.progress.as_json()
        for text in batch.documents:
            metadata = json.loads(text)["@metadata"]
            self.versions[metadata["@id"], metadata["@change-vector"]] += 1
        return batch.is_last


@pytest.fixture(params=["by the log", "by all ids"])
def worker(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Worker]:
    if request.param == "by all ids":
        monkeypatch.setattr(subscription_reader, "CHANGES_MAX", 0)
        monkeypatch.setattr(subscription_reader, "VISITED_AT_ONCE", 7)
    with closing(DatabaseFile.create(tmp_path / "a.db", log=new_log_id("A"), is_durable=False)) as file:
        yield Worker(file)


def name(prefix: str, count: int, first: int = 0) -> list[str]:
    return [f"{prefix}/{number:05}" for number in range(first, first + count)]


WRITERS: dict[str, Callable[[int], list[str]]] = {
    "the same smaller ids": lambda step: name("a", SIZE),
    "the same ids on both sides": lambda step: name("a", 2 * SIZE) + name("z", 2 * SIZE),
    "growing smaller ids": lambda step: name("a", 2 * SIZE, step * 2 * SIZE),
    "growing larger ids": lambda step: name("z", 2 * SIZE, step * 2 * SIZE),
}


@pytest.mark.parametrize("writer", WRITERS)
def test_old_documents_and_a_later_change_arrive_among_more_writes_than_a_batch_has(
    worker: Worker, writer: str
) -> None:
    orders = name("orders", 12)
    worker.write(orders + WRITERS[writer](0))
    for step in range(1, 30):
        worker.process()
        worker.write(WRITERS[writer](step) + orders[:1] * (step == 8))
    assert worker.ids >= set(orders)
    assert worker.versions[orders[0], str(worker.file.vector_of(orders[0]))] == 1


def test_documents_that_change_all_the_time_take_turns(worker: Worker) -> None:
    couriers = name("couriers", 6 * SIZE + 2)
    for _ in range(7):
        worker.write(couriers)
        worker.process()
    assert worker.ids == set(couriers)


@pytest.mark.slow
def test_a_long_backlog_under_writes_repeats_no_version(worker: Worker) -> None:
    choose = random.Random(0)
    orders = name("orders", 400)
    worker.write(orders)
    for _ in range(120):
        worker.process()
        assert len(worker.stored) <= 5
        worker.write(choose.sample(orders, choose.choice([1, 8])))
    while not worker.process():
        pass
    assert set(worker.versions.values()) == {1}
    assert all((id_, str(worker.file.vector_of(id_))) in worker.versions for id_ in orders)


def test_a_stored_progress_without_a_start_continues_behind_its_last_batch(worker: Worker) -> None:
    """Release 0.9 has stored such ones. It reads two values of each range, and no other field."""
    couriers = name("couriers", SIZE)
    orders = name("orders", SIZE)
    worker.write(couriers + orders)
    worker.stored = [[couriers[-1], str(worker.file.known)], [None, ""]]
    worker.write(couriers)
    worker.process()
    assert worker.ids == set(orders)
    worker.process()
    assert {len(span) for span in worker.stored} == {2}
    assert ReadDocuments.of(worker.stored).start == couriers[-1]


def test_a_sweep_that_wraps_around_leaves_out_the_ids_between_its_ends() -> None:
    version = ChangeVector.parse("A:1")
    progress = ReadDocuments.begin().after_sweep("m", EMPTY).after_sweep("c", version)
    assert [id_ for id_ in "acdmnz" if progress.covers(id_, version)] == [*"acnz"]


def test_external_replication_gets_past_busy_ids(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(external_replication, "DOCUMENTS_MAX", SIZE)
    worker.write(name("orders", 2 * SIZE))
    progress = ReadDocuments.begin()
    sent = b""
    for _ in range(3):
        worker.write(name("couriers", SIZE))
        batch = external_replication.read_for_replica(worker.file, DocumentQuery(), progress, EMPTY)
        progress = batch.progress
        sent += batch.content
    assert all(id_.encode() in sent for id_ in name("orders", 2 * SIZE))
