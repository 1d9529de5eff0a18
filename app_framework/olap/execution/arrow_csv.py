"""Large results as CSV. Arrow writes whole columns, with the same bytes that Python's `csv` writes for small results.

Import this module late, because it loads pyarrow.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence

import pyarrow as pa
import pyarrow.compute as pc

from app_framework._internal.arrow_values import rewrite_texts, write_times
from app_framework.database.engine.zone_rules import load_zone
from app_framework.olap.cellset import FORMULA_SIGNS, NOT_AVAILABLE, CellColumn, value_text

PIECE_CELLS = 100_000
_LINE_END = "\r\n"
_QUOTED = '[,"\r\n]'
_PLAIN_FLOATS_FROM = 1e-4
_PLAIN_FLOATS_BELOW = 1e16
"""Python writes the floats between these without an exponent."""


def write_cell_lines(columns: Sequence[CellColumn], table: pa.Table, *, for_spreadsheet: bool) -> Iterator[str]:
    """Yield the lines of `CellSet.csv_pieces` below the header. The last column of the table has the grouping bits."""
    for batch in _split_batches(table.to_batches()):
        bits = batch.column(len(columns))
        fields = []
        for place, column in enumerate(columns):
            values = batch.column(place)
            texts = _write_fields(values, for_spreadsheet=for_spreadsheet, hides_nan=column.role != "level")
            if column.role == "level" and values.null_count:
                is_rolled_up = pc.bit_wise_and(bits, 1 << place).cast(pa.bool_())
                texts = pc.if_else(is_rolled_up, "", texts.fill_null(NOT_AVAILABLE))
            fields.append(texts)
        yield _join_lines([*fields, bits.cast(pa.string())])


def write_row_lines(batches: Iterable[pa.RecordBatch], *, for_spreadsheet: bool) -> Iterator[str]:
    """Yield the lines of `RowSet.csv_pieces` below the header."""
    for batch in _split_batches(batches):
        fields = [_write_fields(values, for_spreadsheet=for_spreadsheet, hides_nan=False) for values in batch.columns]
        if len(fields) == 1:  # readers would skip an empty line
            fields = [pc.if_else(pc.equal(fields[0].fill_null(""), ""), '""', fields[0])]
        yield _join_lines(fields)


def _split_batches(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    for batch in batches:
        rows_each = max(1, PIECE_CELLS // batch.num_columns)
        for start in range(0, batch.num_rows, rows_each):
            yield batch.slice(start, rows_each)


def _write_fields(values: pa.Array, *, for_spreadsheet: bool, hides_nan: bool) -> pa.Array:
    """Return the fields of a column. Null stays null."""
    kind = values.type
    if pa.types.is_string(kind):
        return _quote(_defuse_formulas(values) if for_spreadsheet else values)
    if pa.types.is_list(kind):
        return _quote(pa.array(map(value_text, values.to_pylist()), pa.string()))
    if pa.types.is_floating(kind):
        return _write_floats(values.cast(pa.float64()), hides_nan=hides_nan)
    if pa.types.is_temporal(kind):
        return write_times(values, load_zone)
    return values.cast(pa.string())


def _defuse_formulas(texts: pa.Array) -> pa.Array:
    is_formula = pc.is_in(pc.utf8_slice_codeunits(texts, 0, 1), pa.array(FORMULA_SIGNS))
    if not is_formula.true_count:
        return texts
    return pc.if_else(is_formula, pc.binary_join_element_wise("'", texts, ""), texts)


def _quote(texts: pa.Array) -> pa.Array:
    # One search through all texts together is much quicker than one in each, and mostly finds nothing.
    if not pc.match_substring_regex(_concatenate(texts.fill_null("")), _QUOTED).true_count:
        return texts
    quoted = pc.binary_join_element_wise('"', pc.replace_substring(texts, '"', '""'), '"', "")
    return pc.if_else(pc.match_substring_regex(texts, _QUOTED), quoted, texts)


def _write_floats(numbers: pa.Array, *, hides_nan: bool) -> pa.Array:
    """Return floats as Python writes them. Arrow has the same digits, but no ".0", and other rules for exponents."""

    def write_rare(number: float) -> str:
        return "" if hides_nan and not math.isfinite(number) else repr(number)

    texts = numbers.cast(pa.string())
    size = pc.abs(numbers)
    is_plain = pc.and_(pc.greater_equal(size, _PLAIN_FLOATS_FROM), pc.less(size, _PLAIN_FLOATS_BELOW))
    is_rare = pc.or_(pc.invert(pc.or_(is_plain, pc.equal(size, 0.0))), pc.match_substring(texts, "e"))
    is_whole = pc.equal(pc.floor(numbers), numbers)
    if is_whole.true_count:
        texts = pc.binary_join_element_wise(texts, pc.if_else(is_whole, ".0", ""), "")
    return rewrite_texts(texts, is_rare, numbers, write_rare)


def _join_lines(fields: Sequence[pa.Array]) -> str:
    lines = pc.binary_join_element_wise(*fields, ",", null_handling="replace")
    return str(_concatenate(lines, _LINE_END)[0].as_py()) + _LINE_END


def _concatenate(texts: pa.Array, separator: str = "") -> pa.Array:
    """Return an array with one text."""
    return pc.binary_join(pa.ListArray.from_arrays([0, len(texts)], texts), separator)
