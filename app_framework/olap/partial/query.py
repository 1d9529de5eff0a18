"""Partial queries, which request cells from nodes, and their results.

A query has keys, conditions and measures by name, and is sent as JSON. Neither SQL nor expressions are sent: each node
writes its own SQL from its own model.

A result has one table per cuboid. Its bytes are a length, a JSON header and the Arrow stream of each table. They are
cut into chunks that a messenger can carry, without regard to these parts. The header is padded with spaces to align the
Arrow data, so that it can be read without copying.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, time
from decimal import Decimal
from itertools import chain
from types import MappingProxyType
from typing import cast
from uuid import UUID

import pyarrow as pa

from app_framework._internal.arrow_values import validate_table
from app_framework._internal.result_warnings import LeftOut
from app_framework.database.versions.branches import MASTER
from app_framework.errors import FrameworkError, UserError
from app_framework.olap.long_queries import LONG_VALUES, has_long_definitions
from app_framework.olap.model.tree import NodeNames
from app_framework.olap.query import Filter, FilterShapeError, In, count_values, member_text, read_filter

ANY = "any"
RULE = "#rule"
"""The name of the alternatives that are the user's rule."""
ALL_MEMBERS = "#members"
"""The name of the restriction that asks for members without rows, too. Nodes that do not know it refuse the query."""
NODE_NAMES = "#nodes "
"""The beginning of the names of the restrictions that have the `NodeNames` of a tree."""
TIME_ZONE = "#time-zone"
"""The name of the restriction with the time zone of the query, if that is not UTC."""
CUBOIDS_MAX = 1_000
CELLS_MAX = 100_000
MEMBERS_MAX = 1_000_000
"""The largest number of members in a restriction. If nodes share members, each receives a list of its own."""


class PartialQueryError(UserError):
    """Raised when received data is not a valid partial query.

    Attributes:
        reason: a description of the error.
    """

    code = "INVALID_REQUEST"

    def __init__(self, reason: str) -> None:
        super().__init__()
        self.reason = reason

    def __str__(self) -> str:
        return f"The partial query is not valid: {self.reason}."


@dataclass(frozen=True, slots=True)
class AnyRestriction:
    """Alternatives, of which a row must meet at least one. It meets an alternative if it meets all its restrictions."""

    alternatives: tuple[tuple[Restriction, ...], ...]

    def to_json(self) -> object:
        """Return the alternatives as JSON. Nodes that do not know them refuse the query."""
        return {ANY: [[restriction.to_json() for restriction in several] for several in self.alternatives]}


@dataclass(frozen=True, slots=True)
class Restriction:
    """A filter of a query in the form in which nodes send it: with the name of its level."""

    name: str  # the full name of a level, or of a hierarchy if the filter has paths; ``any`` for alternatives
    filter: Filter | AnyRestriction  # the filter

    def to_json(self) -> list[object]:
        """Return the restriction as JSON. Members without a JSON type become texts, as in a query."""
        return [self.name, self.filter.to_json()]

    @staticmethod
    def parse(document: object) -> Restriction:
        """Return the restriction in a JSON document."""
        name, value = _require_items(document, 2, "a restriction")
        try:
            return Restriction(_text(name, "the name of a level"), _read_filter(value))
        except FilterShapeError as error:
            raise PartialQueryError(f"filter on {name!r}: {error}") from error


def write_node_names(names: Mapping[str, NodeNames]) -> Iterator[Restriction]:
    """Yield the restrictions that ask for other members of some trees, given by their full names."""
    for tree, own in names.items():
        yield Restriction(f"{NODE_NAMES}readable {tree}", In(own.readable))
        yield Restriction(f"{NODE_NAMES}keyed {tree}", In(own.keyed))


def read_node_names(restrictions: Iterable[Restriction]) -> dict[str, NodeNames]:
    """Return the names that `write_node_names` has written among some restrictions."""
    members = {
        restriction.name.removeprefix(NODE_NAMES): restriction.filter.members
        for restriction in restrictions
        if restriction.name.startswith(NODE_NAMES) and isinstance(restriction.filter, In)
    }
    trees = {name.partition(" ")[2] for name in members}
    return {tree: NodeNames.of(members.get(f"readable {tree}", ()), members.get(f"keyed {tree}", ())) for tree in trees}


def changes_members(restriction: Restriction) -> bool:
    """Return whether a restriction is no filter, but asks for other members than those that a data cube publishes."""
    return restriction.name == TIME_ZONE or restriction.name.startswith(NODE_NAMES)


def are_long(restrictions: Iterable[Restriction]) -> bool:
    """Return whether restrictions have so many members that writing or binding them takes long."""
    return _count_members(restrictions) > LONG_VALUES


