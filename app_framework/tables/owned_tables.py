"""Keyed tables whose partitions have owners: the files of this node, and the replicas in them.

The owner of a partition alone reads and writes it. The node that leads spreads the partitions over all nodes, and
replaces owners that are dead.
"""

from __future__ import annotations

import asyncio
import functools
import json
import logging
import secrets
from collections import defaultdict
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.files.damage import quarantine
from app_framework.errors import ServiceUnavailableError
from app_framework.messaging.bus import Message
from app_framework.messaging.errors import MessengerError
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.service import Service
from app_framework.storage.folder_age import FolderAge
from app_framework.storage.soundness import WATCH_EVERY_S, DamagedFileError
from app_framework.storage.subjects import subject_of
from app_framework.tables.changes import Changes, TableChanges
from app_framework.tables.engine import Keys
from app_framework.tables.errors import PartitionUnavailableError, UnknownTableError, UnstableTableError
from app_framework.tables.file import TableFile
from app_framework.tables.forwarding import RETRY_S, ForwardingEngine
from app_framework.tables.nodes import Sizes, TableNodes
from app_framework.tables.operations import read_result, result_of, work_of
from app_framework.tables.partition import FeedPosition, PartitionRecord, Row, next_record, without_older_copy
from app_framework.tables.partition_messages import Addressed, Pull, read_messages, write_messages
from app_framework.tables.record import TableRecord, TableSettings
from app_framework.tables.registry import TableRegistry
from app_framework.tables.replicas import Outcome, TableReplicas
from app_framework.tables.requests import TableRequest, pack, unpack

_logger = logging.getLogger(__name__)

HANDED_OVER_AT_ONCE = 8
"""The number of partitions that go to a better owner at the same time. Their keys wait for it for about a second."""
LEAVE_S = 10.0
"""The longest time for which a planned stop waits until other nodes have copies of all partitions and own them."""
LIST_S = 1.0
"""The time in which a list finds the new owners of partitions that move."""


