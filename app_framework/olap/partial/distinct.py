"""Merging of distinct values of several nodes, by giving them common numbers and combining bitmaps.

For each group, a node sends a list of its distinct values, or a bitmap for integers, or numbers from its own dictionary
for many texts. Here, all of them become bitmaps with a common numbering. The engine merges bitmaps as fast as it reads
them, while lists take hundreds of times as long. If the bitmaps would be too large, lists of numbers are used.

A node sends each text of its dictionary only once. A dictionary only grows, so its numbers stay valid. A partial query
reports to a node how many texts of each dictionary are known. It sends the others together with the numbered column.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Protocol, TypeAlias, cast
from uuid import uuid4

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from app_framework.olap.model.aggregation import (
    COUNTED_BITS,
    COUNTED_VALUES,
    MERGED_BITS,
    MERGED_VALUES,
    PartialState,
    StatePart,
)
from app_framework.olap.partial.query import PartialAnswerError

Span = tuple[int, int]
"""The smallest and the largest value."""

BITMAPS = PartialState((StatePart("bitmap", "bitmap", MERGED_BITS, "BLOB", "CAST({0} AS BIT)"),), COUNTED_BITS)
NUMBERS = PartialState((StatePart("values", "values", MERGED_VALUES, "BIGINT[]"),), COUNTED_VALUES)
"""The states of a distinct count after its values were replaced by common numbers, as bitmaps and as lists."""

LOW = b"low"
"""The metadata key of a bitmap column, with the number of its first bit."""

BITMAP_BYTES_MAX = 64 * 1024 * 1024
"""The memory for the bitmaps of one measure. Lists are used beyond it."""


def bitmap_sql(argument: str, span: Span) -> str:
    """Return the SQL for the bitmap of a group's values. A value outside the span is an error."""
    low, high = aligned(*span)
    return f"CAST(bitstring_agg({argument}, {low}, {high}) AS BLOB)"


def marked(field: pa.Field, span: Span) -> pa.Field:
    """Return the field of a bitmap column, with the number of the first bit in its metadata."""
    return field.with_metadata({LOW: str(aligned(*span)[0]).encode()})


@dataclass(frozen=True, slots=True)
class SharedNumbering:
    """Columns of distinct values with a common numbering."""

    columns: tuple[pa.Array, ...]  # the columns, in the order in which they were given
    bitmaps: bool  # whether the columns have bitmaps instead of lists
    numbered: bool = True  # whether numbers replace the values


def united(
    columns: Sequence[pa.ChunkedArray], fields: Sequence[pa.Field], dictionaries: KnownDictionaries
) -> SharedNumbering:
    """Return columns of distinct values from several nodes under a common numbering.

    Raises:
        PartialAnswerError: a node sent neither lists nor bitmaps, or values that do not fit those of other nodes.
    """
    whole = [_combine_chunks(column) for column in columns]
    numbered = [bool(_read_dictionary_token(field)) for field in fields]
    plain = [_flatten_values(c) for c, by_token in zip(whole, numbered, strict=True) if not (by_token or _is_bitmap(c))]
    if any(numbered):
        if len(plain) + sum(numbered) < len(whole) or any(not pa.types.is_string(array.type) for array in plain):
            raise PartialAnswerError("some nodes sent texts, and others values of another type")
        return _encode_sets(dictionaries.sets(whole, fields))
    if all(map(_is_whole, plain)):
        return _encode_sets([_set_of(column, field) for column, field in zip(whole, fields, strict=True)])
    if len(plain) < len(whole):
        raise PartialAnswerError("some nodes sent bitmaps of integers, and others values of another type")
    return _number_values(whole, plain)


def _encode_sets(sets: Sequence[NumberSets]) -> SharedNumbering:
    """Return sets of numbers as bitmaps if these are small enough, else as lists."""
    ranges = [found for number_sets in sets if (found := number_sets.range) is not None] or [(0, 0)]
    low, high = aligned(min(low for low, _ in ranges), max(high for _, high in ranges))
    size = (high - low + 1) // 8
    if size * sum(number_sets.rows for number_sets in sets) > BITMAP_BYTES_MAX:
        return SharedNumbering(
            tuple(list_array(number_sets.lists(), pa.int64()) for number_sets in sets), bitmaps=False
        )
    return SharedNumbering(
        tuple(bitmap_array([*number_sets.bits(low, size)], size) for number_sets in sets), bitmaps=True
    )


