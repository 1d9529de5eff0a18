"""Repositories in a folder and in a bucket: what counts as a backup, and what is removed."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import httpx
import pytest

from app_framework.backup import storage
from app_framework.backup.errors import BackupAddressError, DamagedBackupError, UnknownBackupError
from app_framework.backup.repository import Backup, BackupRepository
from app_framework.backup.retention import Retention
from app_framework.backup.source import BackupContent
from app_framework.backup.storage import UNFINISHED_RETAINED_S, open_storage
from app_framework.files import remote
from tests.acceptance.trouble import free_port
from tests.backup.memory_bucket import MemoryBucket, StoredObject, memory_bucket as memory_bucket

START = datetime(2026, 12, 1, tzinfo=UTC)


@pytest.fixture(scope="module")
def bucket(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Path, str]]:
    """The folder behind a bucket called backups, and the options of its address."""
    folder, port = tmp_path_factory.mktemp("buckets"), free_port()
    (folder / "backups").mkdir()
    program = str(Path(sys.executable).with_name("rclone"))
    command = [program, "serve", "s3", "--auth-key", "key,secret", "--addr", f"127.0.0.1:{port}", str(folder)]
    environ = {**os.environ, "RCLONE_CONFIG": os.devnull}
    server = subprocess.Popen(command, env=environ, stderr=subprocess.DEVNULL)
    end_s = time.monotonic() + 30
    while time.monotonic() < end_s:
        try:
            httpx.get(f"http://127.0.0.1:{port}/")
            break
        except httpx.TransportError:
            time.sleep(0.05)
    yield folder / "backups", f"region=eu-west-1&scheme=http&endpoint_override=127.0.0.1:{port}"
    server.terminate()
    server.wait()


@pytest.fixture(params=["folder", "bucket"])
def place(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> tuple[Path, BackupRepository]:
    """A repository, and the folder with its files."""
    if request.param == "folder":
        return tmp_path / "backups", BackupRepository(open_storage(str(tmp_path / "backups")))
    for name, value in {
        "AWS_ACCESS_KEY_ID": "key",
        "AWS_SECRET_ACCESS_KEY": "secret",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
    }.items():
        monkeypatch.setenv(name, value)
    # rclone refuses the marker of an empty folder, and ten attempts at that take more than a minute.
    monkeypatch.setattr(remote, "ATTEMPTS_MAX", 1)
    folder, options = request.getfixturevalue("bucket")
    storage = open_storage(f"s3://backups/{tmp_path.name}?{options}", tmp_path / "spool")
    return folder / tmp_path.name, BackupRepository(storage)


def write(repository: BackupRepository, day: float, text: str, *, incremental: bool = True) -> Backup:
    """Make a backup on a day of December."""
    now = START + timedelta(days=day)
    with repository.writing("databases", "Spade", incremental=incremental, now=now) as new:
        new.file.write_text(text)
        return repository.finish(new, BackupContent({"day": day}, {"documents": 1}, is_incremental=incremental))


@pytest.mark.slow
def test_a_file_that_is_too_large_for_an_object_has_several(
    place: tuple[Path, BackupRepository], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also if the last one is empty."""
    folder, repository = place
    monkeypatch.setattr(storage, "OBJECT_BYTES_MAX", 1_000)
    for day, size in enumerate((999, 1_000, 2_345)):
        write(repository, day, "x" * size, incremental=False)
        assert [len(text) for text in texts(repository, tmp_path)] == [size]
    sizes = [file.stat().st_size for file in folder.rglob("*") if file.is_file()]
    assert max(sizes) == (1_000 if "bucket" in str(folder) else 2_345)


def remove_old(repository: BackupRepository, *, keep_days: float) -> list[str]:
    """Remove the expired backups of a daily schedule."""
    labels = repository.list_labels("databases", "Spade")
    expired = Retention(timedelta(days=keep_days)).find_expired(labels, lambda last: last + timedelta(days=1))
    return repository.remove_expired("databases", "Spade", expired)


def texts(repository: BackupRepository, spool: Path, until: datetime | None = None) -> list[str]:
    """Return the contents that a restore reads."""
    found = []
    for backup in repository.chain(repository.find("databases", "Spade", until=until)):
        with repository.open(backup, spool) as path:
            found.append(path.read_text())
    return found


@pytest.mark.slow
def test_a_restore_reads_the_full_backup_and_what_has_changed_since(
    place: tuple[Path, BackupRepository], tmp_path: Path
) -> None:
    _, repository = place
    with pytest.raises(UnknownBackupError):
        repository.find("databases", "Spade")
    for day, text in enumerate("abc"):
        write(repository, day, text)
    write(repository, 3, "D", incremental=False)
    write(repository, 4, "e")
    assert texts(repository, tmp_path) == ["D", "e"]
    assert texts(repository, tmp_path, START + timedelta(days=1.5)) == ["a", "b"]
    with pytest.raises(UnknownBackupError, match="the first one is 2026-12-01"):
        repository.find("databases", "Spade", until=START - timedelta(days=1))
    assert repository.names() == [("databases", "Spade")]


