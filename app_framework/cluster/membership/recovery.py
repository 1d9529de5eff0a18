"""Recovery of a cluster whose majority is lost for good, as a cluster of one node.

An operator starts it, and the node must not run. The node's own copy of the decisions becomes the store of a cluster of
one node, in a new term and without the other members. It is a new cluster with the old name. Nodes of the old cluster
are refused until their folders are emptied, because their data may differ.
"""

from __future__ import annotations

import secrets
from dataclasses import dataclass, replace
from pathlib import Path

from app_framework._internal.data_files import Evidence, delete_data
from app_framework.cluster.errors import ClusterDataError
from app_framework.cluster.identity import NodeFolder, NodeIdentity, cluster_folder
from app_framework.cluster.membership.store_repair import find_damage
from app_framework.cluster.state.registry import KEY, LeaderLease, Member, Registry
from app_framework.cluster.store.snapshot import read_snapshot
from app_framework.cluster.store.sqlite import LocalConsensusStore

REVISION_LEAP = 1_000_000
"""Distance to the new revisions, because the lost majority may have used more revisions than the copy has."""


@dataclass(frozen=True, slots=True)
class Recovery:
    """Result of a recovery."""

    node: str  # the only node of the cluster
    cluster_id: str  # the name of the cluster
    term: int  # the last term in the copy. The next leader gets a later one.
    entries: int  # the number of recovered entries
    revision: int  # the newest revision in the copy
    struck: tuple[str, ...]  # the members that were removed


def recover(data_dir: Path, cluster_id: str) -> Recovery:
    """Make the node of a data folder a cluster of one node.

    Args:
        data_dir: ``app.data-dir`` of a node that does not run.
        cluster_id: the name of the cluster, as a confirmation by the operator.

    Raises:
        ClusterDataError: the folder is in use, has no cluster or another one, or its copy is damaged.
    """
    path = cluster_folder(data_dir)
    if not (path / "node.json").exists():
        raise ClusterDataError(str(path), "no node has been there", "Name the node's data folder with --data-dir")
    folder = NodeFolder(path)
    try:
        return _recover(folder, folder.identity(None, ""), cluster_id)
    finally:
        folder.close()


def _recover(folder: NodeFolder, identity: NodeIdentity, cluster_id: str) -> Recovery:
    if identity.cluster_id != cluster_id:
        raise ClusterDataError(
            str(folder.path), f"it holds cluster {identity.cluster_id!r}, not {cluster_id!r}", "Give that cluster's id"
        )
    entries, revision = _newest_copy(folder, identity)
    document = next((value for key, value in entries if key == KEY), None)
    if document is None:
        raise ClusterDataError(str(folder.path), "its copy holds no registry", "Recover on another member")
    before = Registry.from_bytes(document)
    me = before.member(identity.name)
    if me is None:
        raise ClusterDataError(
            str(folder.path), f"node {identity.name!r} was not a member when the copy was made", "Recover on a member"
        )
    after = _alone(before, me)
    _replace_store(folder, [(key, value) for key, value in entries if key != KEY], after, revision)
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
    struck = tuple(each.id for each in before.members if each.id != identity.name)
    return Recovery(identity.name, cluster_id, before.term, len(entries), revision, struck)


def _newest_copy(folder: NodeFolder, identity: NodeIdentity) -> tuple[list[tuple[str, bytes]], int]:
    """Return the newest entries and their revision.

    They come from the founder's own store if it has the decisions and is not damaged, else from the snapshot.
    """
    if identity.has_decisions and not find_damage(folder.store_path, has_decisions=True):
        store = LocalConsensusStore(folder.store_path)
        try:
            rows = [(row.key, row.value) for row in store.rows() if row.value is not None]
            return rows, store.last_revision
        finally:
            store.close_now()
    snapshot = read_snapshot(folder.snapshot_path)
    return [(entry.key, entry.value) for entry in snapshot.entries], snapshot.revision


def _alone(before: Registry, me: Member) -> Registry:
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


def _replace_store(folder: NodeFolder, entries: list[tuple[str, bytes]], registry: Registry, revision: int) -> None:
    draft = folder.store_path.with_suffix(".recovered")
    for stale in folder.path.glob(f"{draft.name}*"):
        stale.unlink()
    store = LocalConsensusStore(draft, first_revision=revision + REVISION_LEAP)
    store.import_rows([*entries, (KEY, registry.as_bytes())])
    store.close_now()
    for old in folder.path.glob(f"{folder.store_path.name}*"):
        delete_data(old, Evidence("deleted", folder.store_path.name))  # the operator has confirmed the recovery
    draft.replace(folder.store_path)