def _number_values(columns: Sequence[pa.Array], values: Sequence[pa.Array]) -> SharedNumbering:
    """Return values of any type as numbers from a common dictionary."""
    if len({str(array.type) for array in values}) > 1:
        raise PartialAnswerError("nodes sent distinct values of different types")
    together = pa.concat_arrays(values)
    if pa.types.is_floating(together.type):
        together = pc.add(together, pa.scalar(0.0, together.type))  # 0.0 and -0.0 are one value
    try:
        codes = integers(together.dictionary_encode().indices)
    except pa.ArrowNotImplementedError:
        return SharedNumbering(tuple(columns), bitmaps=False, numbered=False)  # arrays cannot be dictionary encoded
    starts = accumulate((len(array) for array in values), initial=0)
    parts = (codes[start : start + len(array)] for start, array in zip(starts, values, strict=False))
    counts = (integers(pc.list_value_length(column).fill_null(0)) for column in columns)
    return _encode_sets([*map(Lists, parts, counts)])


def _set_of(column: pa.Array, field: pa.Field) -> NumberSets:
    return (
        Bitmaps(matrix_of(column), _read_first_bit(field))
        if _is_bitmap(column)
        else lists_of(_flatten_values(column), column)
    )


def _read_first_bit(field: pa.Field) -> int:
    """Return the number of the first bit of a node's bitmaps."""
    try:
        low = int((field.metadata or {})[LOW])
    except (KeyError, ValueError) as error:
        raise PartialAnswerError("its bitmaps lack the number of their first bit") from error
    if low % 8:
        raise PartialAnswerError("the number of the first bit of its bitmaps is not a multiple of 8")
    return low


def _combine_chunks(column: pa.ChunkedArray) -> pa.Array:
    whole = column.combine_chunks()
    return pa.concat_arrays(whole.chunks) if isinstance(whole, pa.ChunkedArray) else whole


def _flatten_values(column: pa.Array) -> pa.Array:
    if not pa.types.is_list(column.type):
        raise PartialAnswerError(f"a column of {column.type} cannot contain distinct values")
    values = column.flatten()
    if values.null_count:
        raise PartialAnswerError("its distinct values include null")
    return values


def _is_bitmap(column: pa.Array) -> bool:
    return bool(pa.types.is_binary(column.type))


def _is_whole(values: pa.Array) -> bool:
    """Return whether values are integers of 64 bits, whatever their type is. Other nodes may send bitmaps of them."""
    kind = values.type
    if kind == pa.uint64() or (pa.types.is_decimal(kind) and kind.scale == 0):
        ends = pc.min_max(values).as_py().values()
        return all(end is None or -(2**63) <= end < 2**63 for end in ends)
    return bool(pa.types.is_integer(kind))


BLOCK_BYTES = 8 * 1024 * 1024
"""The number of bytes that are unpacked at a time."""

Bits: TypeAlias = "np.ndarray[tuple[int, ...], np.dtype[np.uint8]]"
Numbers: TypeAlias = "np.ndarray[tuple[int, ...], np.dtype[np.int64]]"


class NumberSets(Protocol):
    """One set of numbers for each group."""

    @property
    def rows(self) -> int:
        """The number of groups."""

    @property
    def range(self) -> tuple[int, int] | None:
        """The smallest and the largest number, None if all sets are empty."""

    def bits(self, low: int, size: int) -> Iterator[Bits]:
        """Yield bitmaps for some groups at a time, `size` bytes for each. The first bit stands for the number `low`."""

    def lists(self) -> Lists:
        """Return the sets as lists."""


