"""Required data cubes, recorded in the consensus store, so that a crash never makes a result silently smaller.

A query cube writes a record of each data cube that it admits, before it answers from it. A data cube writes whether it
takes part. The record of a query cube is valid while the data cube takes part. `stop_distribution` and the removal of
the node from the cluster end that, a crash does not. A data cube that left and takes part again is required from then
on, before the query cube has admitted it again. If the query cube refuses it, the record is removed.
"""

from __future__ import annotations

import asyncio
import logging
import zlib
from base64 import b64decode, b64encode
from collections.abc import Callable, Container, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Annotated, Literal

from pydantic import BeforeValidator

from app_framework.cluster.errors import ConflictError
from app_framework.cluster.store.interface import Change, ConsensusStore, Entry
from app_framework.cluster.store.records import change_record
from app_framework.distribution.errors import InvalidContributionError
from app_framework.distribution.protocol.json_documents import Text, Whole, fields_of, read_json, write_json
from app_framework.distribution.protocol.subjects import SubjectNames
from app_framework.errors import FrameworkError, UserError

if TYPE_CHECKING:
    from app_framework.distribution.protocol.data_cube_client import QueryCubeContext

MEMBERS_BYTES_MAX = 64 << 10
"""The largest size of the compressed members in a record. The same limit applies to the names in it."""
Turn = Literal["joined", "stopped", "left"]
MemberLists = Mapping[str, tuple[object, ...]]


def _unpack_lists(text: str | None) -> MemberLists | None:
    """Return the compressed lists of a record."""
    if text is None:
        return None
    try:
        return read_json(dict[str, tuple[object, ...]], zlib.decompress(b64decode(text)), "the members of a data cube")
    except (ValueError, zlib.error) as error:
        raise InvalidContributionError(f"the compressed part of a record cannot be read: {error}") from error


def _unpack_names(text: str | None) -> tuple[object, ...] | None:
    lists = _unpack_lists(text)
    return None if lists is None else lists.get("names")


@dataclass(frozen=True, slots=True)
class CubeRecord:
    """Record of whether a data cube takes part. The data cube writes it itself."""

    node: Text
    cube: Text
    application: Text
    # ``joined``, ``stopped`` by `stop_distribution`, or ``left`` with its node. After ``left`` it joins again when the
    # node is back.
    state: Turn = "joined"
    turn: Whole = 1  # a number that grows every time the data cube begins to take part
    masks: MemberLists = field(default_factory=dict)  # the masked members, by the full name of their level
    masks_version: Whole = 0  # a number that grows with every change of the masks
    rules: str = ""  # the digest of its cube rules; empty without any
    is_required: bool = False  # whether it took part in the lost cluster from which this one was restored
    # The time at which its file was last opened, and a number for that start. The number is the time, too, so that it
    # grows after the record is lost. But it also grows if the clock is set back.
    opened: tuple[Whole, Whole] | None = None

    @property
    def is_expected(self) -> bool:
        """True if the record comes from a backup, and the data cube has not joined this cluster yet."""
        return self.state == "left" and not self.turn

    @property
    def id(self) -> str:
        """Node and name of the data cube."""
        return f"{self.node}/{self.cube}"

    @property
    def is_changed(self) -> bool:
        """Whether somebody has masked members, or stopped the data cube."""
        return self.masks_version > 0 or self.state == "stopped"

    def to_bytes(self) -> bytes:
        """Return the record as it is stored."""
        return write_json(_encode_record(self))

    @staticmethod
    def parse(data: bytes) -> CubeRecord:
        """Return the record from its stored form."""
        return read_json(CubeRecord, data, "the record of a data cube")