@pytest.mark.slow
def test_an_interrupted_backup_leaves_nothing_that_counts(place: tuple[Path, BackupRepository], tmp_path: Path) -> None:
    folder, repository = place
    write(repository, 0, "a")
    with repository.writing("databases", "Spade", incremental=True, now=START + timedelta(days=1)) as new:
        new.file.write_text("half")
    half = folder / "databases" / "Spade" / "2026-12-03T00-00-00.000Z-full"
    half.mkdir()
    (half / "documents.db").write_text("half")  # a process was killed before it wrote the manifest
    assert texts(repository, tmp_path) == ["a"]
    write(repository, 4, "b")
    assert texts(repository, tmp_path) == ["a", "b"]


def test_a_backup_with_other_bytes_is_refused(tmp_path: Path) -> None:
    repository = BackupRepository(open_storage(str(tmp_path)))
    written = write(repository, 0, "content")
    (tmp_path / written.file).write_text("contemt")
    with pytest.raises(DamagedBackupError, match="does not have the bytes"):
        texts(repository, tmp_path)
    (tmp_path / written.file).unlink()
    with pytest.raises(DamagedBackupError):
        texts(repository, tmp_path)


def test_new_backups_replace_one_with_a_damaged_manifest(tmp_path: Path) -> None:
    """A restore names the damage, instead of silently taking older content."""
    repository = BackupRepository(open_storage(str(tmp_path)))
    write(repository, 0, "a")
    damaged = write(repository, 1, "b")
    (tmp_path / damaged.path / "manifest.json").write_text("")
    with pytest.raises(DamagedBackupError, match="cannot be read"):
        repository.find("databases", "Spade")
    write(repository, 2, "c")
    assert texts(repository, tmp_path) == ["a", "c"]
    assert remove_old(repository, keep_days=0.5) == []


def test_a_backup_is_removed_from_a_bucket(place: tuple[Path, BackupRepository]) -> None:
    """Looks at the files, because after that rclone takes the folder above for a file."""
    folder, repository = place
    first, second = write(repository, 0, "a", incremental=False), write(repository, 1, "b", incremental=False)
    repository.storage.remove(first.path)
    assert [path.name for path in (folder / "databases" / "Spade").iterdir()] == [second.id]


def test_only_what_no_restore_needs_is_removed(tmp_path: Path) -> None:
    """Any time within the period can still be restored, also the moment in which it begins."""
    repository = BackupRepository(open_storage(str(tmp_path)))
    for day in range(12):
        write(repository, day, str(day), incremental=day % 4 != 0)
    begin = START + timedelta(days=6.5)
    removed = remove_old(repository, keep_days=4.5)
    assert [each[8:10] for each in removed] == ["01", "02", "03", "04"]
    assert texts(repository, tmp_path, begin) == ["4", "5", "6"]
    assert texts(repository, tmp_path) == ["8", "9", "10", "11"]
    assert remove_old(repository, keep_days=4.5) == []
    assert remove_old(repository, keep_days=11) == []


def test_remains_of_interrupted_backups_are_removed_when_they_are_old(tmp_path: Path) -> None:
    repository = BackupRepository(open_storage(str(tmp_path)))
    write(repository, 0, "a")
    old, young = (tmp_path / "databases" / "Spade" / f"{name}.unfinished" for name in ("old", "young"))
    for folder in (old, young):
        folder.mkdir()
        (folder / "documents.db").write_text("half")
    long_ago = time.time() - UNFINISHED_RETAINED_S - 1
    for path in (old / "documents.db", old):
        os.utime(path, (long_ago, long_ago))
    remove_old(repository, keep_days=1)
    assert (old.exists(), young.exists()) == (False, True)


@pytest.mark.slow
def test_backups_of_nodes_with_different_clocks_stay_in_order(tmp_path: Path) -> None:
    repository = BackupRepository(open_storage(str(tmp_path)))
    first, second = write(repository, 1, "a"), write(repository, 0.9, "b")
    assert second.time > first.time
    assert texts(repository, tmp_path) == ["a", "b"]


# -- files of other programs -------------------------------------------------------------------------------------------

ITEM = "shop/databases/Spade"
INTERRUPTED = "2026-11-01T00-00-00.000Z-full"