@dataclass(frozen=True, slots=True)
class Lists:
    """The numbers of all groups, one after the other, and the count of each group."""

    values: Numbers
    counts: Numbers

    @property
    def rows(self) -> int:
        """The number of groups."""
        return len(self.counts)

    @property
    def range(self) -> tuple[int, int] | None:
        """The smallest and the largest number, None if all sets are empty."""
        return (int(self.values.min()), int(self.values.max())) if len(self.values) else None

    def bits(self, low: int, size: int) -> Iterator[Bits]:
        """Yield the sets as bitmaps."""
        ends = [*accumulate(self.counts.tolist(), initial=0)]
        for start, stop in _split_into_blocks(self.rows, size):
            counts = self.counts[start:stop]
            block = np.zeros((len(counts), size * 8), np.uint8)
            values = self.values[ends[start] : ends[stop]]
            block[np.repeat(np.arange(len(counts)), counts), values - low] = 1
            yield np.packbits(block, axis=1)

    def lists(self) -> Lists:
        """Return this object."""
        return self


@dataclass(frozen=True, slots=True)
class Bitmaps:
    """A bitmap for each group, and the number of the first bit."""

    matrix: Bits
    low: int

    @property
    def rows(self) -> int:
        """The number of groups."""
        return len(self.matrix)

    @property
    def range(self) -> tuple[int, int] | None:
        """The range of numbers that the bitmaps can have."""
        size = self.matrix.shape[1]
        return (self.low, self.low + size * 8 - 1) if size else None

    def bits(self, low: int, size: int) -> Iterator[Bits]:
        """Yield the bitmaps with another first bit and size."""
        if self.matrix.shape[1] == size:
            yield self.matrix
            return
        start = (self.low - low) // 8
        wider = np.zeros((self.rows, size), np.uint8)
        wider[:, start : start + self.matrix.shape[1]] = self.matrix
        yield wider

    def lists(self) -> Lists:
        """Return the sets as lists."""
        row, bit = np.unpackbits(self.matrix, axis=1).nonzero()
        return Lists(bit + self.low, np.bincount(row, minlength=self.rows))


@dataclass(frozen=True, slots=True)
class Renumbered:
    """Bitmaps of numbers from 0, each of which stands for the number at the same index of `numbers`."""

    matrix: Bits
    numbers: Numbers

    @property
    def rows(self) -> int:
        """The number of groups."""
        return len(self.matrix)

    @property
    def range(self) -> tuple[int, int] | None:
        """The smallest and the largest new number."""
        return (int(self.numbers.min()), int(self.numbers.max())) if len(self.numbers) else None

    def bits(self, low: int, size: int) -> Iterator[Bits]:
        """Yield the bitmaps of the new numbers, by copying each bit to its new place."""
        count = len(self.numbers)
        places = np.full(size * 8, count)
        places[self.numbers - low] = np.arange(count)
        for start, stop in _split_into_blocks(self.rows, size):
            old = np.zeros((stop - start, count + 1), np.uint8)
            old[:, :count] = np.unpackbits(self.matrix[start:stop], axis=1, count=count)
            yield np.packbits(np.take(old, places, axis=1), axis=1)

    def lists(self) -> Lists:
        """Return the sets of new numbers as lists."""
        old = Bitmaps(self.matrix, 0).lists()
        return Lists(self.numbers[old.values], old.counts)


def aligned(low: int, high: int) -> tuple[int, int]:
    """Return the smallest range with whole bytes of bits that contains another range.

    >>> aligned(-3, 17)
    (-8, 23)
    """
    return low - low % 8, high + 7 - high % 8


def matrix_of(column: pa.Array) -> Bits:
    """Return a column of received bitmaps as a matrix.

    Raises:
        PartialAnswerError: the bitmaps differ in length.
    """
    there = column.drop_null()
    lengths = pc.unique(pc.binary_length(there)).to_pylist()
    if len(lengths) > 1:
        raise PartialAnswerError("the bitmaps of a node differ in length")
    matrix = _view_as_matrix(there, lengths[0] if lengths else 0)
    if not column.null_count:
        return matrix
    whole = np.zeros((len(column), matrix.shape[1]), np.uint8)
    whole[column.is_valid().to_numpy(zero_copy_only=False)] = matrix
    return whole


CACHED_WORDS = 2**18
"""The part of all bitmaps that is merged at a time, in words of eight bytes. It should fit the cache of a processor."""


