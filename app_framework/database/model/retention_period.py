"""The period for which rows or files are retained, such as ``last 90 days`` or ``last 5 values``."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.text.relative_period import RelativePeriod

if TYPE_CHECKING:
    from app_framework._internal.tabular.datatype import DataType

TIME_FAMILIES = ("date", "timestamp", "zoned")
VALUES_MAX = 10_000
_VALUES = re.compile(r"last\s+(\d{1,9}\s+)?values?", re.IGNORECASE | re.ASCII)


@dataclass(frozen=True, slots=True)
class RetentionAnchor:
    """The default member of a cube, from which the last values of its tables are counted back."""

    tables: frozenset[str]
    family: str  # that of its type
    sql: str  # the query for it. Nothing is deleted while the result is null.

    def applies_to(self, table: str, kind: DataType) -> bool:
        """Return whether it limits what a table deletes by a column of some type."""
        return table in self.tables and (kind.family == self.family or {kind.family, self.family} <= {*TIME_FAMILIES})


def count_retained_values(text: str) -> int | None:
    """Return the number in ``last 5 values``, None for another text.

    Raises:
        ValueError: the number is out of range.
    """
    found = _VALUES.fullmatch(text.strip())
    if found is None:
        return None
    count = int(found[1] or 1)
    if not 1 <= count <= VALUES_MAX:
        raise ValueError(f"must keep from 1 to {VALUES_MAX:,} values")
    return count


def normalize_row_retention(text: str) -> str:
    """Return the `keep` of a table in its usual words.

    Raises:
        ValueError: it is neither a period nor a number of values.
    """
    count = count_retained_values(text)
    return parse_retention_period(text).words if count is None else f"last {count} values"


def parse_retention_period(text: str) -> RelativePeriod:
    """Return a period that reaches back from today.

    Raises:
        ValueError: the text describes another period, or none.
    """
    examples = "`last 90 days`, `rolling 12 months` or `this year`"
    try:
        period = RelativePeriod.parse(text)
    except ValueError:
        raise ValueError(f"must be a period such as {examples}") from None
    if period.as_of is not None:
        raise ValueError("must count from today, without `as of`: one mistyped year could delete everything")
    if period.is_fiscal or period.is_fixed or period.back[0] or period.last != 0 or period.cut == "before":
        raise ValueError(f"must be a calendar period that reaches back from today and includes it, such as {examples}")
    return period
