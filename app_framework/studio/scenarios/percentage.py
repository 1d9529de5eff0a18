"""Changes one column of many rows by a percentage, in decimal arithmetic."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from decimal import ROUND_HALF_UP, Context, Decimal, localcontext

from app_framework._internal.tabular.datatype import DataType
from app_framework.database import TableSchema
from app_framework.database.errors import WriteRefusedError
from app_framework.studio.scenarios.edits import Edit
from app_framework.studio.scenarios.rows import TextRow

EXACT = Context(prec=1_000, rounding=ROUND_HALF_UP)
"""It has room for the digits of a sum of any doubles."""


@dataclass(frozen=True, slots=True)
class ScaledRows:
    """The outcome of a change by a percentage."""

    edits: list[Edit]  # of the rows whose value changes
    before: str  # the total of the column in all rows
    after: str
    rounded: int  # the number of values that have lost digits, because the column has no room for them


def scale_column(table: TableSchema, rows: Mapping[TextRow, int], column: str, percent: Decimal) -> ScaledRows:
    """Return the edits that change a column of some rows, each of which has a number of copies. Nulls stay.

    Raises:
        WriteRefusedError: it is not a column of numbers, or a part of the key.
    """
    if column not in table.columns or column in table.key or not table.columns[column].type.numeric:
        raise WriteRefusedError(f"Table {table.name!r} has no column {column!r} of numbers outside of its key.")
    at = [*table.columns].index(column)
    kind = table.columns[column].type
    edits = []
    before = Decimal(0)
    after = Decimal(0)
    rounded = 0
    with localcontext(EXACT):
        factor = 1 + percent / 100
        for row, copies in rows.items():
            text = row[at]
            if text is None or not (old := Decimal(text)).is_finite():
                continue
            new = _round_for_column(old * factor, old, kind)
            before += old * copies
            after += new * copies
            if new != old * factor:
                rounded += copies
            if new != old:
                edits += [Edit(row, (*row[:at], format(new, "f"), *row[at + 1 :]))] * copies
    return ScaledRows(edits, format(before, "f"), format(after, "f"), rounded)


def add_texts(texts: Iterable[str | None]) -> Decimal:
    """Return the exact sum of the finite numbers among some values."""
    with localcontext(EXACT):
        return sum(filter(Decimal.is_finite, (Decimal(text) for text in texts if text is not None)), Decimal(0))


def _round_for_column(number: Decimal, old: Decimal, kind: DataType) -> Decimal:
    if kind.family != "float":
        return number.quantize(Decimal(1).scaleb(-kind.scale))
    # A further place would turn a whole column of exact amounts into doubles.
    if kind.amount and old == round(old, kind.amount.places):
        number = round(number, kind.amount.places)
    return number.normalize()