def union_sizes(windows: pa.Table) -> pa.Table:
    """Return the number of values in the window of each cell, from the rows of `counted_values.bitmaps_around`.

    The union of 2^n cells is that of two halves. Two such runs, which may overlap, cover a window of up to 2^(n+1).
    """
    places, first, last = (column.fill_null(0).to_numpy() for column in windows.columns[:3])
    begin = np.searchsorted(places, first)
    end = np.searchsorted(places, last, side="right")
    matrix = matrix_of(windows.column("bitmap").combine_chunks())
    cells = np.pad(matrix, ((0, 0), (0, -matrix.shape[1] % 8))).view(np.uint64)
    # -1 for an empty window
    steps = np.frexp(end - begin)[1] - 1
    sizes = np.zeros(len(cells), np.int64)
    width = CACHED_WORDS // max(1, len(cells)) + 1
    for column in range(0, cells.shape[1], width):
        runs = cells[:, column : column + width]
        for step in range(steps.max(initial=-1) + 1):
            if step:
                runs = runs[: -(1 << step - 1)] | runs[1 << step - 1 :]
            own = np.flatnonzero(steps == step)
            union = runs[begin[own]] | runs[end[own] - (1 << step)]
            sizes[own] += np.bitwise_count(union).sum(axis=1, dtype=np.int64)
    return pa.table({"#from": windows.column(0), "#total": sizes})


def bitmap_array(blocks: Sequence[Bits], size: int) -> pa.Array:
    """Return bitmaps as a column."""
    matrix = np.concatenate(blocks) if blocks else np.zeros((0, size), np.uint8)
    offsets = (np.arange(len(matrix) + 1) * size).astype(np.int32)
    buffers = [None, pa.py_buffer(offsets), pa.py_buffer(np.ascontiguousarray(matrix))]
    return pa.Array.from_buffers(pa.binary(), len(matrix), buffers)


def list_array(lists: Lists, kind: pa.DataType) -> pa.Array:
    """Return numbers as a column of lists."""
    ends = np.concatenate([[0], np.cumsum(lists.counts)])
    return pa.ListArray.from_arrays(pa.array(ends, pa.int32()), pa.array(lists.values, kind))


def lists_of(values: pa.Array, column: pa.Array) -> Lists:
    """Return the integers in a column of lists, and the count of each list."""
    return Lists(integers(values), integers(pc.list_value_length(column).fill_null(0)))


def integers(array: pa.Array) -> Numbers:
    """Return an array of integers with any width as 64 bits."""
    return cast("Numbers", array.cast(pa.int64()).to_numpy(zero_copy_only=False))