def _count_members(restrictions: Iterable[Restriction]) -> int:
    filters = (restriction.filter for restriction in restrictions)
    return sum(
        sum(map(_count_members, filter_.alternatives)) if isinstance(filter_, AnyRestriction) else count_values(filter_)
        for filter_ in filters
    )


@dataclass(frozen=True, slots=True)
class PartialCell:
    """A measure over the rows of a cuboid under additional conditions, given by their number; 0 for none."""

    measure: str
    context: int = 0


@dataclass(frozen=True, slots=True)
class PartialCuboid:
    """The cells with the same keys, without totals."""

    levels: tuple[str, ...] = ()  # the full names of its keys
    where: tuple[Restriction, ...] = ()  # the conditions on all rows
    # lists of additional conditions, to which cells refer by index. The first one is empty.
    contexts: tuple[tuple[Restriction, ...], ...] = ((),)
    cells: tuple[PartialCell, ...] = ()  # the measures to aggregate
    # whether members without rows are wanted, too. Only a cuboid of one hierarchy without cells has them.
    members: bool = False
    # With a limit, only the first cells are needed: by these levels and measures, each descending or not, and then by
    # the keys. Nodes that do not know these fields send all cells.
    order: tuple[tuple[str, bool], ...] = ()
    limit: int | None = None
    only_listed: bool = False  # whether the members in a calendar table are enough. It is not sent.

    def to_json(self) -> dict[str, object]:
        """Return the cuboid as JSON."""
        where = [restriction.to_json() for restriction in self.where]
        return {
            "levels": list(self.levels),
            "where": [*where, [ALL_MEMBERS, True]] if self.members else where,
            "contexts": [[restriction.to_json() for restriction in context] for context in self.contexts],
            "cells": [[cell.measure, cell.context] for cell in self.cells],
            **({} if self.limit is None else {"order": [*map(list, self.order)], "limit": self.limit}),
        }

    @staticmethod
    def parse(document: object) -> PartialCuboid:
        """Return the cuboid in a JSON document."""
        entries = _require_mapping(document, "a frame")
        contexts = tuple(_parse_restrictions(context) for context in _list(entries.get("contexts"), "contexts"))
        if not contexts or contexts[0]:
            raise PartialQueryError("its first context has conditions")
        cells = tuple(_cell(cell, len(contexts)) for cell in _list(entries.get("cells"), "cells", CELLS_MAX))
        levels = tuple(_text(name, "the name of a level") for name in _list(entries.get("levels"), "levels"))
        where = _parse_restrictions(entries.get("where"))
        restrictions = tuple(restriction for restriction in where if restriction.name != ALL_MEMBERS)
        terms = (_require_items(term, 2, "an order") for term in _list(entries.get("order", []), "`order`"))
        order = tuple((_text(name, "an order"), bool(descending)) for name, descending in terms)
        if {name for name, _ in order} - {*levels, *(cell.measure for cell in cells)}:
            raise PartialQueryError("it is ordered by something that it does not have")
        limit = _require_whole_number(entries["limit"], "`limit`") if "limit" in entries else None
        return PartialCuboid(levels, restrictions, contexts, cells, len(restrictions) < len(where), order, limit)


@dataclass(frozen=True, slots=True)
class PartialQuery:
    """A request to one node for several cuboids, which it answers from a single version."""

    cuboids: tuple[PartialCuboid, ...]  # the requested cuboids
    branch: str = MASTER  # the branch to read
    version: int | None = None  # the data version; by default the newest one
    timeout_s: float = 30.0  # the time for the result, including waiting
    rows_max: int = 1_000_000  # the largest number of rows in a cuboid
    # the number of known texts in each dictionary of the nodes (see distinct.py)
    dictionaries: Mapping[str, int] = field(default_factory=lambda: MappingProxyType({}))
    # the aggregated measures that the query defines for itself. Nodes that do not know this field refuse their names
    define: Mapping[str, object] = field(default_factory=lambda: MappingProxyType({}))

    @property
    def is_long(self) -> bool:
        """Whether the query takes long to write or to bind."""
        several = (restrictions for cuboid in self.cuboids for restrictions in (cuboid.where, *cuboid.contexts))
        return has_long_definitions(self.define) or are_long(chain.from_iterable(several))

    def to_bytes(self) -> bytes:
        """Return the query as JSON."""
        document = {
            "frames": [cuboid.to_json() for cuboid in self.cuboids],
            "branch": self.branch,
            "version": self.version,
            "timeout_s": self.timeout_s,
            "rows_max": self.rows_max,
            "dictionaries": dict(self.dictionaries),
            **(
                {"define": {name: dict(cast("Mapping[str, object]", body)) for name, body in self.define.items()}}
                if self.define
                else {}
            ),
        }
        return json.dumps(document, separators=(",", ":"), default=_written).encode()

    @staticmethod
    def parse(data: bytes) -> PartialQuery:
        """Return the query in received bytes.

        Raises:
            PartialQueryError: the bytes are not a valid partial query.
        """
        try:
            entries = _require_mapping(json.loads(data), "it")
        except (ValueError, RecursionError) as error:
            raise PartialQueryError(f"it is not JSON: {error}") from error
        cuboids = tuple(PartialCuboid.parse(cuboid) for cuboid in _list(entries.get("frames"), "frames", CUBOIDS_MAX))
        known = _require_mapping(entries.get("dictionaries", {}), "`dictionaries`")
        version = entries.get("version")
        return PartialQuery(
            cuboids,
            _text(entries.get("branch"), "the branch"),
            None if version is None else _require_whole_number(version, "the version"),
            _seconds(entries.get("timeout_s")),
            _require_whole_number(entries.get("rows_max"), "`rows_max`"),
            MappingProxyType(
                {token: _require_whole_number(length, "the length of a dictionary") for token, length in known.items()}
            ),
            _require_mapping(entries.get("define", {}), "`define`"),
        )


