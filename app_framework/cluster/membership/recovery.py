"""The two commands of an operator for the folder of a stopped node. Both quarantine stores, and delete none.

`recover` makes the node's metadata that of a cluster of one node, in a new term. It is a new cluster with the old
name. Nodes of the old one are refused until their folders are emptied, because their data may differ.
`replace_store` gives the node's metadata up, so that it fetches that of the majority.
"""

from __future__ import annotations

import asyncio
import itertools
import secrets
import time
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path

from app_framework._internal.system.durability import sync
from app_framework.cluster.errors import ClusterDataError, brief
from app_framework.cluster.identity import NodeFolder, NodeIdentity, cluster_folder
from app_framework.cluster.membership.conflicts import DECISIONS, EARLIER_DISKS, conflicts_folder, keep_entries
from app_framework.cluster.membership.store_repair import find_damage
from app_framework.cluster.state.registry import KEY, LeaderLease, Member, Registry
from app_framework.cluster.store.interface import RECOVERED, Entry
from app_framework.cluster.store.snapshot import (
    EMPTY_SNAPSHOT,
    PASSING,
    VOTER_STARTS,
    Snapshot,
    find_snapshot,
    read_snapshot,
)
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.errors import FrameworkError

REVISION_LEAP = 1_000_000
"""Distance to the new revisions, because the lost majority may have used more revisions than the copy has."""
DROPPED = (KEY, VOTER_STARTS, "session", "session-details")
"""The prefixes of entries that are not recovered. The lost majority may have ended any session."""


@dataclass(frozen=True, slots=True)
class Recovery:
    """Result of a recovery."""

    node: str  # the only node of the cluster
    cluster_id: str  # the name of the cluster
    term: int  # the last term in the copy. The next leader gets a later one.
    entries: int  # the number of recovered entries
    revision: int  # the newest revision in the copy
    struck: tuple[str, ...]  # the members that were removed
    source: str  # the files that had the entries


def recover(data_dir: Path, cluster_id: str, binary: Path | None = None) -> Recovery:
    """Make the node of a data folder a cluster of one node.

    Args:
        data_dir: ``app.data-dir`` of a node that does not run.
        cluster_id: the name of the cluster, as a confirmation by the operator.
        binary: the configured nats-server program.

    Raises:
        ClusterDataError: the folder is in use, has no cluster or another one, or its copy is damaged.
    """
    with closing(_open_folder(data_dir)) as folder:
        return _recover(folder, folder.identity(None, ""), cluster_id, binary)


def replace_store(data_dir: Path, binary: Path | None = None) -> Path:
    """Quarantine the stores of a node's voting servers, and return their new folder. See `recover` for arguments."""
    with closing(_open_folder(data_dir)) as folder:
        identity = folder.identity(None, "")
        if identity.place == "sqlite":
            action = "If its decisions are damaged, run 'af cluster recover'"
            raise ClusterDataError(str(folder.path), "its cluster has no voting servers", action)
        if not folder.diverged_path.exists():
            return _quarantine(folder, _list_stores(folder, identity))
        known, _ = _read_metadata(folder, identity, binary)
        _keep_for_people(folder, EARLIER_DISKS, known.entries)
        known.save(folder.replaced_path)
        copies = folder.path.glob(f"{folder.snapshot_path.name}*")
        return _quarantine(folder, [*_list_stores(folder, identity), *copies, folder.diverged_path])


def _open_folder(data_dir: Path) -> NodeFolder:
    path = cluster_folder(data_dir)
    if not (path / "node.json").exists():
        raise ClusterDataError(str(path), "no node has been there", "Name the node's data folder with --data-dir")
    return NodeFolder(path)