@dataclass(frozen=True, slots=True)
class RequirementRecord:
    """Record that a query cube requires a data cube."""

    node: Text
    cube: str
    application: Text
    turn: Whole  # the turn of the data cube for which the record is valid
    incarnation: str  # the running data cube at that time
    version: Whole  # the version of its data
    # The members that it held of each distributing level, by full name; None if they were too many to store.
    members: Annotated[MemberLists | None, BeforeValidator(_unpack_lists)]
    # The names of these levels in the configuration of the query cube.
    labels: Mapping[str, str] = field(default_factory=dict)
    # The names of its measures and the full names of its levels; None if they were too many to store.
    knows: Annotated[tuple[str, ...] | None, BeforeValidator(_unpack_names)] = None

    @property
    def id(self) -> str:
        """Node and name of the data cube. If the cube of the node is not known yet, the application stands for it."""
        return f"{self.node}/{self.cube or f'({self.application})'}"

    @property
    def is_awaited(self) -> bool:
        """True if `required-nodes` lists the node and none of its data cubes has joined yet."""
        return not self.cube

    def may_know(self, name: str) -> bool:
        """Return whether the data cube may have a measure, or a level given by its full name."""
        return self.knows is None or name in self.knows

    def may_have(self, hierarchy: str) -> bool:
        """Return whether the data cube may have a hierarchy, given by its full name."""
        return self.knows is None or any(name.startswith(f"{hierarchy}.") for name in self.knows)

    def to_bytes(self) -> bytes:
        """Return the record as it is stored, without members or names that are too many."""
        knows = None if self.knows is None else {"names": self.knows}
        return write_json({**fields_of(self), "members": _pack_document(self.members), "knows": _pack_document(knows)})

    @staticmethod
    def parse(data: bytes) -> RequirementRecord:
        """Return the record from its stored form."""
        return read_json(RequirementRecord, data, "the record of a required data cube")


@dataclass(frozen=True, slots=True)
class QueryCubeRecord:
    """Record of whether a query cube takes part on a node. The query cube writes it itself."""

    node: Text
    name: Text
    state: Text  # ``started``, ``stopped`` by `stop_distribution`, or ``left`` with its node
    applications: tuple[str, ...]  # the applications that it lists
    rules: str = ""  # the digest of its cube rules; empty without any
    tables: tuple[str, ...] = ()  # the tables of its node that its own lookups read

    @property
    def id(self) -> str:
        """Name and node of the query cube."""
        return f"{self.name}@{self.node}"

    def to_bytes(self) -> bytes:
        """Return the record as it is stored."""
        return write_json(_encode_record(self))

    @staticmethod
    def parse(data: bytes) -> QueryCubeRecord:
        """Return the record that was stored."""
        return read_json(QueryCubeRecord, data, "the record of a query cube")


def required_by(entries: Iterable[Entry], subjects: SubjectNames, query_cube: str) -> dict[str, RequirementRecord]:
    """Return the data cubes that a query cube requires, by their id. A pure function.

    Args:
        entries: the entries of the cluster below `SubjectNames.keys`.
        subjects: the keys of the cluster.
        query_cube: the name of the query cube.
    """
    listed = list(entries)
    cubes = cubes_of(listed, subjects)
    prefix = f"{subjects.requirements(query_cube)}."
    records = (RequirementRecord.parse(entry.value) for entry in listed if entry.key.startswith(prefix))
    return {record.id: record for record in records if _is_taking_part(record, cubes.get(record.id))}


def awaited(
    required: Mapping[str, Iterable[str]], admitted: Mapping[str, RequirementRecord], cubes: Mapping[str, CubeRecord]
) -> dict[str, RequirementRecord]:
    """Return a record for each node that has to join before a query cube answers, by its id. A pure function.

    A node whose data cubes were stopped, or that was removed from the cluster, has left by a decision and is not
    awaited.

    Args:
        required: the names of the required nodes, by application.
        admitted: the required data cubes that were admitted.
        cubes: the records that data cubes wrote of themselves.
    """
    joined = {(record.application, record.node) for record in admitted.values()}
    taking_part = {
        (record.application, record.node) for record in cubes.values() if record.state == "joined" or record.is_expected
    }
    left = {(record.application, record.node) for record in cubes.values()} - taking_part
    records = (
        RequirementRecord(node, "", application, turn=0, incarnation="", version=0, members=None)
        for application, nodes in required.items()
        for node in nodes
        if (application, node) not in joined | left
    )
    return {record.id: record for record in records}


