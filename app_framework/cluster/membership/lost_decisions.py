"""Restores metadata that the consensus store of a small cluster has lost, because its disk is from an earlier time.

With one or two voting machines, one SQLite file has the metadata. A snapshot of its disk lacks the newest changes, and
the node that has it cannot know that. The other nodes have copies. So the store lists its starts, each with the
revision before it. A copy that has later revisions, and not this start, has changes that are lost. The node with the
copy writes them again before it uses the store. What was decided anew in the meantime stays, and the other change is
saved in a file.
"""

from __future__ import annotations

import asyncio
import json
import logging
import secrets
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from app_framework._internal.text.json_text import parse, write
from app_framework.cluster.errors import ConflictError, NoQuorumError, StoreMovedError
from app_framework.cluster.state.registry import KEY, LeaderLease, Registry
from app_framework.cluster.state.view import UNTAGGED
from app_framework.cluster.store.deletions import (
    deletion_key,
    find_live_id,
    revoke_deletion,
)
from app_framework.cluster.store.interface import ConsensusStore, Entry
from app_framework.cluster.store.records import change_record, write_record
from app_framework.cluster.store.remote import RemoteConsensusStore
from app_framework.cluster.store.snapshot import PASSING, Snapshot
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.errors import FrameworkError, UserError

_logger = logging.getLogger("app_framework.cluster.lost_decisions")

RETRY_S = 0.1
STARTS = "folders.store"
"""The key of the list of starts. Each has an id, and the last revision before it."""
STARTS_RETAINED = 100
TOGETHER = ("documents.transactions", "documents.values")
"""The prefixes of entries that count each other. Those of one database are all kept, or all written again."""
PROGRESS = "progress"
"""The field of subscriptions and tasks with the changes that were delivered."""
DECIDED_BY_PEOPLE = ("query", "document", "settings", "replication_factor", "is_dynamic", "is_deleted")
"""The fields of records that nobody misses if they are equal. Nodes decide the others again from what they have."""


@dataclass(frozen=True, slots=True)
class Returned:
    """The result of `bring_back`."""

    count: int = 0  # the number of restored entries
    others: Sequence[Entry] = ()  # the lost entries whose keys have other values now


async def note_start(store: ConsensusStore, revision: int) -> None:
    """Add a start to the list of a store.

    Args:
        store: the store.
        revision: its last revision before the start.
    """
    entry = await store.get(STARTS)
    starts = [*_read_starts(entry), (secrets.token_hex(8), revision)][-STARTS_RETAINED:]
    value = json.dumps(starts).encode()
    await write_record(store, STARTS, value, entry.revision if entry else 0)


async def bring_back(store: LocalConsensusStore | RemoteConsensusStore, known: Snapshot, node: str = "") -> Returned:
    """Write the metadata again that a store has lost. After an error, another attempt continues.

    Args:
        store: the store.
        known: the copy of a node.
        node: the name of that node.

    Raises:
        NoQuorumError: the store cannot be reached.
    """
    if (noted := known.entry(STARTS)) is None:
        return Returned()  # the copy is of an earlier version of this program, or not complete yet
    seen = {id_ for id_, _ in _read_starts(noted)}
    starts = _read_starts(await store.get(STARTS))
    since = next((revision for id_, revision in starts if id_ not in seen and revision < known.revision), None)
    if since is None:
        return Returned()
    await store.continue_after(known.revision)  # so everything that is written from now on is new for every node
    present = {entry.key: entry for entry in await store.entries()}
    founder = Registry.from_bytes(present[KEY].value).founder if KEY in present else ""
    returned = await _restore_entries(store, known, present, since, founder)
    await mark_folders_ahead(store, known, node)
    return returned


async def mark_folders_ahead(store: ConsensusStore, known: Snapshot, node: str) -> None:
    """Notify the tables and databases of a node that they may have acknowledged writes which the other nodes lack.

    They notice that by an age in the store that is below their own (see `FolderAge`). But an age grows only a few times
    a minute, so a store that has lost only the last seconds may still have the right one.
    """

    def lower(own: int, entry: Entry | None) -> bytes | None:
        if entry is None or int(entry.value) > own:  # a larger age shows that the folder is an earlier copy itself
            return entry.value if entry else None
        return b"%d" % min(int(entry.value), own - 1)

    for entry in known.entries:
        if entry.key.startswith("folders.") and entry.key.endswith(f".{node.encode().hex()}"):
            await change_record(store, entry.key, partial(lower, int(entry.value)))