def _written(member: object) -> str:
    """Return a member without a JSON type as a text that can be read back."""
    if isinstance(member, UUID | Decimal | date | datetime | time):
        return member_text(member)
    raise TypeError(f"{type(member).__name__} cannot be a member of a level")


def _read_filter(value: object) -> Filter | AnyRestriction:
    if isinstance(value, dict) and value.keys() == {ANY}:
        return AnyRestriction(tuple(map(_parse_restrictions, _list(value[ANY], "alternatives"))))
    if isinstance(value, list) and len(value) <= MEMBERS_MAX:
        for member in value:
            if isinstance(member, list | dict):
                raise FilterShapeError("a member is a plain value or null.")
        return In(tuple(value))
    return read_filter(value)


def _cell(document: object, contexts: int) -> PartialCell:
    measure, context = _require_items(document, 2, "a cell")
    number = _require_whole_number(context, "the context of a cell")
    if number >= contexts:
        raise PartialQueryError(f"there is no context {number}")
    return PartialCell(_text(measure, "the name of a measure"), number)


def _parse_restrictions(document: object) -> tuple[Restriction, ...]:
    return tuple(map(Restriction.parse, _list(document, "conditions")))


def _require_mapping(document: object, what: str) -> Mapping[str, object]:
    if not isinstance(document, dict):
        raise PartialQueryError(f"{what} is not a mapping")
    return cast("Mapping[str, object]", document)


def _list(document: object, what: str, most: int = 10_000) -> list[object]:
    if not isinstance(document, list):
        raise PartialQueryError(f"{what} is not a list")
    if len(document) > most:
        raise PartialQueryError(f"{what} has more than {most:,} entries")
    return document


def _require_items(document: object, count: int, what: str) -> list[object]:
    if not isinstance(document, list) or len(document) != count:
        raise PartialQueryError(f"{what} is not a list of {count}")
    return document


def _text(document: object, what: str) -> str:
    if not isinstance(document, str):
        raise PartialQueryError(f"{what} is not a text")
    return document


def _require_whole_number(document: object, what: str) -> int:
    if not isinstance(document, int) or isinstance(document, bool) or not 0 <= document < 2**63:
        raise PartialQueryError(f"{what} is not a whole number")
    return document


def _seconds(document: object) -> float:
    if isinstance(document, bool) or not isinstance(document, int | float) or not 0 < document < 1e9:
        raise PartialQueryError("`timeout_s` is not a number of seconds")
    return float(document)


ROWS = "#rows"
"""The column of a cuboid that would otherwise have none."""

CHUNK_BYTES = 256 * 1024
HEADER_BYTES_MAX = 16 * 1024 * 1024
ALIGNMENT_BYTES = 64
_LENGTH = struct.Struct("<I")
Chunk = bytes
Table = pa.Table
"""The cells of a cuboid, for callers that pass them on without reading them."""


@dataclass(eq=False)
class PartialAnswerError(FrameworkError):
    """Raised when received data is not a valid partial result."""

    reason: str  # a description of the error

    def __str__(self) -> str:
        return f"A node sent an invalid partial answer: {self.reason}."