def _split_into_blocks(rows: int, size: int) -> Iterator[tuple[int, int]]:
    step = max(1, BLOCK_BYTES // (size * 8))
    return ((start, min(start + step, rows)) for start in range(0, rows, step))


def _view_as_matrix(column: pa.Array, size: int) -> Bits:
    """Return a column of byte strings as a matrix with a row for each, without copying. All have `size` bytes."""
    if not len(column) or not size:
        return np.zeros((len(column), size), np.uint8)
    _, offsets, data = column.buffers()
    first = np.frombuffer(offsets, np.int32)[column.offset]
    return np.frombuffer(data, np.uint8)[first : first + len(column) * size].reshape(len(column), size)


TOKEN, START, TEXTS = b"dictionary", b"start", b"texts"
"""The metadata keys of a numbered column: the dictionary, the number of the first text that is sent, and the texts."""

NUMBERED_FROM = 20_000
"""The number of texts in a column from which they are sent as numbers."""

TEXTS_MAX = 2_000_000
"""The largest number of different texts in a dictionary. Columns with more are sent as texts."""

CACHED_BYTES_MAX = 256 * 1024 * 1024
NUMBERINGS_MAX = 16
UNUSED_S = 24 * 3600.0
"""The time after which an unused dictionary may be dropped. No query takes that long."""


class _OwnDictionary:
    """The dictionary of a node for one argument of measures."""

    def __init__(self) -> None:
        self.token = uuid4().hex
        self.texts = pa.array([], pa.string())

    def numbers(self, texts: pa.Array) -> Numbers | None:
        """Return the number of each text, and add new texts to the dictionary. Return None if it would be too large."""
        numbers = pc.index_in(texts, value_set=self.texts)
        if not numbers.null_count:
            return integers(numbers)
        encoded = texts.dictionary_encode()
        known = pc.index_in(encoded.dictionary, value_set=self.texts)
        new = encoded.dictionary.filter(known.is_null())
        if len(self.texts) + len(new) > TEXTS_MAX:
            return None
        numbers = integers(known.fill_null(-1)).copy()
        numbers[numbers < 0] = np.arange(len(self.texts), len(self.texts) + len(new))
        self.texts = pa.concat_arrays([self.texts, new])
        return numbers[integers(encoded.indices)]


class OwnDictionaries:
    """The dictionaries of one node, by the SQL of the argument.

    Args:
        numbered_from: the number of texts in a column from which they are sent as numbers.
    """

    def __init__(self, numbered_from: int = NUMBERED_FROM) -> None:
        self._numbered_from = numbered_from
        self._own: dict[str, _OwnDictionary] = {}
        self._lock = threading.Lock()

    def numbered(
        self, of: str, column: pa.Array, field_: pa.Field, known: Mapping[str, int]
    ) -> tuple[pa.Array, pa.Field]:
        """Return a column with numbers instead of texts, as lists or bitmaps. Small columns are returned unchanged.

        Args:
            of: the SQL of the aggregated argument.
            column: the list of texts of each group.
            field_: the field of the column.
            known: the number of texts of each dictionary that the receiver knows.
        """
        texts = column.flatten()
        if len(texts) < self._numbered_from:
            return column, field_
        with self._lock:
            own = self._own.setdefault(of, _OwnDictionary())
            numbers = own.numbers(texts)
            all_texts = own.texts
        if numbers is None:
            return column, field_
        start = min(known.get(own.token, 0), len(all_texts))
        metadata = {TOKEN: own.token.encode(), START: str(start).encode(), TEXTS: _written(all_texts[start:])}
        lists = Lists(numbers, integers(pc.list_value_length(column).fill_null(0)))
        size = len(all_texts) // 8 + 1
        if size * lists.rows < 4 * len(numbers):
            packed = bitmap_array([*lists.bits(0, size)], size)
        else:
            packed = list_array(lists, pa.int32())
        return packed, pa.field(field_.name, packed.type, metadata=metadata)


@dataclass(slots=True)
class _KnownTexts:
    """The received texts of a dictionary, and the time of its last use."""

    texts: pa.Array
    used_s: float = field(default_factory=time.monotonic)


class KnownDictionaries:
    """The known texts of all nodes' dictionaries, where partial results are merged. All queries share one object.

    Args:
        bytes_max: the memory for the texts. Dictionaries beyond it are sent again with every result.
    """

    def __init__(self, bytes_max: int = CACHED_BYTES_MAX) -> None:
        self._bytes_max = bytes_max
        self._known: dict[str, _KnownTexts] = {}
        self._numbers: dict[tuple[tuple[str, int], ...], list[Numbers]] = {}
        self._lock = threading.Lock()

    def lengths(self) -> dict[str, int]:
        """Return the number of known texts of each dictionary, which is sent with partial queries."""
        with self._lock:
            return {token: len(known.texts) for token, known in self._known.items()}

    def sets(self, columns: Sequence[pa.Array], fields: Sequence[pa.Field]) -> list[NumberSets]:
        """Return columns of texts under a common numbering. Some of them were numbered by their nodes.

        Raises:
            PartialAnswerError: a column has numbers that are not in its dictionary.
        """
        tokens = [_read_dictionary_token(arrow_field) for arrow_field in fields]
        texts = {
            token: self._texts_of(token, arrow_field)
            for token, arrow_field in zip(tokens, fields, strict=True)
            if token
        }
        plain = [column.flatten() for column, token in zip(columns, tokens, strict=True) if not token]
        numbers = iter(self._renumbered(texts, plain))
        by_token = {token: next(numbers) for token in texts}
        sets: list[NumberSets] = []
        for column, token in zip(columns, tokens, strict=True):
            if token:
                sets.append(_renumber_column(column, by_token[token]))
            else:
                sets.append(Lists(next(numbers), integers(pc.list_value_length(column).fill_null(0))))
        return sets

    def _texts_of(self, token: str, of: pa.Field) -> pa.Array:
        """Return all texts of a dictionary, after adding those that were sent with a column."""
        start, more = _read_sent_texts(of)
        with self._lock:
            known = self._known.get(token)
            if start > (len(known.texts) if known else 0):
                raise PartialAnswerError("the earlier texts of its dictionary are not known here")
            if known is None:
                if not self._has_room():
                    return more  # not stored, so they are sent with every result
                known = self._known[token] = _KnownTexts(pa.array([], pa.string()))
            known.used_s = time.monotonic()
            new = more[max(0, len(known.texts) - start) :]
            if len(new):
                known.texts = pa.concat_arrays([known.texts, new])
            return known.texts

    def _has_room(self) -> bool:
        """Return whether another dictionary can be stored. If necessary, drop those that no running query needs."""
        if self._cached_bytes() < self._bytes_max:
            return True
        oldest_s = time.monotonic() - UNUSED_S
        self._known = {token: known for token, known in self._known.items() if known.used_s > oldest_s}
        return self._cached_bytes() < self._bytes_max

    def _cached_bytes(self) -> int:
        return sum(int(known.texts.nbytes) for known in self._known.values())

    def _renumbered(self, texts: Mapping[str, pa.Array], plain: Sequence[pa.Array]) -> list[Numbers]:
        """Return a common numbering for the texts of dictionaries and plain texts. Without plain texts it is cached."""
        key = tuple((token, len(own)) for token, own in texts.items())
        if not plain and (found := self._numbers.get(key)) is not None:
            return found
        pieces = [*texts.values(), *plain]
        codes = integers(pa.concat_arrays(pieces).dictionary_encode().indices)
        numbers = np.split(codes, np.cumsum([len(piece) for piece in pieces])[:-1])
        if not plain:
            self._numbers = {key: numbers, **dict([*self._numbers.items()][: NUMBERINGS_MAX - 1])}
        return numbers


def _read_dictionary_token(field_: pa.Field) -> str:
    """Return the dictionary of a column that has numbers instead of texts, "" for other columns."""
    return str((field_.metadata or {}).get(TOKEN, b""), "ascii", "replace")


def _renumber_column(column: pa.Array, numbers: Numbers) -> NumberSets:
    """Return a node's numbered column with the common numbers."""
    if pa.types.is_binary(column.type):
        matrix = matrix_of(column)
        last = len(numbers) // 8
        if np.unpackbits(matrix[:, last:], axis=1)[:, len(numbers) % 8 :].any():
            raise PartialAnswerError("its bitmaps have numbers beyond its dictionary")
        return Renumbered(matrix, numbers[: matrix.shape[1] * 8])
    lists = lists_of(column.flatten(), column)
    if (span := lists.range) is not None and (span[0] < 0 or span[1] >= len(numbers)):
        raise PartialAnswerError("it has numbers beyond its dictionary")
    return Lists(numbers[lists.values], lists.counts)


def _written(texts: pa.Array) -> bytes:
    sink = pa.BufferOutputStream()
    batch = pa.record_batch([pa.concat_arrays([texts])], names=["text"])  # copies only the used part of a slice
    with pa.ipc.new_stream(sink, batch.schema) as writer:
        writer.write_batch(batch)
    return bytes(sink.getvalue())


def _read_sent_texts(of: pa.Field) -> tuple[int, pa.Array]:
    """Return the texts that were sent with a column, and the number of the first one."""
    try:
        start = int(of.metadata[START])
        with pa.ipc.open_stream(of.metadata[TEXTS]) as reader:
            texts = reader.read_all()
        texts.validate(full=True)
        column = texts.column(0).cast(pa.string())
    except (KeyError, ValueError, OSError, IndexError, pa.ArrowException) as error:
        raise PartialAnswerError("its dictionary cannot be read") from error
    whole = column.combine_chunks()
    return start, whole if isinstance(whole, pa.Array) else pa.concat_arrays(whole.chunks)
