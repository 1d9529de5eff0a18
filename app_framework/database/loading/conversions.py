"""The conversion of stored values to another type. It is judged by the values, not by the two types."""

from __future__ import annotations

from collections.abc import Sequence

from app_framework._internal.tabular.columns import write_conversion
from app_framework._internal.tabular.datatype import VARCHAR, DataType
from app_framework._internal.tabular.quoting import quote

_EXACT_BITS = {"FLOAT": 24, "DOUBLE": 53}
"""The number of bits up to which a floating-point type has every integer."""
_BY_PRECISION = ("DATE", "TIMESTAMP_S", "TIMESTAMP_MS", "TIMESTAMP", "TIMESTAMP_NS")

_FRACTION = ((r"(\.\d*?)0+$", r"\1"), (r"\.$", ""))
_NUMBER = ((r"^(-?)\.", r"\10."), *_FRACTION)
_TIME = (*_FRACTION, (r"(\d\d:\d\d):00$", r"\1"))
_TIMESTAMP = ((r"^([\d-]+)T", r"\1 "), *_TIME, (" 00:00$", ""))
_SPELLINGS = {
    "integer": _NUMBER,
    "decimal": _NUMBER,
    "float": _NUMBER,
    "time": _TIME,
    "timestamp": _TIMESTAMP,
    "zoned": ((r"(Z|\+00(:?00)?)$", ""), *_TIMESTAMP),
}
"""For each family of types, the replacements that make the spellings of one value equal, such as 1.5 and 1.50.

Leading zeros are not among them, because the postal code 01070 is not the number 1070.
"""


def write_cast(column: str, old: DataType, new: DataType) -> str:
    """Return the SQL for the values of a column in another type. Those that it cannot hold are rounded or null."""
    return write_conversion(quote(column), old, new, "TRY_CAST")


def write_loss(column: str, old: DataType, new: DataType) -> str:
    """Return the SQL condition that a value of a column would be lost or changed in another type."""
    before = quote(column)
    after = write_conversion(write_cast(column, old, new), new, old, "TRY_CAST")
    if old == VARCHAR and new.family in ("uuid", "boolean"):
        before = f"lower({before})"
    elif old == VARCHAR:
        for pattern, replacement in _SPELLINGS.get(new.family, ()):
            before = f"regexp_replace({before}, '{pattern}', '{replacement}')"
            after = f"regexp_replace({after}, '{pattern}', '{replacement}')"
    return f"{after} IS DISTINCT FROM {before}"


def write_merging(column: str, old: DataType, new: DataType, row_tables: Sequence[str]) -> str:
    """Return the SQL condition that a value would become equal to another one of some tables, like 1.10 to 1.1."""
    name = quote(column)
    converted = write_cast(column, old, new)
    values = " UNION ".join(f"SELECT {name} FROM {rows}" for rows in row_tables)  # noqa: S608 - names are quoted
    return f"{converted} IN (SELECT {converted} FROM ({values}) GROUP BY 1 HAVING count(*) > 1)"  # noqa: S608


def is_widening(old: DataType, new: DataType) -> bool:
    """Return whether values keep their meaning and all their digits in another type.

    >>> [is_widening(DataType.parse(old), DataType.parse("double")) for old in ("int", "bigint")]
    [True, False]
    """
    if old.family == new.family == "array":
        return is_widening(old.element, new.element)
    if old.family == "integer" and new.family in ("decimal", "float"):
        limit = 10 ** (new.width - new.scale) if new.family == "decimal" else 2 ** _EXACT_BITS[new.sql]
        return bool(max(map(abs, old.integer_range)) < limit)
    if old.sql in _BY_PRECISION and new.sql in _BY_PRECISION:  # the engine refuses years that a type does not reach
        return _BY_PRECISION.index(old.sql) <= _BY_PRECISION.index(new.sql)
    if old.family in ("text", "uuid"):
        return new == VARCHAR or (bool(old.members) and old.members <= new.members)
    return old.together(new) == new


def spell_type(kind: DataType) -> str:
    """Return a type as `columns` accepts it. Its name in results is ambiguous."""
    return kind.sql if kind.members else kind.sql.lower()
