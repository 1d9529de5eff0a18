"""Opening of a node's own SQLite store, which is rebuilt if it is damaged.

Only the founder of a cluster of one or two voting machines has metadata in it. Its copy of the metadata then takes
the place of the file. That is an earlier state at worst, and the other nodes bring back the rest (`lost_decisions`).
"""

from __future__ import annotations

import logging
import sqlite3
from contextlib import closing
from pathlib import Path

from app_framework._internal.system.terminal import quote_argument
from app_framework.cluster.errors import ClusterDataError
from app_framework.cluster.identity import NodeFolder, NodeIdentity
from app_framework.cluster.membership.conflicts import DAMAGED_STORE, conflicts_folder, keep_conflicts
from app_framework.cluster.state.registry import KEY
from app_framework.cluster.store.snapshot import Snapshot, find_snapshot
from app_framework.cluster.store.sqlite import LocalConsensusStore

_logger = logging.getLogger("app_framework.cluster.store_repair")

_DAMAGES = ("SQLITE_CORRUPT", "SQLITE_NOTADB")


def open_store(folder: NodeFolder, identity: NodeIdentity) -> LocalConsensusStore:
    """Open the store of a node, and rebuild it first if it is damaged.

    Raises:
        ClusterDataError: it cannot be opened, or it is damaged and no other node can confirm a rebuilt one.
    """
    path = folder.store_path
    known = find_snapshot(folder.snapshot_path, identity.cluster_uid) if identity.has_metadata else None
    damage = find_damage(path, has_metadata=identity.has_metadata)
    if not damage and known is not None and _read_last_revision(path) < known.revision:
        damage = "it lacks the newest decisions"
    elif damage and identity.has_metadata and (known is None or len(identity.peers) < 2):
        copy = f"This node has a copy of the decisions (--data-dir {quote_argument(folder.path.parent)})"
        if known is None:
            copy = "This node has no copy of the decisions, but the other nodes of its cluster have one"
        raise ClusterDataError(str(path), damage, f"{copy}. A damaged file can be recovered with 'af cluster recover'")
    if damage:
        _rebuild(folder, known, damage)
    return LocalConsensusStore(path)


def find_damage(path: Path, *, has_metadata: bool) -> str:
    """Return what is wrong with the file of a store; empty if nothing is, or if the disk is the cause."""
    if not path.exists():
        return "it is missing" if has_metadata else ""
    try:
        with closing(sqlite3.connect(path)) as db:
            (result,) = db.execute("PRAGMA integrity_check(1)").fetchone()
            if result != "ok":
                return f"SQLite says: {' '.join(result.split())}"
            is_store = db.execute("SELECT 1 FROM sqlite_master WHERE name = 'entry'").fetchone()
            if has_metadata and not (is_store and db.execute("SELECT 1 FROM entry WHERE key = ?", (KEY,)).fetchone()):
                return "it has no decisions"
    except sqlite3.Error as error:
        return f"SQLite says: {error}" if error.sqlite_errorname.startswith(_DAMAGES) else ""
    return ""


def _read_last_revision(path: Path) -> int:
    store = LocalConsensusStore(path)
    try:
        return store.last_revision
    finally:
        store.close_now()


def _rebuild(folder: NodeFolder, known: Snapshot | None, damage: str) -> None:
    """Quarantine the files of the store, and write a new one from a copy of the metadata, if the node needs any."""
    path = folder.store_path
    draft = folder.store_path.with_suffix(".rebuilt")
    if known is not None:
        for stale in folder.path.glob(f"{draft.name}*"):
            stale.unlink()
        store = LocalConsensusStore(draft, first_revision=known.revision + 1)
        store.import_entries(known.entries)
        store.close_now()
        note = {"file": str(path), "damage": damage, "revision": known.revision}
        keep_conflicts(conflicts_folder(folder.path.parent), DAMAGED_STORE, [note])
    for file in folder.path.glob(f"{path.name}*"):
        file.replace(file.with_name(f"damaged-{file.name}"))
    if known is not None:
        draft.replace(path)
    source = "is rebuilt from the copy of the decisions" if known else "is replaced; other nodes have the decisions"
    _logger.warning("%s is damaged (%s), and %s", path, damage, source)