class OwnedTables(ForwardingEngine):
    """The tables whose partitions have owners.

    Args:
        nodes: the nodes with keyed tables.
        registry: the records of the tables.
        folder: the folder of the files.
        threads: the threads that write.
    """

    def __init__(self, nodes: TableNodes, registry: TableRegistry, folder: Path, threads: Executor) -> None:
        super().__init__(nodes, registry)
        self._folder = folder
        self._threads = threads
        self._replicas: dict[str, TableReplicas] = {}
        """The replicas of this node by table."""
        self._changes = TableChanges(nodes.name, self._replicas, registry.record, nodes.messenger)
        self._age = FolderAge(nodes.name, folder, "tables", "*.mark", lambda: registry.store)
        self._tasks = BackgroundTasks("keyed tables with owners")
        self._is_leaving = False
        self._damage: dict[Path, str] = {}  # the findings about files that have yet to be quarantined
        self._well_placed: dict[str, tuple[TableRecord, object]] = {}
        """The last record of each table that needed no change, with the situation of the nodes at that time."""

    # -- files of this node --------------------------------------------------------------------------------------------

    def begin(self) -> None:
        """Compare the folder with the consensus store. Without a cluster, that is in the folder, too."""
        if self.nodes.is_in_cluster:
            self._tasks.start(self._age.run(self._last_changes, lambda: None), "age")
        self._tasks.start(self._watch_files(), "checking files")

    async def _watch_files(self) -> None:
        while True:
            await asyncio.sleep(WATCH_EVERY_S)
            for name in tuple(self._replicas):
                if (replicas := self._replicas.get(name)) is not None:
                    await replicas.file.soundness.watch()

    def describe_loss(self, name: str) -> str:
        """Describe a lost file of this node that had the only copy of partitions, with a hint; empty if none."""
        replicas = self._replicas.get(name)
        record = self.registry.records.get(name)
        if replicas is None or record is None:
            return ""
        owners = (partition.owner for partition in record.partitions if len(partition.active) == 1)
        if not (count := sum(owner[0] == self.nodes.name and owner != replicas.id for owner in owners)):
            return ""
        return (
            f"table {name!r} has lost the only copy of {count} of its {len(record.partitions)} partitions, because "
            f"{replicas.file.path} was missing or damaged. Delete the table at this node with "
            f"'DELETE /tables/{name}?confirm={name}'. Then restore it from a backup with "
            f"'af restore --database {name}', or create it again to begin empty. Deleting it also drops the entries of "
            "its other partitions, and a backup lacks later changes"
        )

    def describe_position(self, name: str) -> str:
        """Return the file of a table on this node with the last change of each partition; empty without a file."""
        replicas = self._replicas.get(name)
        return f"{replicas.file.id} {[partition.state.end for partition in replicas.partitions]}" if replicas else ""

    async def serve(self, messenger: Messenger) -> Service:
        """Serve feeds on other nodes."""
        return await self._changes.serve(messenger)

    async def leave(self) -> None:
        """Let other nodes take over the partitions of this one, and wait until they have, or `LEAVE_S`."""
        loop = asyncio.get_running_loop()
        self._is_leaving = True
        end_s = loop.time() + LEAVE_S
        for replicas in self._replicas.values():
            replicas.leave()
        while (names := [*filter(self._is_needed_for, self._replicas)]) and loop.time() < end_s:
            await asyncio.sleep(RETRY_S)
            self.registry.refresh(names[0])

    def _is_needed_for(self, table: str) -> bool:
        """Return whether an active copy is here, although another node could go on without it, now or soon."""
        others = self.nodes.with_files() - {self.nodes.name}
        return any(
            self.nodes.name in dict(partition.active)
            and not others.isdisjoint((*partition.nodes, *dict(partition.active)))
            for partition in self.registry.record(table).partitions
        )

    async def stop(self) -> None:
        """Close all files."""
        await self._tasks.stop()
        for replicas in self._replicas.values():
            await replicas.close()

    def files(self) -> list[str]:
        """Return the ids of the files of this node that accept changes; none if it leaves."""
        if self.nodes.links().has_diverged:  # it would not learn of the partitions that it gets
            return []
        return [replica.file.id for replica in self._replicas.values() if not (self._is_leaving or replica.is_full)]

    @property
    def is_quiescent(self) -> bool:
        """Whether all partitions on this node are quiescent."""
        return all(replica.is_quiescent for replica in self._replicas.values())

    def measure(self) -> Sizes:
        """Return the entries and bytes that this node has of each table."""
        return {name: replicas.file.size() for name, replicas in tuple(self._replicas.items())}

    def _last_changes(self) -> list[int]:
        """Return the number of the last change of each partition."""
        return [partition.state.end for replicas in self._replicas.values() for partition in replicas.partitions]

    async def create(self, name: str, id_: str, settings: TableSettings) -> str:
        """Create the file of this node, which is the first copy of all partitions."""
        path = self._folder / f"{name}-{id_}.db"
        file = await asyncio.to_thread(TableFile, path, is_durable=settings.storage == "disk")
        await asyncio.to_thread(TableReplicas.found, file, settings.partitions)
        file.close()
        return str(file.id)

    async def bring(self, former: TableRecord, name: str, *, is_back: bool) -> TableRecord | None:
        """Return the record; None if other nodes have parts of the table, unless the store has forgotten it."""
        file = self._replicas[former.name].file.id if former.name in self._replicas else ""
        record = former.brought(name, (self.nodes.name, file), self.nodes.possible())
        if record is None and is_back and self._age.is_ahead:
            return replace(former, name=name, revision=0)
        return record

    def is_open(self, record: TableRecord) -> bool:
        """Return whether the file of this node is open."""
        return record.name in self._replicas

    def is_serving(self, record: TableRecord) -> bool:
        """Return whether this node serves all partitions that it owns."""
        owned = [number for number, partition in enumerate(record.partitions) if partition.owner[0] == self.nodes.name]
        return self.is_open(record) and all(map(self._replicas[record.name].accepts, owned))

    async def open(self, record: TableRecord) -> None:
        """Open the file of this node, and notify its replicas of the owners of the partitions."""
        if record.name not in self._replicas:
            if self.nodes.is_in_cluster:
                await self._age.compared.wait()
            file = await asyncio.to_thread(self._open_file, record)
            file.soundness.on_damage(lambda: self._tasks.start(self._open_again(record.name, file), "damaged file"))
            if file.is_restored:
                try:
                    record = await self._replace_older_copy(record, file)
                except BaseException:
                    file.close()
                    raise
                self.registry.remember(record)
            self._replicas[record.name] = self._open_replicas(record, file)
            if loss := self.describe_loss(record.name):
                _logger.error("%s", loss)
        replicas = self._replicas[record.name]
        partitions = self.registry.records[record.name].partitions
        replicas.receive_records(partitions)
        # A consensus store with an earlier state may name a former file of this node, which nobody has any more.
        owners = (
            partition.owner
            for partition, here in zip(partitions, replicas.partitions, strict=True)
            if here.state.is_whole
        )
        if any(node == self.nodes.name and file != replicas.file.id for node, file in owners):
            self._tasks.start(self._open_again(record.name, replicas.file), "former file")
        self.cancel_calls_to_former_owners(record)

    def _open_file(self, record: TableRecord) -> TableFile:
        """Open the file of a table. A new one with another id replaces a damaged one, and copies from other nodes."""
        path = self._path(record)
        is_durable = record.settings.storage == "disk"
        if path not in self._damage:
            try:
                return TableFile(path, is_durable=is_durable)
            except DamagedFileError as error:
                self._damage[path] = error.damage
        moved_to = quarantine(path, self._folder)
        _logger.warning(
            "the file %s %s%s", path, self._damage.pop(path), f"; it is kept as {moved_to}" if moved_to else ""
        )
        return TableFile(path, is_durable=is_durable)

    def _open_replicas(self, record: TableRecord, file: TableFile) -> TableReplicas:
        return TableReplicas(
            self.nodes.name,
            file,
            len(record.partitions),
            threads=self._threads,
            send=lambda node, messages: self._tasks.start(self._send(record.id, node, messages), "messages"),
            propose=lambda number, new: self.registry.propose(record, number, new),
            fetch=lambda: self.registry.fetch_soon(record.name),
            replace=lambda: self._tasks.start(self._open_again(record.name, file), "older copy"),
            starting_s=self.nodes.starting_s,
            is_ahead=bool(self._age.is_ahead),
            announced_s=self.nodes.announced_s,
        )

    async def close(self, record: TableRecord) -> None:
        """Stop the replicas of this node, and close their file."""
        if (replicas := self._replicas.pop(record.name, None)) is not None:
            await replicas.close()
        self._well_placed.pop(record.name, None)
        sizes = self.nodes.sizes.get(self.nodes.name, {})
        self.nodes.sizes[self.nodes.name] = {name: size for name, size in sizes.items() if name != record.name}

    async def rename(self, record: TableRecord, name: str) -> None:
        """Close the table, and rename its file."""
        await self.close(record)
        former = self._path(record)
        new = self._path(replace(record, name=name))
        for path in await asyncio.to_thread(lambda: list(self._folder.glob(f"{former.stem}.*"))):
            await asyncio.to_thread(path.rename, new.with_name(path.name.replace(former.stem, new.stem, 1)))

    def _path(self, record: TableRecord) -> Path:
        return self._folder / f"{record.name}-{record.id}.db"

    async def _open_again(self, name: str, file: TableFile) -> None:
        """Open a table again whose file has turned out to be damaged, or an older copy of itself."""
        async with self.registry.changing:
            if name not in self._replicas or self._replicas[name].file is not file:
                return  # another partition has noticed it, too
            if file.soundness.damage:
                self._damage[file.path] = file.soundness.damage
            else:
                file.mark_as_older()
            await self.close(self.registry.record(name))
        while name in self.registry.records and name not in self._replicas:
            with suppress(ServiceUnavailableError, OSError):
                await self.registry.receive(self.registry.records[name])
            await asyncio.sleep(RETRY_S)

    async def _replace_older_copy(self, record: TableRecord, file: TableFile) -> TableRecord:
        """Make an older copy of a file a new one, and return the record with it.

        The node copies its partitions from the other nodes. It goes on with those that no other node has.
        """
        id_ = secrets.token_hex(8)
        states = file.states()
        node = self.nodes.name

        def edit(table: TableRecord) -> TableRecord:
            for number, partition in enumerate(table.partitions if table.id == record.id else ()):
                changed = without_older_copy(partition, node, id_)
                is_whole = number in states and states[number].is_whole
                # Otherwise, it came after the copy was made, and no other node can bring its entries.
                if changed.owner != (node, id_) or is_whole or len(partition.nodes) > 1:
                    table = table.change(number, changed)
            return table

        newest = await self.registry.edit(record.name, edit)
        if newest is None or newest.id != record.id or newest.is_deleted:
            raise UnknownTableError(record.name)  # its record comes again
        retained = {
            number: partition for number, partition in enumerate(newest.partitions) if partition.owner == (node, id_)
        }
        _logger.warning(
            "table %r has an older copy of its file here; %s",
            record.name,
            f"it had the only active copy of {len(retained)} of its {len(newest.partitions)} partitions, so later "
            "changes of them are lost unless another node still has them"
            if retained
            else "it copies the entries again",
        )
        await asyncio.to_thread(file.begin_again, id_, retained)
        return newest

    # -- messages between replicas -------------------------------------------------------------------------------------

    async def _send(self, table_id: str, node: str, messages: list[Addressed]) -> None:
        if (messenger := self.nodes.messenger) is None or self.nodes.links().has_diverged:
            return
        data = json.dumps({"table": table_id, "messages": write_messages(messages)}).encode()
        with suppress(MessengerError):  # the follower asks again
            await messenger.publish(subject_of(node, "partitions"), await pack(messenger, data))

    async def receive(self, message: Message) -> None:
        """Hand messages from the replicas of another node over to those of this one."""
        assert self.nodes.messenger is not None
        document = json.loads(await unpack(self.nodes.messenger, message.data))
        messages = read_messages(document["messages"])
        if cut := self.nodes.links().unreachable_from(self.nodes.name):
            # A follower that gets no responses has to count as silent, or every write would wait for it.
            messages = [
                (n, received)
                for n, received in messages
                if not isinstance(received, Pull) or received.follower[0] not in cut
            ]
        for name, replicas in self._replicas.items():
            if self.registry.records[name].id == document["table"]:
                replicas.receive(messages)

    # -- placement -----------------------------------------------------------------------------------------------------

    async def place(self, record: TableRecord) -> None:
        """Replace dead owners, and spread the partitions over all nodes."""
        checked = record, self.nodes.situation()
        if self._well_placed.get(record.name) == checked:
            return
        if self._placed(record) == record:
            self._well_placed[record.name] = checked
        else:
            await self.registry.change(record.name, self._placed)

    def _placed(self, table: TableRecord) -> TableRecord:
        possible = self.nodes.possible()
        excluded = self.nodes.excluded()
        handed_over = 0
        if not excluded or any(node not in possible for partition in table.partitions for node in partition.nodes):
            table = table.placed(possible)  # this also removes the copies that `_moved_off` has added
        # After a restart, this disk and the consensus store may be earlier ones that have used the next epochs.
        leaps = table.name not in self._replicas or self._replicas[table.name].file.numbers_after > 0
        for number, partition in enumerate(table.partitions):
            better = self._moved_off(partition, excluded) if excluded else None
            better = better or next_record(partition, self.nodes.may_be_alive, self.nodes.was_announced)
            if better is None and handed_over < HANDED_OVER_AT_ONCE and partition.nodes[0] not in excluded:
                better = self._handed_over(partition)
                handed_over += better is not None
            if better is not None and leaps and better.epoch != partition.epoch:
                better = partition.leap(active=better.active)
            if better is not None:
                table = table.change(number, better)
        return table

    def _moved_off(self, partition: PartitionRecord, excluded: Collection[str]) -> PartitionRecord | None:
        """Return the record that fails over from a node with a broken link, or adds a copy to fail over to."""
        nodes = self.nodes
        owner = partition.owner[0]
        better = next_record(
            partition, lambda replica: replica[0] not in excluded and nodes.may_be_alive(replica), nodes.was_announced
        )
        if better is not None or owner not in excluded:
            return better
        heirs = nodes.with_files() & {*nodes.possible()} - {*excluded} - nodes.links().unreachable_from(owner)
        if not heirs or not heirs.isdisjoint(partition.nodes):
            return None
        return partition.change(nodes=(*partition.nodes, min(heirs)))

    def _handed_over(self, partition: PartitionRecord) -> PartitionRecord | None:
        """Return the record with the node as owner that should be it, if it is active and alive."""
        for replica in partition.active[1:]:
            is_free = self.nodes.is_steady(replica[0]) and self.nodes.is_alive(replica)
            if replica[0] == partition.nodes[0] and is_free:
                rest = tuple(active for active in partition.active if active != replica)
                return partition.change(epoch=partition.epoch + 1, active=(replica, *rest))
        return None

    # -- entries -------------------------------------------------------------------------------------------------------

    def order_of(self, record: TableRecord, number: int) -> list[str]:
        """Return the owner of a partition."""
        if number >= len(record.partitions):  # the table was deleted, and created again with fewer partitions
            raise UnknownTableError(record.name)
        return [record.partitions[number].owner[0]]

    async def execute(self, record: TableRecord, request: TableRequest) -> Outcome:
        """Run operations on the replica of this node, which refuses them if it is not the owner."""
        if (replicas := self._replicas.get(record.name)) is None:
            return "refused", None
        operations = request.operations
        now_ms = self.nodes.clock.now_ms()
        if len(operations) == 1 and operations[0]["do"] == "get":
            with suppress(LookupError):
                return "ok", read_result(replicas.read(request.number, operations[0]["key"]), now_ms)
        return await replicas.execute(request.number, work_of(operations, now_ms, request.id, request.owner))

    def refusal(self, record: TableRecord, number: int) -> PartitionUnavailableError | None:
        """Return the error for a partition whose owner, or its other copies, the network keeps from this node."""
        links = self.nodes.links()
        me = self.nodes.name
        if not links.broken and not links.majority:
            return None
        (owner,) = self.order_of(record, number)
        active = dict(record.partitions[number].active)
        unreachable = links.unreachable_from(me)
        if not links.majority.isdisjoint(active):
            # From here, nodes that have died look like those behind a broken network.
            advice = f"start {links.describe(links.majority)}, or use one of them if it still runs"
            reason = f"{me!r} cannot use while it is cut off from the majority; {advice}"
        elif owner not in unreachable and links.leader in unreachable:  # it may not learn of new owners
            reason = f"{me!r} cannot use while its link to the leader is broken; use {links.describe([links.leader])}"
        else:
            return super().refusal(record, number)
        return PartitionUnavailableError(record.name, number, owner, reason)

    def reason(self, record: TableRecord, number: int, node: str) -> str:
        """Return why the owner does not run operations, as far as this node knows."""
        if node != self.nodes.name:
            return super().reason(record, number, node)
        if (replicas := self._replicas.get(record.name)) is None:
            return "waits until the consensus store tells whether its disk is the newest one"
        owner = record.partitions[number].owner
        if replicas.id[0] == owner[0] and replicas.id != owner:
            return (
                "has lost its only copy with a disk; delete the table, and restore it from a backup, which lacks later"
                " changes"
            )
        if self.nodes.missing:
            return f"waits for {', '.join(self.nodes.missing)}, which may have newer entries"
        return "cannot reach the other nodes that have it"

    def read(self, record: TableRecord, key: str) -> Row | None:
        """Return a row that this node owns, while its lease lasts."""
        if (replicas := self._replicas.get(record.name)) is None:
            raise LookupError(key)
        return replicas.read(record.partition_of(key), key)

    async def read_copy(self, record: TableRecord, key: str) -> Any:
        """Return the result of ``get``, from the copy of this node if the owner does not respond."""
        try:
            return await super().read_copy(record, key)
        except PartitionUnavailableError:
            number = record.partition_of(key)
            replicas = self._replicas.get(record.name)
            if replicas is None or not replicas.partitions[number].state.is_whole:
                raise
            return result_of(replicas.file.read(number, key), self.nodes.clock.now_ms())

    async def keys(self, record: TableRecord, wanted: Mapping[str, Any], *, everywhere: bool) -> tuple[Keys, list[str]]:
        """Return the keys of this node or, with `everywhere`, those of all partitions.

        Each owner says for which partitions it serves. So the list is complete, or known not to be, while they move.
        """
        if not everywhere or self.nodes.messenger is None:
            return await super().keys(record, wanted, everywhere=everywhere)
        loop = asyncio.get_running_loop()
        end_s = loop.time() + LIST_S
        found: dict[str, int] = {}
        left = {*range(record.settings.partitions)}
        while True:
            owners: defaultdict[str, list[int]] = defaultdict(list)
            for number in sorted(left):
                owners[self.order_of(record, number)[0]].append(number)
            scans = (self.scan_on(node, record, {**wanted, "partitions": numbers}) for node, numbers in owners.items())
            began_s = loop.time()
            results = await asyncio.gather(*scans)
            for numbers, keys in filter(None, results):
                left -= {*numbers}
                found.update(keys)
            if None not in results and any(numbers for numbers, _ in results):
                end_s += loop.time() - began_s  # the time for reading is not time for finding owners
            record = self.registry.record(record.name)
            if not left or loop.time() > end_s:
                missing = {self.order_of(record, number)[0] for number in left}
                return sorted(found.items())[: wanted["limit"]], sorted(missing)
            self.registry.refresh(record.name)
            await asyncio.sleep(RETRY_S)

    async def scan(
        self, record: TableRecord, *, prefix: str, tag: str, limit: int, partitions: Sequence[int] | None = None
    ) -> Any:
        """Return the keys of the partitions that this node owns.

        If certain partitions are requested, return also the numbers of those for which the list is complete.
        """
        if (replicas := self._replicas.get(record.name)) is None:
            return [] if partitions is None else ([], [])  # its file is being opened, and it owns nothing yet
        now_ms = self.nodes.clock.now_ms()
        scan = functools.partial(replicas.file.scan, prefix=prefix, tag=tag, now_ms=now_ms, limit=limit)
        if partitions is None:
            owned = [number for number, partition in enumerate(record.partitions) if partition.owner == replicas.id]
            _, found = await asyncio.to_thread(scan, lambda: owned)
            return found
        await replicas.renew_leases(partitions)
        leased = [number for number in partitions if replicas.serves(number)]
        # The list is that of its first moment, so the leases need not outlast the scan.
        return await asyncio.to_thread(scan, lambda: [number for number in leased if replicas.serves(number)])

    async def expired(self, record: TableRecord, limit: int) -> Sequence[tuple[int, str]]:
        """Return expired entries of the partitions that this node owns."""
        if (replicas := self._replicas.get(record.name)) is None:
            return ()  # its file is being opened
        if not replicas.file.has_expired(now_ms := self.nodes.clock.now_ms()):
            return ()
        return await asyncio.to_thread(replicas.file.expired, [*replicas.ends()], now_ms, limit)

    async def purge(self, record: TableRecord) -> int:
        """Remove all entries, if every copy is there."""
        silent = self.nodes.silent()
        if record.moving or any(node in silent for partition in record.partitions for node, _ in partition.active):
            raise UnstableTableError(record.name)
        return await super().purge(record)

    # -- changes -------------------------------------------------------------------------------------------------------

    def follow(self, record: TableRecord, positions: Mapping[int, FeedPosition]) -> AsyncGenerator[Changes]:
        """Yield the changes of all partitions from their owners."""
        return self._changes.follow(record.name, positions)

    def read_all(self, record: TableRecord, positions: Mapping[int, FeedPosition]) -> AsyncGenerator[Changes]:
        """Yield the changes of all partitions from their owners, up to now."""
        return self._changes.read_all(record.name, positions)

    def ends(self, record: TableRecord) -> Mapping[int, int]:
        """Return the number of the last change of each partition that this node owns."""
        return self._replicas[record.name].ends() if record.name in self._replicas else {}