async def _restore_entries(
    store: ConsensusStore, known: Snapshot, present: Mapping[str, Entry], since: int, earlier_node: str
) -> Returned:
    """Write the entries of a copy again that a store has lost, unless they have changed there since.

    Args:
        store: the store, whose revisions continue after those of the copy.
        known: the copy of a node.
        present: the entries of the store by key.
        since: the last revision that the store and the copy have in common.
        earlier_node: the node that has the earlier disk.
    """
    former = {entry.key: entry for entry in known.entries}
    lost = {key for key, entry in former.items() if entry.revision > since}
    lost |= {key for key, revision in known.deleted.items() if revision > since}
    new = {
        _find_unit(key)
        for key, entry in present.items()
        if entry.revision > since and not (key in lost and key in former and former[key].value == entry.value)
    }
    for key, entry in [*former.items()]:
        if key.startswith("folders.") and key != STARTS:
            # The other folders on this disk are earlier ones, too. Their node notices that by a larger age here. The
            # other nodes notice by a smaller age that the store is an earlier one.
            lost.discard(key)
            if key.endswith(f".{earlier_node.encode().hex()}"):
                age = max(int(version.value) for version in (entry, present.get(key, entry))) + 1
                former[key] = Entry(key, str(age).encode(), entry.revision)
                lost.add(key)
    count = 0
    others = list[Entry]()
    for key in sorted(lost):
        id_ = find_live_id(present.get(key))
        mine = former.get(key)
        is_deleted = deletion_key(id_) in former or (mine is not None and _fields(mine.value).get("id") == id_)
        if id_ and id_ != find_live_id(mine) and is_deleted:  # clients may have written to it since it came back
            await revoke_deletion(store, id_)
            lost.discard(deletion_key(id_))
            if key not in new:
                others += [
                    entry for entry in present.values() if entry.revision > since and id_ in entry.key.split(".")[2:]
                ]
    for key in sorted(lost | {key for key, entry in present.items() if entry.revision > since}):
        is_new = _find_unit(key) in new
        # Nodes that have not stopped wait for later revisions, so what is new is written although it is the same.
        until = known.revision if is_new else 0
        returned = await _restore_entry(store, key, present.get(key), former.get(key), is_new=is_new, until=until)
        count += returned.count
        if key in lost:
            others += returned.others
    return Returned(count, others)


class StoreComparison:
    """Comparison of the founder's store with the copy of another node, at each start of one of them.

    Args:
        node: the name of this node.
        founder: the name of the founder.
        store: opens the store.
        known: returns the copy of this node.
        keep: saves lost entries whose keys have other values now, and returns the path of their file.
    """

    def __init__(
        self,
        node: str,
        founder: str,
        store: Callable[[], RemoteConsensusStore],
        known: Callable[[], Snapshot | None],
        keep: Callable[[Sequence[Entry]], Path],
    ) -> None:
        self.done = asyncio.Event()
        """Set while the store has all metadata that this node knows."""
        self._node = node
        self._founder = founder
        self._store = store
        self._known = known
        self._keep = keep
        self._process = ""
        self._begin = asyncio.Event()
        self.has_begun = False
        """Whether it runs."""

    def check(self) -> None:
        """Refuse to use the store before the end of the comparison.

        Raises:
            NoQuorumError: it has not ended.
        """
        if not self.done.is_set():
            raise NoQuorumError(f"node {self._founder!r}, which holds the decisions, has not been compared yet")

    def note_process(self, process: str) -> None:
        """Compare again if the founder runs as another process than before."""
        if self._process not in ("", process):
            self._begin.set()
        self._process = process

    async def run(self) -> None:
        """Compare whenever that is due, until cancelled."""
        self.has_begun = True
        while True:
            store = self._store()
            try:
                with suppress(StoreMovedError):  # voting servers have the metadata now
                    if (known := self._known()) is not None:
                        self._report(await bring_back(store, known, self._node))
            except (FrameworkError, UserError, OSError) as error:
                _logger.debug("the cluster metadata is compared later: %s", error)
                await asyncio.sleep(RETRY_S)
                continue
            finally:
                await store.close()
            self.done.set()
            await self._begin.wait()
            self._begin.clear()
            self.done.clear()

    def _report(self, returned: Returned) -> None:
        if returned.count or returned.others:
            _logger.warning(
                "node %s started from an old snapshot, which lacked cluster metadata; it has %d entries again",
                self._founder, returned.count,
            )  # fmt: skip
        if returned.others:
            _logger.warning(
                "%d entries have changed there since, and their other values are saved in %s",
                len(returned.others), self._keep(returned.others),
            )  # fmt: skip