@pytest.mark.promise
def test_only_files_of_interrupted_backups_are_removed_from_a_bucket(memory_bucket: MemoryBucket) -> None:
    repository = BackupRepository(open_storage(memory_bucket.address))
    complete = write(repository, 0, "a")
    foreign = [
        ".DS_Store",
        "documents.db",
        "notes/documents.db",
        f"copy/{INTERRUPTED}/documents.db",
        f"{complete.id}/@eaDir/thumbnail",
        f"{INTERRUPTED}/notes.txt",
        f"{INTERRUPTED}/copy/documents.db",
        f"{INTERRUPTED}.old/documents.db",
        "2026-11-02T00-00-00.000Z-full",
    ]
    running = "2026-11-03T00-00-00.000Z-full"
    remains = [f"{INTERRUPTED}/documents.db", "2026-11-04T00-00-00.000Z-incremental/documents.db.2"]
    for name in (*foreign, *remains, f"{running}/documents.db"):
        memory_bucket.objects[f"{ITEM}/{name}"] = StoredObject()
    for stored in memory_bucket.objects.values():
        stored.time -= timedelta(seconds=2 * UNFINISHED_RETAINED_S)
    memory_bucket.objects[f"{ITEM}/{running}/documents.db.2"] = StoredObject()
    before = memory_bucket.list_files()
    remove_old(repository, keep_days=1)
    assert before - memory_bucket.list_files() == {f"{ITEM}/{name}" for name in remains}


@pytest.mark.promise
def test_only_files_of_interrupted_backups_are_removed_from_a_folder(tmp_path: Path) -> None:
    repository = BackupRepository(open_storage(str(tmp_path)))
    complete = write(repository, 0, "a")
    item = (tmp_path / complete.path).parent
    foreign = [".DS_Store", "download.unfinished", "novel.unfinished/chapter.txt", "a.unfinished/copy/documents.db"]
    remains = ["a.unfinished/documents.db", "b.unfinished/documents.db-journal"]
    for name in (*foreign, *remains):
        (item / name).parent.mkdir(parents=True, exist_ok=True)
        (item / name).touch()
    if sys.platform != "win32":
        (item / "link.unfinished").symlink_to(complete.id)
    long_ago = time.time() - 2 * UNFINISHED_RETAINED_S
    before = set(item.rglob("*"))
    for path in before:
        os.utime(path, (long_ago, long_ago), follow_symlinks=not path.is_symlink())
    remove_old(repository, keep_days=1)
    assert before - set(item.rglob("*")) == {item / name for name in (*remains, "b.unfinished")}


# -- Object Lock -------------------------------------------------------------------------------------------------------


@pytest.mark.promise
@pytest.mark.parametrize("demands_checksums", [True, False])
def test_uploads_have_checksums_only_if_the_bucket_demands_them(
    memory_bucket: MemoryBucket, tmp_path: Path, demands_checksums: bool
) -> None:
    memory_bucket.demands_checksums = demands_checksums
    repository = BackupRepository(open_storage(memory_bucket.address))
    expired = write(repository, 0, "a")
    write(repository, 1, "B", incremental=False)
    write(repository, 2, "c")
    restarted = BackupRepository(open_storage(memory_bucket.address))
    assert remove_old(restarted, keep_days=0.5) == [expired.id]
    assert not any(expired.id in key for key in memory_bucket.objects)
    assert texts(restarted, tmp_path) == ["B", "c"]
    assert "AWS_REQUEST_CHECKSUM_CALCULATION" not in os.environ


@pytest.mark.slow
def test_a_large_file_is_not_sent_twice_to_a_bucket_with_object_lock(
    memory_bucket: MemoryBucket, tmp_path: Path
) -> None:
    memory_bucket.demands_checksums = True
    repository = BackupRepository(open_storage(memory_bucket.address))
    size = 3 * storage.FIRST_PART_BYTES
    write(repository, 0, "x" * size)
    assert [len(text) for text in texts(repository, tmp_path)] == [size]
    assert 0 < memory_bucket.refused_bytes <= storage.FIRST_PART_BYTES


def test_the_variable_that_turns_checksums_off_is_named(
    memory_bucket: MemoryBucket, monkeypatch: pytest.MonkeyPatch
) -> None:
    memory_bucket.demands_checksums = True
    monkeypatch.setenv("AWS_REQUEST_CHECKSUM_CALCULATION", "when_required")
    with pytest.raises(BackupAddressError, match="Remove AWS_REQUEST_CHECKSUM_CALCULATION=when_required"):
        write(BackupRepository(open_storage(memory_bucket.address)), 0, "a")


@pytest.mark.promise
def test_a_locked_backup_keeps_its_base_but_no_older_backups(memory_bucket: MemoryBucket) -> None:
    repository = BackupRepository(open_storage(memory_bucket.address))
    ids = [write(repository, day, str(day), incremental=day % 2 == 1).id for day in range(5)]
    memory_bucket.locked = {key for key in memory_bucket.objects if ids[3] in key}
    with pytest.raises(BackupAddressError, match="locked"):
        remove_old(repository, keep_days=0)
    assert repository.ids("databases", "Spade") == ids[2:]