@dataclass(frozen=True, slots=True)
class PartialAnswer:
    """The cells that one node computed."""

    version: int  # the data version from which all cells were computed
    tables: tuple[pa.Table, ...]  # one table for each requested cuboid, in the same order
    elapsed_ms: float = 0.0  # the time that the node needed
    size: int = 0  # the number of received bytes; 0 if the result was not sent
    left_out: Sequence[LeftOut] = ()  # what the tables lack in this version
    rewrites: Sequence[Sequence[str]] = ()  # the names of the rewrites of each table; may be empty without any

    @property
    def rows(self) -> int:
        """The number of rows in all tables."""
        return sum(table.num_rows for table in self.tables)

    @property
    def bytes(self) -> int:
        """The number of received bytes, or the size of the columns if the result was not sent."""
        return self.size or sum(int(table.nbytes) for table in self.tables)

    def chunks(self) -> Iterator[Chunk]:
        """Yield the result in chunks of `CHUNK_BYTES`. Only the last one may be smaller."""
        streams = [_stream(table) for table in self.tables]
        header = {"version": self.version, "elapsed_ms": self.elapsed_ms, "frames": [len(stream) for stream in streams]}
        if self.left_out:
            header["left_out"] = {left_out.table: {left_out.source: left_out.count} for left_out in self.left_out}
            header["conflicts"] = {left_out.table: left_out.conflicts for left_out in self.left_out}
        if any(self.rewrites):
            header["rewrites"] = self.rewrites
        text = json.dumps(header).encode()
        text += b" " * (-(_LENGTH.size + len(text)) % ALIGNMENT_BYTES)
        return _fill_chunks([_LENGTH.pack(len(text)) + text, *(memoryview(stream) for stream in streams)])

    @staticmethod
    def read(chunks: Iterable[Chunk]) -> PartialAnswer:
        """Return the result in received chunks, after checking its content.

        Raises:
            PartialAnswerError: the chunks are not a valid result.
        """
        data = b"".join(chunks)
        try:
            header, start = _read_header(data)
            tables = []
            for length in cast("list[int]", header["frames"]):
                tables.append(_table(memoryview(data)[start : start + length]))
                start += length
            version = int(str(header["version"]))
            elapsed_ms = float(str(header["elapsed_ms"]))
            lacking = cast("Mapping[str, Mapping[str, int]]", header.get("left_out", {}))
            conflicts = cast("Mapping[str, int]", header.get("conflicts", {}))
            left_out = tuple(
                LeftOut(table, source, int(count), int(conflicts[table]))
                for table, counts in lacking.items()
                for source, count in counts.items()
            )
            rewrites = tuple(
                tuple(map(str, rewrite)) for rewrite in cast("list[list[str]]", header.get("rewrites", []))
            )
        except (KeyError, TypeError, AttributeError, ValueError, struct.error, OSError, pa.ArrowException) as error:
            raise PartialAnswerError(str(error) or type(error).__name__) from error
        if start != len(data):
            raise PartialAnswerError(f"it has {len(data):,} bytes, but its header describes {start:,}")
        return PartialAnswer(version, tuple(tables), elapsed_ms, len(data), left_out, rewrites)

    def __repr__(self) -> str:
        return f"<PartialAnswer of version {self.version}: {len(self.tables)} frames, {self.rows:,} rows>"


def column_name(context: int, part: int, measure: str) -> str:
    """Return the name of the column with a part of a measure's state."""
    return f"#{context} {part} {measure}"


def _stream(table: pa.Table) -> pa.Buffer:
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, table.schema) as writer:
        writer.write_table(table)
    return sink.getvalue()


def _table(data: memoryview) -> pa.Table:
    """Return the table of a stream, after checking its offsets and texts, because another node sent them."""
    with pa.ipc.open_stream(pa.py_buffer(data)) as reader:
        table = reader.read_all()
    validate_table(table)
    return table


def _read_header(data: bytes) -> tuple[dict[str, object], int]:
    (length,) = _LENGTH.unpack_from(data)
    if length > HEADER_BYTES_MAX:
        raise ValueError(f"its header has {length:,} bytes")
    start = _LENGTH.size + length
    header = json.loads(data[_LENGTH.size : start])
    if not isinstance(header, dict) or not isinstance(header.get("frames"), list):
        raise ValueError("its header lists no frames")
    return header, start


def _fill_chunks(pieces: Sequence[bytes | memoryview]) -> Iterator[bytes]:
    """Yield the same bytes in full chunks."""
    waiting = bytearray()
    for piece in pieces:
        place = 0
        while place < len(piece):
            taken = piece[place : place + CHUNK_BYTES - len(waiting)]
            place += len(taken)
            waiting += taken
            if len(waiting) == CHUNK_BYTES:
                yield bytes(waiting)
                waiting.clear()
    if waiting:
        yield bytes(waiting)
