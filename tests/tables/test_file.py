"""Files of keyed tables: those of earlier versions open whole, and restored ones are recognised."""

from __future__ import annotations

import asyncio
import random
import shutil
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest

from app_framework.storage.errors import DatabaseWriteError
from app_framework.tables.file import TableFile
from app_framework.tables.operations import work_of
from app_framework.tables.partition import PartitionRecord, PartitionState, Row
from app_framework.tables.partition_messages import Pull
from app_framework.tables.replicas import TableReplicas
from app_framework.testing.virtual_time import run_virtually
from tests.tables.hive import do, hive, value

FIRST_FILES = """
PRAGMA journal_mode=WAL;
CREATE TABLE meta(name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE rows(partition INTEGER NOT NULL, key TEXT NOT NULL, sequence INTEGER NOT NULL, value TEXT,
    UNIQUE(partition, key));
CREATE TABLE log(partition INTEGER NOT NULL, sequence INTEGER NOT NULL, key TEXT NOT NULL,
    PRIMARY KEY(partition, sequence)) WITHOUT ROWID;
CREATE INDEX removed_rows ON rows(partition, sequence) WHERE value IS NULL;
CREATE TABLE partitions(number INTEGER PRIMARY KEY, state TEXT NOT NULL);
INSERT INTO meta VALUES('format', '1'), ('id', 'f1');
INSERT INTO rows VALUES(0, 'a', 3, '{"value":1}'), (0, 'b', 2, '{"value":2,"expires":5}'), (0, 'c', 4, NULL);
INSERT INTO log VALUES(0, 1, 'a'), (0, 2, 'b'), (0, 3, 'a'), (0, 4, 'c');
INSERT INTO partitions VALUES(0, '{"record":[2,1,[["n","f1"]],["n"]],"epoch":1,"end":4,"epochs":[[1,0]],
    "copying":null,"copied_at":[0,0],"is_whole":true,"forgotten":0,"admitted":[]}');
"""
"""What the first version with keyed tables wrote."""


def test_a_file_of_the_first_version_opens_whole(tmp_path: Path) -> None:
    path = tmp_path / "entries.db"
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.executescript(FIRST_FILES)
    file = TableFile(path)
    rows = file.rows(0)
    assert (file.id, file.is_restored, file.states()[0].end) == ("f1", False, 4)
    assert [row.key for row in rows.after(0, -1)] == ["b", "a", "c"]
    assert file.expired([0], 10, 5) == [(0, "b")]
    file.close()


def test_the_end_of_a_partition_is_that_of_its_last_change_after_a_start(tmp_path: Path) -> None:
    """The state of a partition is not written with every change."""
    file = TableFile(tmp_path / "entries.db", recent_max=5)
    state = PartitionState(copying=None, is_whole=True)
    for number in range(1, 40):
        with file.transaction():
            file.rows(0).put([Row(f"k{number % 7}", number, None if number % 5 == 0 else "{}")])
            state.end = number
            file.save(0, state)
            file.log.tidy()
        if number % 3 == 0:
            file.close()
            file = TableFile(tmp_path / "entries.db", recent_max=5)
            assert file.states()[0].end == number
            assert [row.sequence for row in file.rows(0).after(0, -1)] == list(range(max(1, number - 6), number + 1))
    file.close()


