"""Typed columns, and the conversion of their values to other types."""

from __future__ import annotations

from dataclasses import dataclass

from app_framework._internal.tabular.datatype import DataType


@dataclass(frozen=True, slots=True)
class Column:
    """A column of a table.

    >>> Column("l_quantity", DataType.parse("decimal(15,2)"))
    Column('l_quantity', 'decimal(15,2)')
    """

    name: str
    type: DataType

    def __repr__(self) -> str:
        return f"Column({self.name!r}, {self.type.name!r})"


def fits(sent: DataType, stored: DataType) -> bool:
    """Return whether a column of type `stored` can have values of type `sent`."""
    if sent.sql == stored.sql or sent.sql.strip('"') == "NULL":
        return True
    if stored.family == "array" and sent.sql in ("NULL[]", '"NULL"[]'):
        return True
    if sent.numeric and stored.numeric:
        return True
    return stored.family in _BECOMES.get(_FAMILIES_OF_FINER_TYPES.get(sent.sql, sent.family), ())


_FAMILIES_OF_FINER_TYPES = {"TIME_NS": "time", "TIMESTAMPTZ_NS": "zoned"}
"""No column has these types, but frames and files do: Polars, for example, counts all times of day in nanoseconds."""


_BECOMES = {
    "text": ("text", "uuid"),
    "boolean": ("boolean",),
    "date": ("date", "timestamp", "zoned"),
    "time": ("time",),
    "timestamp": ("date", "timestamp", "zoned"),
    "zoned": ("zoned",),
    "uuid": ("uuid", "text"),
    "array": ("array",),
}
"""The families of types to which each family can be converted. Numbers can also become other numbers."""


def write_conversion(name: str, sent: DataType, stored: DataType, cast: str = "CAST") -> str:
    """Return the SQL that converts the values of a column as `parse_value` converts a single one."""
    plain = f"{cast}({name} AS {stored.sql})"
    if (sent.family, stored.family) != ("float", "decimal"):
        return plain
    # The engine fills further places with binary noise. The shortest text has none, but is slower.
    digits = (15 if sent.sql == "DOUBLE" else 6) - stored.scale
    written = f"{cast}(CAST({name} AS VARCHAR) AS {stored.sql})"
    return f"CASE WHEN abs({name}) < 1e{digits} THEN {plain} ELSE {written} END"


def misfit(name: str, sent: DataType, stored: DataType) -> str:
    """Return the SQL condition that a value would change if it got another type."""
    cast = write_conversion(name, sent, stored, "TRY_CAST")
    if stored.family == "uuid":
        return f"{name} IS NOT NULL AND {cast} IS NULL"
    if stored.family == sent.family == "array" and stored.element.family == "float":
        # An element that does not fit becomes null. As below, doubles may be the nearest ones.
        return f"{name} IS NOT NULL AND list_count({cast}) IS DISTINCT FROM list_count({name})"
    if stored.family == "float" and sent.family in ("float", "decimal"):
        # Conversion to the nearest double is accepted, as for every number written in decimal digits.
        return f"{name} IS NOT NULL AND ({cast} IS NULL OR (isinf({cast}) AND NOT isinf(CAST({name} AS DOUBLE))))"
    if sent.family == "float" and stored.family == "decimal":
        # The shortest text of a double is what its sender wrote, so 0.1 equals 0.10.
        return f"{name} IS NOT NULL AND TRY_CAST({cast} AS {sent.sql}) IS DISTINCT FROM {name}"
    return f"TRY_CAST({cast} AS {sent.sql}) IS DISTINCT FROM {name}"
