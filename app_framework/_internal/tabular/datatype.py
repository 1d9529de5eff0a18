"""The types of columns, levels and measures, with their names in DuckDB and in results."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import cache, lru_cache
from typing import Literal, NamedTuple

from app_framework.errors import near_matches

Family = Literal[
    "integer", "decimal", "float", "text", "boolean", "date", "time", "timestamp", "zoned", "uuid", "array", "other"
]


class AmountDigits(NamedTuple):
    """The most digits of amounts before and after the point."""

    digits: int
    places: int


@dataclass(frozen=True, slots=True)
class DataType:
    """A column's type.

    Args:
        name: the name in results: ``int64``, ``string``, ``decimal(15,2)``, ``timestamp[UTC]``, ``double[]``.
        sql: the name in DuckDB: ``BIGINT``.
        family: a group of types whose values can be compared with each other.
        width: the number of digits of a decimal.
        scale: the number of digits of a decimal after the point.
        amount: for doubles that the engine may hold as decimals, so that they are exact, the digits of these.

    >>> DataType.parse("decimal(15,2)")
    DataType.parse('DECIMAL(15,2)')
    """

    name: str
    sql: str
    family: Family
    width: int = 0
    scale: int = 0
    amount: AmountDigits | None = field(default=None, compare=False, kw_only=True)

    @classmethod
    def parse(cls, text: str) -> DataType:
        """Return the type with a name in a model or in DuckDB.

        Raises:
            UnknownTypeError: there is no such type. The error has similar names.
        """
        word = _normal(text)
        if decimal := _DECIMAL.fullmatch(word):
            return _build_decimal_type(text, int(decimal["width"] or 18), int(decimal["scale"] or 0))
        if word.endswith("[]"):
            element = cls.parse(word.removesuffix("[]"))
            if not element.numeric:
                raise UnknownTypeError(text)
            return element.array
        if _ENUM.fullmatch(text):
            return cls("string", f"ENUM({', '.join(_MEMBER.findall(text))})", "text")
        if known := _KNOWN.get(_ALIASES.get(word, word)):
            return known
        if zoned := _ZONED.fullmatch(text):
            return cls.in_time_zone(zoned[1])
        raise UnknownTypeError(text)

    @classmethod
    def in_time_zone(cls, name: str) -> DataType:
        """Return the type of times that are shown in a time zone."""
        return cls(f"timestamp[{name}]", "TIMESTAMP WITH TIME ZONE", "zoned")

    @classmethod
    def of_amounts(cls, digits: int, places: int) -> DataType:
        """Return the type of amounts with so many digits before and after the point."""
        return replace(DOUBLE, amount=AmountDigits(digits, places))

    @classmethod
    def of_engine(cls, text: str) -> DataType:
        """Return the type that DuckDB reports. Types that no level or measure can have get the family ``other``."""
        try:
            before, bracket, length = text.rpartition("[")
            if bracket and length.removesuffix("]").isdigit():  # an array of fixed length
                element = cls.parse(before)
                return cls(f"{element.name}[{length}", text, "array" if element.numeric else "other")
            return cls.parse(text)
        except UnknownTypeError:
            return cls(text.lower(), text, "other")

    @property
    def numeric(self) -> bool:
        """Return whether values can be added up."""
        return self.family in ("integer", "decimal", "float")

    @property
    def array(self) -> DataType:
        """The type of arrays with elements of this type."""
        return DataType(f"{self.name}[]", f"{self.sql}[]", "array")

    @property
    def element(self) -> DataType:
        """The type of the elements of an array."""
        assert self.family == "array"
        return DataType.parse(self.sql[: self.sql.rindex("[")])

    @property
    def members(self) -> frozenset[str]:
        """The texts that an ENUM type has. Other types have none."""
        return _members(self.sql) if self.sql.startswith("ENUM(") else frozenset()

    @property
    def narrow(self) -> bool:
        """Return whether this is an integer type whose products overflow soon. Arithmetic then uses BIGINT."""
        return self.family == "integer" and self.name not in ("int64", "uint64", "int128", "uint128")

    @property
    def integer_range(self) -> tuple[int, int]:
        """The smallest and the largest value of an integer type."""
        return _integer_range(self.name)

    @property
    def answered(self) -> DataType:
        """The type of values in results, which JSON, Arrow and Python can write."""
        if self.family == "array":
            return self.element.answered.array
        if self.amount:
            return DOUBLE
        if self.name in ("int128", "uint128"):
            return _build_decimal_type(self.sql, 38, 0)
        return _KNOWN["TIMESTAMP"] if self.family == "timestamp" else self

    def write_answered(self, sql: str) -> str:
        """Return the SQL of values of this type as results have them."""
        return f"CAST({sql} AS {self.answered.sql})" if self.amount or self.answered != self else sql

    def write_plain(self, sql: str) -> str:
        """Return the SQL of values whose texts and hashes do not depend on how amounts are stored."""
        return f"CAST({sql} AS DOUBLE)" if self.amount else sql

    def write_cast(self, sql: str) -> str:
        """Return the SQL that gives values this type within a statement. Amounts stay exact, and doubles whole."""
        if self.amount:
            return f"coalesce({sql}, CAST(NULL AS DECIMAL(38,{self.amount.places})))"
        return f"CAST({sql} AS {self.sql})"

    def comparable_to(self, other: DataType) -> bool:
        """Return whether values of both types can be equal: they have the same family, or both are numbers."""
        return self.family == other.family or (self.numeric and other.numeric)

    def together(self, other: DataType) -> DataType | None:
        """Return the narrowest type that has all values of both, None if their families differ or there is none.

        >>> print(DataType.parse("int32").together(DataType.parse("uint32")))
        int64
        >>> print(DataType.parse("decimal(10,4)").together(DataType.parse("decimal(12,2)")))
        decimal(14,4)
        """
        if self == other:
            return self
        if self.family != other.family:
            return None
        if self.family == "array":
            element = self.element.together(other.element)
            return element and element.array
        if self.family == "decimal":
            scale = max(self.scale, other.scale)
            width = max(self.width - self.scale, other.width - other.scale) + scale
            return _build_decimal_type(self.sql, width, scale) if width <= 38 else None
        if self.family == "integer":
            ends = [end for data_type in (self, other) for end in data_type.integer_range]
            wider = [self, other, *(data_type for data_type in _KNOWN.values() if data_type.family == "integer")]
            return next((e for e in wider if e.integer_range[0] <= min(ends) and max(ends) <= e.integer_range[1]), None)
        return {"float": _KNOWN["DOUBLE"], "timestamp": _KNOWN["TIMESTAMP"]}.get(self.family)

    def __repr__(self) -> str:
        return f"DataType.parse({self.sql!r})"

    def __str__(self) -> str:
        return self.name


def exact_types(types: Sequence[DataType]) -> list[str]:
    """Return the types, in SQL, to which values must be cast before the engine gives them one type; "" for no cast.

    If decimals need more than 38 digits together, the engine would round those after the point. With the largest scale,
    a value that is too large is an error, as in a sum.

    >>> exact_types([DataType.parse("decimal(38,2)"), DataType.parse("decimal(9,4)"), DataType.parse("int32")])
    ['DECIMAL(38,4)', 'DECIMAL(38,4)', '']
    """
    kinds = [kind.element if kind.family == "array" else kind for kind in types]
    decimals = [kind for kind in kinds if kind.family == "decimal"]
    scales = {kind.scale for kind in decimals}
    digits = max((kind.width - kind.scale for kind in decimals), default=0) + max(scales, default=0)
    if len(scales) < 2 or digits <= 38 or any(kind.family == "float" for kind in kinds):
        return [""] * len(types)
    exact = _build_decimal_type("", 38, max(scales))
    return [
        "" if kind.family != "decimal" else exact.array.sql if whole.family == "array" else exact.sql
        for whole, kind in zip(types, kinds, strict=True)
    ]


class UnknownTypeError(ValueError):
    """Raised when a text is not the name of a type.

    Attributes:
        text: the text.
    """

    def __init__(self, text: str) -> None:
        super().__init__(f"there is no type {text!r}")
        self.text = text

    @property
    def near(self) -> tuple[str, ...]:
        """The types that were probably meant. Finding them takes long, and many callers only try a name."""
        text = self.text
        element = text.removesuffix("[]")
        names = [name for name in (*_KNOWN, *_ALIASES) if element == text or _KNOWN[_ALIASES.get(name, name)].numeric]
        near = near_matches(element, [name.lower() for name in names])
        return near if element == text else tuple(f"{name}[]" for name in near)


@cache
def _members(sql: str) -> frozenset[str]:
    return frozenset(member[1:-1].replace("''", "'") for member in _MEMBER.findall(sql))


@cache
def _integer_range(name: str) -> tuple[int, int]:
    """Return the range of an integer type. It is cached, because every member of a filter is compared with it."""
    signed = not name.startswith("u")
    bits = int(re.sub(r"\D", "", name))
    return (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) if signed else (0, 2**bits - 1)


@lru_cache(maxsize=256)
def _normal(text: str) -> str:
    return re.sub(r"\s*([(),])\s*", r"\1", re.sub(r"\s+", " ", text.strip())).upper()


def _build_decimal_type(text: str, width: int, scale: int) -> DataType:
    if not (1 <= width <= 38 and scale <= width):
        raise UnknownTypeError(text)
    return DataType(f"decimal({width},{scale})", f"DECIMAL({width},{scale})", "decimal", width, scale)


_DECIMAL = re.compile(r"(?:DECIMAL|NUMERIC|DEC)(?:\((?P<width>\d+)(?:,(?P<scale>\d+))?\))?")

_MEMBER = re.compile(r"'(?:[^']|'')*'")
_ENUM = re.compile(rf"\s*ENUM\s*\(\s*{_MEMBER.pattern}(?:\s*,\s*{_MEMBER.pattern})*\s*\)\s*", re.IGNORECASE)

_ZONED = re.compile(r"timestamp\[([A-Za-z][\w+/-]*|[+-]\d\d:\d\d)\]")

_KNOWN: dict[str, DataType] = {
    kind.sql: kind
    for kind in (
        DataType("int8", "TINYINT", "integer"),
        DataType("int16", "SMALLINT", "integer"),
        DataType("int32", "INTEGER", "integer"),
        DataType("int64", "BIGINT", "integer"),
        DataType("int128", "HUGEINT", "integer"),
        DataType("uint8", "UTINYINT", "integer"),
        DataType("uint16", "USMALLINT", "integer"),
        DataType("uint32", "UINTEGER", "integer"),
        DataType("uint64", "UBIGINT", "integer"),
        DataType("uint128", "UHUGEINT", "integer"),
        DataType("float", "FLOAT", "float"),
        DataType("double", "DOUBLE", "float"),
        DataType("string", "VARCHAR", "text"),
        DataType("boolean", "BOOLEAN", "boolean"),
        DataType("date", "DATE", "date"),
        DataType("time", "TIME", "time"),
        DataType("timestamp", "TIMESTAMP", "timestamp"),
        DataType("timestamp", "TIMESTAMP_S", "timestamp"),
        DataType("timestamp", "TIMESTAMP_MS", "timestamp"),
        DataType("timestamp", "TIMESTAMP_NS", "timestamp"),
        DataType("timestamp[UTC]", "TIMESTAMP WITH TIME ZONE", "zoned"),
        DataType("uuid", "UUID", "uuid"),
    )
}

_ALIASES = {
    "INT": "INTEGER", "INT4": "INTEGER", "INT32": "INTEGER", "SIGNED": "INTEGER",
    "INT8": "BIGINT", "LONG": "BIGINT", "INT64": "BIGINT",
    "INT2": "SMALLINT", "SHORT": "SMALLINT", "INT16": "SMALLINT", "INT1": "TINYINT",
    "INT128": "HUGEINT", "UINT8": "UTINYINT", "UINT16": "USMALLINT", "UINT32": "UINTEGER", "UINT64": "UBIGINT",
    "FLOAT4": "FLOAT", "REAL": "FLOAT", "FLOAT8": "DOUBLE", "DOUBLE PRECISION": "DOUBLE", "NUMBER": "DOUBLE",
    "STRING": "VARCHAR", "TEXT": "VARCHAR", "CHAR": "VARCHAR", "BOOL": "BOOLEAN", "LOGICAL": "BOOLEAN",
    "DATETIME": "TIMESTAMP", "TIMESTAMP_US": "TIMESTAMP", "TIMESTAMP WITHOUT TIME ZONE": "TIMESTAMP",
    "TIMESTAMPTZ": "TIMESTAMP WITH TIME ZONE", "TIMESTAMP[UTC]": "TIMESTAMP WITH TIME ZONE",
}  # fmt: skip

BIGINT = _KNOWN["BIGINT"]
DOUBLE = _KNOWN["DOUBLE"]
VARCHAR = _KNOWN["VARCHAR"]
BOOLEAN = _KNOWN["BOOLEAN"]