def cubes_of(entries: Iterable[Entry], subjects: SubjectNames) -> dict[str, CubeRecord]:
    """Return the records that data cubes wrote of themselves, by their id. A pure function."""
    prefix = f"{subjects.cubes}."
    records = (CubeRecord.parse(entry.value) for entry in entries if entry.key.startswith(prefix))
    return {record.id: record for record in records}


def masked_by(entries: Iterable[Entry], application: str) -> list[str]:
    """Return the query cubes that have to know the masks of a data cube of an application. A pure function."""
    records = (QueryCubeRecord.parse(entry.value) for entry in entries)
    return [record.id for record in records if record.state == "started" and application in record.applications]


def _encode_record(record: CubeRecord | QueryCubeRecord) -> dict[str, object]:
    """Return the fields of a record, without the optional ones that are empty."""
    return {
        name: value
        for name, value in fields_of(record).items()
        if name not in ("rules", "tables", "is_required", "opened") or value
    }


def uneven_rules(
    entries: Iterable[Entry],
    subjects: SubjectNames,
    query_cube: str,
    applications: Container[str],
    *,
    is_restricted: bool,
) -> tuple[str, ...]:
    """Return a sentence for each cube whose cube rules differ between nodes, or are missing. A pure function.

    Args:
        entries: the entries of the cluster below `SubjectNames.keys`.
        subjects: the keys of the cluster.
        query_cube: the name of the query cube, whose own rules are compared.
        applications: its applications. The rules of their data cubes are compared, too.
        is_restricted: whether its rules show some users only a part. Then its data cubes need rules.
    """
    listed = list(entries)
    records = [
        QueryCubeRecord.parse(entry.value) for entry in listed if entry.key.startswith(f"{subjects.query_cubes}.")
    ]
    records = [record for record in records if (record.name, record.state) == (query_cube, "started")]
    found = [(record.name, record.node, record.rules) for record in records]
    data_cubes = [
        data_cube for data_cube in cubes_of(listed, subjects).values() if data_cube.application in applications
    ]
    data_cubes = [data_cube for data_cube in data_cubes if data_cube.state == "joined"]
    found += [(data_cube.cube, data_cube.node, data_cube.rules) for data_cube in data_cubes]
    nodes: dict[str, dict[str, list[str]]] = {}
    for cube, node, rules in sorted(found):
        nodes.setdefault(cube, {}).setdefault(rules, []).append(repr(node))
    uneven = tuple(
        f"the rules of cube {cube!r} in security.cube-rules differ between the nodes"
        f" {' and '.join(', '.join(names) for names in by_rules.values())}. Configure the same on all nodes."
        for cube, by_rules in nodes.items()
        if len(by_rules) > 1
    )
    missing = tuple(
        f"cube {record.cube!r} of node {record.node!r} has no rules in security.cube-rules, but those of query cube"
        f" {query_cube!r} show only a part of its rows. Configure the same rules on all nodes."
        for record in data_cubes
        if is_restricted and not record.rules
    )
    return (*uneven, *missing)


def _is_taking_part(admitted: RequirementRecord, cube: CubeRecord | None) -> bool:
    """Return whether a data cube takes part.

    A data cube that keeps its record in another store takes part until it announces that it left.
    """
    return cube is None or (
        cube.state == "joined" and cube.application == admitted.application and cube.turn >= admitted.turn
    )


async def write_requirement(
    store: ConsensusStore, subjects: SubjectNames, query_cube: str, record: RequirementRecord
) -> None:
    """Record that a query cube requires a data cube. A record of newer data by another node stays.

    Raises:
        ServiceUnavailableError: the record could not be written.
    """

    def newer(stored: Entry | None) -> bytes:
        if stored is not None:
            other = RequirementRecord.parse(stored.value)
            same = (other.turn, other.incarnation) == (record.turn, record.incarnation)
            if other.turn > record.turn or (same and other.version >= record.version):
                return stored.value
        return record.to_bytes()

    await change_record(store, subjects.requirement(query_cube, record.node, record.cube), newer)


