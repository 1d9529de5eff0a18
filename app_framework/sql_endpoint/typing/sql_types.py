"""PostgreSQL's types of expressions, and the rules by which one takes the place of another."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import pyarrow as pa

from app_framework.sql_endpoint import types
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node

DIGITS_MAX = 38
"""The most digits of a decimal of DuckDB."""
SCALE_MAX = 24
"""The largest scale of a computed decimal. A larger one would leave too few digits before the point."""

CATALOGUE_TYPES = ("regclass", "regproc", "regprocedure", "regtype", "regnamespace", "regrole")
"""Numbers of rows of the catalogue that are shown as names. The catalogue has a function of the same name for each."""

INTEGERS = ("int2", "int4", "int8")
FLOATS = ("float4", "float8")
NUMBERS = (*INTEGERS, "numeric", *FLOATS)
MOMENTS = ("date", "timestamp", "timestamptz")
"""Each of NUMBERS and of MOMENTS becomes the later ones without a cast."""

_IN_DUCKDB = {
    "int2": "SMALLINT", "int4": "INTEGER", "int8": "BIGINT", "numeric": "DOUBLE", "float4": "FLOAT", "float8": "DOUBLE",
    "bool": "BOOLEAN", "text": "VARCHAR", "date": "DATE", "time": "TIME", "timestamp": "TIMESTAMP",
    "timestamptz": "TIMESTAMP WITH TIME ZONE", "interval": "INTERVAL", "uuid": "UUID", "bytea": "BLOB", "json": "JSON",
    "jsonb": "JSON", "oid": "UINTEGER", "xid": "UINTEGER", **dict.fromkeys(CATALOGUE_TYPES, "INTEGER"),
}  # fmt: skip
_FAMILIES = {**dict.fromkeys(("oid", "xid", *CATALOGUE_TYPES), "int8"), "jsonb": "json"}
_VECTORS = {"int2vector": "int2", "oidvector": "oid", "anyarray": "text"}
_OTHER_NAMES = {
    "smallint": "int2", "int": "int4", "integer": "int4", "bigint": "int8", "decimal": "numeric", "real": "float4",
    "float": "float8", "double": "float8", "double precision": "float8", "boolean": "bool", "blob": "bytea",
    "timestamp with time zone": "timestamptz", "time_stamp": "timestamptz", "cardinal_number": "int4", "cid": "xid",
    "regoper": "oid", "regoperator": "oid",
    "character varying": "varchar", "character": "bpchar", "citext": "text", "string": "text",
    "sql_identifier": "name", "character_data": "varchar", "yes_or_no": "varchar",
}  # fmt: skip
_TEXTS = ("varchar", "bpchar", "char", "name")


@dataclass(frozen=True, slots=True)
class SqlType:
    """A type of PostgreSQL.

    DuckDB has no numbers of unlimited size. A numeric is a decimal where its scale is known, and otherwise a double.
    """

    name: str  # as in pg_type
    scale: int | None = None  # of a numeric that is a decimal
    element: SqlType | None = None  # of an array
    scale_varies: bool = False  # whether PostgreSQL has a smaller scale for some of its values

    @property
    def family(self) -> str:
        """The type whose functions apply, such as `text` for `varchar`."""
        if self.element is not None:
            return "array"
        is_own = self.name in _IN_DUCKDB or self.name in ("unknown", "untyped", "record")
        return _FAMILIES.get(self.name, self.name if is_own else "text")

    @property
    def is_inexact(self) -> bool:
        """Whether it is a numeric that is computed as a double."""
        return self.name == "numeric" and self.scale is None

    @property
    def array(self) -> SqlType:
        """The type of arrays of it."""
        return UNTYPED if self == UNTYPED else SqlType(f"_{self.name}", element=self)

    def __str__(self) -> str:
        return f"{self.element}[]" if self.element else self.name

    def node(self) -> Node:
        """Return the type of DuckDB that holds its values."""
        if self.element is not None:
            return {**tree.type_node("list"), "children": [self.element.node()]}
        if self.scale is not None:
            return {**tree.type_node("DECIMAL"), "children": [tree.number(DIGITS_MAX), tree.number(self.scale)]}
        return tree.type_node(_IN_DUCKDB.get(self.name, "VARCHAR"))

    def arrow(self) -> pa.DataType:
        """Return the type in which a parameter of this type is described."""
        if self.element is not None:
            return pa.list_(self.element.arrow())
        name = "oid" if self.name in ("oid", "xid") else self.family
        return types.arrow_type(_OIDS.get(name, types.TEXT.oid)) or pa.string()


UNKNOWN = SqlType("unknown")
"""The type of strings, NULL and open parameters, which take the type that their place needs."""
UNTYPED = SqlType("untyped")
"""The type of values of the catalogue that only DuckDB knows, such as the fields of a record."""
RECORD = SqlType("record")
BOOL = SqlType("bool")
TEXT = SqlType("text")
INT4 = SqlType("int4")
INT8 = SqlType("int8")
FLOAT8 = SqlType("float8")
INEXACT = SqlType("numeric")

_OIDS = {pg_type.name: pg_type.oid for pg_type in types.TYPES}


def numeric(scale: int) -> SqlType:
    """Return the type of numerics with a scale."""
    return SqlType("numeric", scale)


def named_type(name: str) -> SqlType:
    """Return a type by one of its names. Types of the catalogue that DuckDB does not have are texts."""
    name = _OTHER_NAMES.get(name, name)
    if name in _VECTORS:
        return SqlType(name, element=SqlType(_VECTORS[name]))
    return named_type(name[1:]).array if name.startswith("_") else SqlType(name)


def is_supported(kind: SqlType) -> bool:
    """Return whether values can be cast to a type."""
    return is_supported(kind.element) if kind.element else kind.name in _IN_DUCKDB or kind.name in _TEXTS


def type_of_arrow(kind: pa.DataType) -> SqlType:
    """Return the type of a column or a parameter."""
    if (element := types.element_of(kind)) is not None:
        return type_of_arrow(element).array
    name = types.postgres_type(kind).name
    return numeric(getattr(kind, "scale", 0)) if name == "numeric" else SqlType(name)


def converts(given: str, wanted: str) -> bool:
    """Return whether the values of a family are accepted for those of another one without a cast."""
    return given == wanted or any(
        given in order and wanted in order[order.index(given) :] for order in (NUMBERS, MOMENTS)
    )


def common_type(given: Sequence[SqlType]) -> SqlType | None:
    """Return the type that holds the values of a CASE, a UNION or a list, None if there is none."""
    known = [kind for kind in dict.fromkeys(given) if kind != UNKNOWN]
    if len(known) < 2:
        return known[0] if known else UNKNOWN
    if UNTYPED in known:
        return UNTYPED
    if all(kind.element for kind in known):
        element = common_type([kind.element for kind in known if kind.element])
        return element and element.array
    families = [kind.family for kind in known]
    widest = next((family for family in families if all(converts(other, family) for other in families)), None)
    if widest == "numeric":
        return INEXACT if INEXACT in known else numeric(max(kind.scale or 0 for kind in known))
    fitting = [kind for kind in known if kind.family == widest]
    return min(fitting, key=lambda kind: kind.name in ("char", "bpchar", "int8"), default=None)