def _recover(folder: NodeFolder, identity: NodeIdentity, cluster_id: str, binary: Path | None) -> Recovery:
    if identity.cluster_id != cluster_id:
        raise ClusterDataError(
            str(folder.path), f"it holds cluster {identity.cluster_id!r}, not {cluster_id!r}", "Give that cluster's id"
        )
    known, source = _read_metadata(folder, identity, binary)
    if (document := known.entry(KEY)) is None:
        raise ClusterDataError(str(folder.path), "its copy holds no registry", "Recover on another member")
    before = Registry.from_bytes(document.value)
    me = before.member(identity.name)
    if me is None:
        raise ClusterDataError(
            str(folder.path), f"node {identity.name!r} was not a member when the copy was made", "Recover on a member"
        )
    after = _build_single_node_registry(before, me)
    known.save(folder.snapshot_path)  # an interrupted recovery is retried from there
    draft = _write_draft(folder, known, after)
    former = sorted(folder.path.glob(f"{folder.store_path.name}*"))
    _quarantine(folder, [*_list_stores(folder, identity), *former, folder.diverged_path, folder.replaced_path])
    draft.replace(folder.store_path)
    folder.remember(
        replace(
            identity.alone(),
            cluster_id=cluster_id,
            cluster_uid=after.cluster_uid,
            key=secrets.token_hex(32),
            founder=identity.name,
            founder_uid=identity.uid,
        )
    )
    struck = tuple(member.id for member in before.members if member.id != identity.name)
    return Recovery(identity.name, cluster_id, before.term, len(known.entries), known.revision, struck, source)


def _read_metadata(folder: NodeFolder, identity: NodeIdentity, binary: Path | None) -> tuple[Snapshot, str]:
    """Return the newest metadata of a node, and its source. Its copy may lag, and its store may have gaps."""
    if identity.has_metadata and not find_damage(folder.store_path, has_metadata=True):
        store = LocalConsensusStore(folder.store_path)
        try:
            return Snapshot(tuple(store.known()), store.last_revision), str(folder.store_path)
        finally:
            store.close_now()
    path = next(filter(Path.exists, (folder.diverged_path, folder.replaced_path)), folder.snapshot_path)
    if not (stores := _list_stores(folder, identity)):
        return read_snapshot(path), str(path)
    from app_framework.cluster.backends.voter_files import read_voter_files  # imports the client library of NATS
    from app_framework.messaging.server_binary import find_binary

    copy = find_snapshot(path, identity.cluster_uid)
    known = copy or EMPTY_SNAPSHOT
    for store_path in stores:
        try:
            known = known.after(
                asyncio.run(read_voter_files(store_path.resolve(), find_binary(binary))).changes.values()
            )
        except (FrameworkError, OSError) as error:
            raise ClusterDataError(
                str(store_path), brief(error), "Check its permissions and the free disk space"
            ) from error
    if copy is not None and path != folder.snapshot_path:
        # The copy has the store as of the node's start. If the server has met the majority since, later writes may
        # be of either history.
        _keep_for_people(folder, DECISIONS, sorted({*known.entries} - {*copy.entries}, key=lambda entry: entry.key))
        known = copy
    return known, " and ".join(map(str, [*stores, path] if copy else stores))


def _list_stores(folder: NodeFolder, identity: NodeIdentity) -> list[Path]:
    return [path for server in identity.servers if (path := folder.path / "nats" / server.name).exists()]


def _keep_for_people(folder: NodeFolder, name: str, entries: Iterable[Entry]) -> None:
    if lasting := [entry for entry in entries if entry.key.partition(".")[0] not in (*PASSING, KEY)]:
        keep_entries(conflicts_folder(folder.path.parent), name, lasting)


def _quarantine(folder: NodeFolder, paths: Iterable[Path]) -> Path:
    """Move files into a new folder, and return it."""
    target = next(path for number in itertools.count(1) if not (path := folder.path / f"set-aside-{number}").exists())
    target.mkdir()
    for path in filter(Path.exists, paths):
        path.rename(target / path.name)
        sync(target)
        sync(path.parent)
    return target


def _build_single_node_registry(before: Registry, me: Member) -> Registry:
    member = replace(me, votes=True, status="ACTIVE", stopped=False, epoch=before.epoch + 1)
    return replace(
        before,
        cluster_uid=secrets.token_hex(16),
        lease=LeaderLease(),
        epoch=before.epoch + 1,
        members=(member,),
        servers=(),
        founder=me.id,
    )


def _write_draft(folder: NodeFolder, known: Snapshot, registry: Registry) -> Path:
    draft = folder.store_path.with_suffix(".recovered")
    for stale in folder.path.glob(f"{draft.name}*"):
        stale.unlink()
    rows = {entry.key: entry.value for entry in known.entries if entry.key.partition(".")[0] not in DROPPED}
    rows[RECOVERED] = b"%d" % (time.time_ns() // 1000)
    store = LocalConsensusStore(draft, first_revision=known.revision + REVISION_LEAP)
    store.import_rows([*rows.items(), (KEY, registry.as_bytes())])
    store.close_now()
    return draft
