"""Copy of the metadata that every node keeps on its disk, for the recovery of a cluster that has lost its majority.

It is written completely or not at all, and has a checksum. The previous copy is retained until the new one is in place.

>>> from tempfile import TemporaryDirectory
>>> with TemporaryDirectory() as folder:
...     write_snapshot(Path(folder) / "snapshot.json", [Entry("members", b"n1", 7)], 9)
...     print(read_snapshot(Path(folder) / "snapshot.json").revision)
9
"""

from __future__ import annotations

import base64
import binascii
import json
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Any

from app_framework._internal.files.disk import replace_file
from app_framework.cluster.errors import ClusterDataError
from app_framework.cluster.state.registry import KEY, Registry
from app_framework.cluster.store.interface import Change, Entry

VOTER_STARTS = "starts"
"""The key of the list of starts once voters have the metadata, and the prefix of an entry for each start."""
PASSING = ("cmd", "distribution", "folders", "task", VOTER_STARTS)
"""The prefixes of entries that nodes write again by themselves, so nobody misses the other one."""
FORMAT = 1
SNAPSHOT_BYTES_MAX = 1 << 30
"""The largest file that is read. A registry has some hundred kilobytes."""
PREVIOUS = ".previous"

_ACTION = "Recover on another member, or from a backup of its folder"


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The metadata at one moment."""

    entries: tuple[Entry, ...]  # the entries in the order of their keys
    revision: int  # the newest revision that they contain
    # The revisions of the last deletions by key. Copies of earlier versions of this program have none.
    deleted: Mapping[str, int] = field(default_factory=dict)
    followed: int = 0  # the revision up to which no write is missing; 0 in copies of earlier versions

    def entry(self, key: str) -> Entry | None:
        """Return one entry."""
        return next((entry for entry in self.entries if entry.key == key), None)

    def after(self, changes: Iterable[Change]) -> Snapshot:
        """Return the metadata with the later writes of a store that has the same history."""
        entries = {entry.key: entry for entry in self.entries}
        deleted = {**self.deleted}
        followed = self.followed
        for change in changes:
            key = change.key
            followed = max(followed, change.revision)
            if change.revision > max(self.followed, entries[key].revision if key in entries else deleted.get(key, 0)):
                if change.value is None:
                    entries.pop(key, None)
                    deleted[key] = change.revision
                else:
                    entries[key] = Entry(key, change.value, change.revision)
                    deleted.pop(key, None)
        return Snapshot(tuple(entries[key] for key in sorted(entries)), max(self.revision, followed), deleted, followed)

    def save(self, path: Path) -> None:
        """Write the snapshot; see `write_snapshot`."""
        write_snapshot(path, self.entries, self.revision, self.deleted, self.followed)


EMPTY_SNAPSHOT = Snapshot((), 0)


def write_snapshot(
    path: Path, entries: Iterable[Entry], revision: int, deleted: Mapping[str, int] = {}, followed: int = 0
) -> None:
    """Replace the snapshot. The previous one is kept beside it.

    Raises:
        ClusterDataError: the folder cannot be written. The snapshot has not changed.
    """
    content = _content(entries, revision) | {"deleted": dict(deleted), "followed": followed}
    document = {"format": FORMAT, "sha256": _checksum(content), "content": content}
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        _keep(path)
        replace_file(path, json.dumps(document).encode())
    except OSError as error:
        raise ClusterDataError(
            str(path), error.strerror or str(error), "Free up disk space, or correct the permissions of the folder"
        ) from error


def read_snapshot(path: Path) -> Snapshot:
    """Read the snapshot, or the previous one if it is damaged.

    Raises:
        ClusterDataError: there is no snapshot, or both are damaged.
    """
    failure: ClusterDataError | None = None
    for candidate in (path, _locate_previous(path)):
        try:
            return _read(candidate)
        except ClusterDataError as error:
            failure = failure or error
    assert failure is not None
    raise failure


def find_snapshot(path: Path, cluster_uid: str) -> Snapshot | None:
    """Return the snapshot if it can be read and is of this cluster. A node may have had another cluster before."""
    with suppress(ClusterDataError):
        snapshot = read_snapshot(path)
        entry = snapshot.entry(KEY)
        if entry is not None and Registry.from_bytes(entry.value).cluster_uid == cluster_uid:
            return snapshot
    return None


def _read(path: Path) -> Snapshot:
    try:
        with path.open("rb") as file:
            text = file.read(SNAPSHOT_BYTES_MAX + 1)
    except FileNotFoundError:
        raise ClusterDataError(str(path), "there is no snapshot", _ACTION) from None
    except OSError as error:
        raise ClusterDataError(
            str(path), error.strerror or str(error), "Correct the permissions of the file"
        ) from error
    if len(text) > SNAPSHOT_BYTES_MAX:
        raise ClusterDataError(str(path), f"it has more than {SNAPSHOT_BYTES_MAX:,} bytes", _ACTION)
    try:
        document = json.loads(text)
        number = document["format"]
        content = document["content"]
        checksum = document["sha256"]
    except ValueError, KeyError, TypeError:
        raise ClusterDataError(str(path), "it is damaged: this is not a whole snapshot", _ACTION) from None
    if number != FORMAT:
        raise ClusterDataError(
            str(path), f"it has format {number!r}, this version reads {FORMAT}", "Use the version that wrote it"
        )
    if _checksum(content) != checksum:
        raise ClusterDataError(str(path), "it is damaged: its checksum does not match its content", _ACTION)
    try:
        entries = tuple(Entry(key, base64.b64decode(value), revision) for key, value, revision in content["entries"])
        return Snapshot(entries, content["revision"], content.get("deleted", {}), content.get("followed", 0))
    except ValueError, KeyError, TypeError, binascii.Error:
        raise ClusterDataError(str(path), "it is damaged: its entries cannot be read", _ACTION) from None


def _content(entries: Iterable[Entry], revision: int) -> dict[str, Any]:
    ordered = sorted(entries, key=lambda entry: entry.key)
    return {
        "revision": revision,
        "entries": [[entry.key, base64.b64encode(entry.value).decode(), entry.revision] for entry in ordered],
    }


def _checksum(content: object) -> str:
    return sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()


def _locate_previous(path: Path) -> Path:
    return path.with_name(path.name + PREVIOUS)


def _keep(path: Path) -> None:
    """Keep the old file under a second name, which is a hard link. Without hard links it is simply replaced."""
    with suppress(OSError):
        _locate_previous(path).unlink(missing_ok=True)
        os.link(path, _locate_previous(path))
