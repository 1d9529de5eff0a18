"""SQL for the exact comparison of two values of different types. Different values are never equal.

A day contains all of its times, so none of them is later than the day.

DuckDB compares an integer or a decimal with a double as doubles. Beyond 2^53, several numbers share one double.
"""

from __future__ import annotations

from app_framework._internal.tabular.datatype import DataType

_DIGITS_MAX = 38


def equals(left: str, left_type: DataType, right: str, right_type: DataType) -> str:
    """Return the SQL that tests whether two values are equal.

    >>> bigint, double = DataType.parse("bigint"), DataType.parse("double")
    >>> equals("a", bigint, "b", bigint)
    'a = b'
    >>> equals("a", double, "b", bigint)
    'CASE WHEN CAST(TRY_CAST(a AS BIGINT) AS DOUBLE) = a THEN TRY_CAST(a AS BIGINT) END = b'
    """
    if _converts(left_type, right_type):
        return f"{_convert_exactly(left, left_type, right_type)} = {right}"
    if _converts(right_type, left_type):
        return f"{left} = {_convert_exactly(right, right_type, left_type)}"
    return f"{left} = {right}"


def not_before(left: str, left_type: DataType, right: str, right_type: DataType) -> str:
    """Return the SQL that tests whether a value is equal to another or later. An ASOF join accepts it.

    >>> date, timestamp = DataType.parse("date"), DataType.parse("timestamp")
    >>> not_before("sold", timestamp, "since", date)
    'sold >= since'
    >>> not_before("day", date, "since", timestamp)
    'day + INTERVAL 1 DAY > since'
    """
    whole_day = left_type.family == "date" != right_type.family
    return f"{left} + INTERVAL 1 DAY > {right}" if whole_day else f"{left} >= {right}"


def have_order(kind: DataType, other: DataType) -> bool:
    """Return whether it is known which of two values is later. A time without a zone is not comparable to others."""
    families = {kind.family, other.family}
    return families in ({"integer"}, {"date"}, {"timestamp"}, {"zoned"}, {"date", "timestamp"}, {"date", "zoned"})


def _converts(kind: DataType, other: DataType) -> bool:
    """Return whether the engine would lose digits or fail if it compared `kind` with `other` directly."""
    if not (kind.numeric and other.numeric) or kind == other:
        return False
    if kind.family == "float" or other.family == "float":
        return kind.family == "float" and other.family != "float"
    if kind.name == "uint128":
        return True
    return kind.scale < other.scale and _count_whole_digits(kind) + other.scale > _DIGITS_MAX


def _convert_exactly(sql: str, kind: DataType, other: DataType) -> str:
    """Return the SQL of a value converted to type `other`, null if that type cannot represent it."""
    if kind.family != "float":
        return f"TRY_CAST({sql} AS {other.sql})"
    # A double has the decimal places of its shortest text, so 0.1 equals the decimal 0.10.
    written = f"CAST({sql} AS VARCHAR)" if other.scale else sql
    converted = f"TRY_CAST({written} AS {other.sql})"
    return f"CASE WHEN CAST({converted} AS {kind.sql}) = {sql} THEN {converted} END"


def _count_whole_digits(kind: DataType) -> int:
    return kind.width - kind.scale if kind.family == "decimal" else len(str(kind.integer_range[1]))