async def change_cube(
    store: ConsensusStore, subjects: SubjectNames, record: CubeRecord, change: Callable[[CubeRecord], CubeRecord]
) -> CubeRecord:
    """Change the record of a data cube and return the new one. If there is none, the change begins with `record`.

    Raises:
        ServiceUnavailableError: the record could not be written.
    """
    done = record

    def changed(stored: Entry | None) -> bytes:
        nonlocal done
        before = record if stored is None else CubeRecord.parse(stored.value)
        done = change(before)
        return stored.value if stored is not None and done == before else done.to_bytes()

    await change_record(store, subjects.cube(record.node, record.cube), changed)
    return done


async def node_left(store: ConsensusStore, subjects: SubjectNames, node: str) -> tuple[str, ...]:
    """Record that the cubes of a removed node take no part, and return its data cubes.

    Raises:
        ServiceUnavailableError: the records could not be written.
    """
    records = cubes_of(await store.entries(subjects.cubes), subjects)
    left = [record for record in records.values() if record.node == node and record.state == "joined"]
    for record in left:
        # Only the turn that was read ends. Meanwhile the data cube may have been stopped, or joined again.
        await change_cube(store, subjects, record, partial(_left, record.turn))
    for entry in await store.entries(subjects.query_cubes):
        if QueryCubeRecord.parse(entry.value).node == node:
            await change_record(store, entry.key, _mark_query_cube_left)
    return tuple(record.id for record in left)


def _left(turn: int, record: CubeRecord) -> CubeRecord:
    return replace(record, state="left") if (record.state, record.turn) == ("joined", turn) else record


async def node_stayed(store: ConsensusStore, subjects: SubjectNames, cubes: Iterable[CubeRecord]) -> None:
    """Undo `node_left` for data cubes whose node was registered again while it ran.

    Args:
        store: the consensus store.
        subjects: the keys of the cluster.
        cubes: the records before `node_left`.

    Raises:
        ServiceUnavailableError: the records could not be written.
    """
    for record in cubes:
        await change_cube(store, subjects, record, partial(_mark_rejoined, record.turn))


def _mark_rejoined(turn: int, record: CubeRecord) -> CubeRecord:
    return replace(record, state="joined") if (record.state, record.turn) == ("left", turn) else record


def _mark_query_cube_left(stored: Entry | None) -> bytes | None:
    """Return the record of a query cube after its node left. A stopped query cube stays stopped."""
    record = None if stored is None else QueryCubeRecord.parse(stored.value)
    if record is not None and record.state == "started":
        return replace(record, state="left").to_bytes()
    return stored.value if stored is not None else None


def _pack_document(document: Mapping[str, object] | None) -> str | None:
    packed = None if document is None else b64encode(zlib.compress(write_json(document), 6)).decode()
    return packed if packed is not None and len(packed) <= MEMBERS_BYTES_MAX else None


_logger = logging.getLogger("app_framework.distribution.required_data_cubes")  # the name that `logging.level` knows
RETRY_S = 0.5

Listener = Callable[[Mapping[str, RequirementRecord], Mapping[str, CubeRecord]], None]