@pytest.mark.slow
@pytest.mark.parametrize("recent_max", [5, 5_000])
def test_the_log_has_exactly_the_committed_changes_after_a_start(tmp_path: Path, recent_max: int) -> None:
    chance, path, end = random.Random(recent_max), tmp_path / "entries.db", 0
    committed: list[dict[str, Row]] = [{}, {}, {}]
    for _ in range(20):
        with closing(TableFile(path, is_durable=False, recent_max=recent_max)) as file:
            for number, rows in enumerate(committed):
                expected = sorted(rows.values(), key=lambda row: row.sequence)
                assert [*file.rows(number).after(0, -1)] == expected
                assert file.log.last(number) == (expected[-1].sequence if expected else 0)
            for _ in range(3):
                changed = [dict(rows) for rows in committed]
                with suppress(InterruptedError), file.transaction():
                    for _ in range(chance.choice([1, 2, 16, 17, 50])):
                        number, end = chance.randrange(3), end + 1
                        row = Row(f"k{chance.randrange(40)}", end, "{}")
                        file.rows(number).put([row])
                        changed[number][row.key] = row
                        if chance.random() < 0.02:
                            file.rows(number).clear()
                            changed[number].clear()
                    file.tidy()
                    if chance.random() < 0.3:
                        raise InterruptedError
                    committed = changed


def test_the_log_is_cleaned_after_updates_but_not_after_new_entries(tmp_path: Path) -> None:
    with closing(TableFile(tmp_path / "entries.db", is_durable=False, recent_max=5)) as file:
        for first, is_cleaning in ((1, False), (2_001, True)):
            with file.transaction():
                file.rows(0).put(Row(f"k{each}", first + each, "{}") for each in range(2_000))
                file.tidy()
            assert file.is_untidy == is_cleaning
        while file.is_untidy:
            with file.transaction():
                file.tidy()
        with file.snapshot() as connection:
            assert connection.execute("SELECT count(*) FROM log").fetchone() == (2_000,)


def test_a_node_with_an_older_copy_of_its_file_copies_the_entries_again(tmp_path: Path) -> None:
    """It lacks changes that it has acknowledged."""

    async def main() -> None:
        async with hive(tmp_path, "abc", copies=3, partitions=2, storage="disk") as nodes:
            a = nodes.nodes["a"]
            await do(a, "put", "k", value=1)
            await nodes.until(nodes.is_stable)
            (file,) = (tmp_path / "b").glob("entries-*.db")
            await nodes.stop("b")
            backup = shutil.copy(file, tmp_path / "backup.db")
            await nodes.start("b")
            await nodes.until(nodes.is_stable)
            await do(a, "put", "k", value=2)
            before = {each for partition in nodes.partitions() for each in partition.active}
            await nodes.stop("b")
            shutil.copy(backup, file)
            await nodes.start("b")
            await nodes.until(lambda: nodes.is_stable() and {e for p in nodes.partitions() for e in p.active} != before)
            assert await value(nodes.nodes["b"], "k") == 2

    run_virtually(main)


def test_a_write_that_copies_lack_is_unclear_after_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It is stored, so its client must not get a failure."""

    async def main() -> None:
        file = TableFile(tmp_path / "entries.db", is_durable=False)
        TableReplicas.found(file, 1)
        replicas = TableReplicas("a", file, 1, threads=None, send=print, propose=print, fetch=print, replace=print)
        replicas.receive_records([PartitionRecord(1, 1, (replicas.id, ("b", "f2")), ("a", "b"))])
        pull = Pull(("b", "f2"), 1, 1, (), 0, 0, None, True, 0, 0, 1, False, False, False, 0, 0, (), 0.0)
        replicas.receive([(0, pull)])
        first = replicas.execute(0, work_of([{"do": "put", "key": "first", "value": "1"}], 0))
        await asyncio.sleep(0.1)

        @contextmanager
        def full_disk() -> Iterator[None]:
            monkeypatch.undo()
            raise DatabaseWriteError(str(file.path), "database or disk is full")
            yield

        monkeypatch.setattr(file, "transaction", full_disk)
        second = replicas.execute(0, work_of([{"do": "put", "key": "second", "value": "2"}], 0))
        written, refused = await asyncio.gather(first, second, return_exceptions=True)
        keys = [row.key for row in file.rows(0).after(0, -1)]
        await replicas.close()
        assert (written, keys) == (("unknown", None), ["first"])
        assert isinstance(refused, DatabaseWriteError)

    asyncio.run(main())