async def _restore_entry(
    store: ConsensusStore, key: str, there: Entry | None, mine: Entry | None, *, is_new: bool, until: int
) -> Returned:
    """Write the value that an entry should have, unless it has it in a revision after `until`.

    Args:
        store: the store.
        key: the key of the entry.
        there: the entry of the store.
        mine: the entry of the copy.
        is_new: whether the store has changed it since.
        until: the revision.
    """
    while True:
        if is_new:
            value = _merge_entry(there, mine) if there is not None else None
        else:
            value = mine.value if mine is not None else None
        is_current = (there and there.value) == value and (there is None or there.revision > until)
        try:
            if not is_current:
                await write_record(store, key, value if there else value or b"", there.revision if there else 0)
        except ConflictError:
            there = await store.get(key)
            is_new = True
        else:
            if is_new and mine is not None and _is_missed(mine, there):
                return Returned(others=[mine])
            return Returned(count=int(not is_current and not is_new))


def _read_starts(entry: Entry | None) -> list[tuple[str, int]]:
    return [(id_, revision) for id_, revision in json.loads(entry.value)] if entry is not None else []


def _find_unit(key: str) -> str:
    """Return what stands for an entry and those that belong to it."""
    prefix, _, rest = key.partition(".")
    kind, _, rest = rest.partition(".")
    return f"{TOGETHER[0]}.{rest.partition('.')[0]}" if f"{prefix}.{kind}" in TOGETHER else key


def _is_missed(lost: Entry, there: Entry | None) -> bool:
    """Return whether a lost decision says something that its entry does not say now."""
    if lost.key == KEY or lost.key.partition(".")[0] in PASSING:
        return False
    fields = _fields(lost.value)
    present = _fields(there.value) if there is not None else {}
    if there is None or not (decided := [name for name in DECIDED_BY_PEOPLE if name in fields]):
        return there is None or lost.value != there.value
    return any(fields[name] != present.get(name) for name in decided)


def _fields(value: bytes) -> Mapping[str, Any]:
    try:
        found = parse(value)
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}


def _merge_entry(there: Entry, mine: Entry | None) -> bytes:
    """Return the value of an entry that was changed since, from what a copy has."""
    if mine is None or there.key == STARTS:
        return there.value
    if there.key == KEY:
        return merged_registry(Registry.from_bytes(there.value), Registry.from_bytes(mine.value)).as_bytes()
    if there.key.startswith("folders."):
        return max(there.value, mine.value, key=int)
    present = _fields(there.value)
    former = _fields(mine.value)
    if PROGRESS in present and PROGRESS in former:
        # Lost changes have the same numbers as new ones, so the new progress would leave them out.
        return write({**present, PROGRESS: former[PROGRESS]}).encode()
    return there.value


def merged_registry(present: Registry, lost: Registry) -> Registry:
    """Return the registry with the members that it has lost, in a new term."""
    known = {member.id: member for member in present.members}
    tags = {member.tag for member in present.members}
    returned = [
        replace(member, tag=UNTAGGED if member.tag in tags else member.tag)
        for member in lost.members
        if member.id not in known
    ]
    # A member with another folder has lost the former one.
    newest: Mapping[str, str] = {member.id: member.uid for member in lost.members if member.id != present.founder}
    updated = [replace(member, uid=newest.get(member.id, member.uid)) for member in present.members]
    return replace(
        present,
        term=max(present.term, lost.term),
        lease=LeaderLease(successor=present.founder),
        epoch=max(present.epoch, lost.epoch) + 1,
        members=(*updated, *returned),
        tags_given=max(present.tags_given, lost.tags_given),
        servers_named=max(present.servers_named, lost.servers_named),
    )