class RequirementsWatch:
    """Reads the required data cubes of a query cube and reports every change.

    Args:
        context: the query cube.
        applications: the applications that the query cube lists. Data cubes of others are not required.
        required: by application, the nodes that must have joined before the first result.
        listener: called with the required data cubes and with the records that data cubes wrote of themselves.
        on_write_record: called with the entry of each write record, and again when it changes.

    Attributes:
        cubes: the records that data cubes wrote of themselves, by id.
        uneven_rules: a sentence for each cube whose cube rules differ between nodes, or are missing.
    """

    def __init__(
        self,
        context: QueryCubeContext,
        applications: Container[str],
        required: Mapping[str, Iterable[str]],
        listener: Listener,
        on_write_record: Callable[[Entry], None],
    ) -> None:
        self.cubes: Mapping[str, CubeRecord] = {}
        self.uneven_rules: tuple[str, ...] = ()
        self._query_cube = context.name
        self._is_restricted = context.is_restricted
        self._store = context.store
        self._keys = context.subjects
        self._applications = applications
        self._required = required
        self._stopped: dict[str, CubeRecord] = {}
        self._listener = listener
        self._on_write_record = on_write_record
        self._entries: dict[str, Entry] = {}

    async def read(self) -> None:
        """Read all records.

        Raises:
            ServiceUnavailableError: the store cannot be read now.
        """
        self._entries = {entry.key: entry for entry in await self._store.entries(self._keys.keys)}
        for key in filter(self._is_write_record, self._entries):
            self._on_write_record(self._entries[key])
        self._report()

    async def follow(self) -> None:
        """Report every change until cancelled."""
        logged = ""
        while True:
            try:
                after = max((entry.revision for entry in self._entries.values()), default=0)
                async for change in self._store.watch(self._keys.keys, after=after):
                    self._note(change)
            except (UserError, FrameworkError) as error:
                if str(error) != logged:
                    logged = str(error)
                    _logger.warning("lost the watch on the required data cubes of %r: %s", self._query_cube, error)
            await asyncio.sleep(RETRY_S)
            with suppress(FrameworkError):
                await self.read()

    def list_cubes(self) -> list[CubeRecord]:
        """Return the records of all data cubes, also of those that have left."""
        return [*{**self._stopped, **self.cubes}.values()]

    def list_peers(self) -> list[QueryCubeRecord]:
        """Return the records of this query cube on all nodes."""
        entries = (entry for key, entry in self._entries.items() if key.startswith(f"{self._keys.query_cubes}."))
        return [record for entry in entries if (record := QueryCubeRecord.parse(entry.value)).name == self._query_cube]

    def note_announced(self, cube: CubeRecord) -> None:
        """Record the state that a data cube announces.

        Its own record can only be read if it uses the same store.
        """
        if cube.state == "joined" and cube.id not in self._stopped:
            return
        self._stopped.pop(cube.id, None)
        if cube.state != "joined":
            self._stopped[cube.id] = cube
        self._report()

    async def forget(self, node: str, cube: str, turn: int) -> None:
        """Remove the requirement of a data cube that left in some turn.

        Only needed for data cubes that use another store.
        """
        key = self._keys.requirement(self._query_cube, node, cube)
        with suppress(ConflictError, FrameworkError):
            entry = await self._store.get(key)
            if entry is not None and RequirementRecord.parse(entry.value).turn <= turn:
                await self._store.delete(key, entry.revision)

    def _note(self, change: Change) -> None:
        if change.value is None:
            self._entries.pop(change.key, None)
        else:
            self._entries[change.key] = Entry(change.key, change.value, change.revision)
            if self._is_write_record(change.key):
                self._on_write_record(self._entries[change.key])
                return
        self._report()

    def _is_write_record(self, key: str) -> bool:
        return key.startswith(f"{self._keys.write_records}.")

    def _report(self) -> None:
        self.cubes = cubes_of(self._entries.values(), self._keys)
        self._compare_rules()
        found = required_by(self._entries.values(), self._keys, self._query_cube)
        admitted = {id_: record for id_, record in found.items() if record.application in self._applications}
        restored: dict[str, list[str]] = {}
        for record in self.cubes.values():
            if (
                record.is_required
                and record.application in self._applications
                and not self._required.get(record.application)
            ):
                restored.setdefault(record.application, []).append(record.node)
        missing = awaited({**self._required, **restored}, admitted, {**self._stopped, **self.cubes})
        self._listener({**admitted, **missing}, self.cubes)

    def _compare_rules(self) -> None:
        """Log which cube rules differ between nodes: each answers its own users by its own."""
        before = self.uneven_rules
        self.uneven_rules = uneven_rules(
            self._entries.values(),
            self._keys,
            self._query_cube,
            self._applications,
            is_restricted=self._is_restricted,
        )
        for sentence in self.uneven_rules:
            if sentence not in before:
                _logger.warning("%s", sentence)

    def __repr__(self) -> str:
        return f"<RequirementsWatch of {self._query_cube!r}, {len(self._entries)} entries>"
