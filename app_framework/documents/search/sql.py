"""SQL conditions for queries over documents, with SQLite's JSON functions.

Values and names of fields are bound. SQLite compares numbers as binary floating-point numbers, so every comparison that
this could decide wrongly is left to `compare_numbers` and `is_one_of`, which use all digits.
"""

# ruff: noqa: S608 - all values are bound

from __future__ import annotations

import math
import sqlite3
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from decimal import Context, Decimal
from functools import lru_cache

from app_framework._internal.text.json_text import write
from app_framework.documents.model.query import (
    CHANGE_VECTOR,
    COLLECTION,
    ID,
    LAST_MODIFIED,
    METADATA,
    DocumentQuery,
    FieldCondition,
    FieldPath,
    HasPrefix,
    InRange,
    NoneOf,
    OneOf,
    Scalar,
    Test,
)

SQLITE_MIN = (3, 38)
"""The first version with the operator `->`, which returns a number with all its digits."""

EXACT_CHARS_MAX = 15
"""Different numbers with at most so many letters are different floating-point numbers."""


class Parameters:
    """The bound values of one statement. `bind` returns the text that stands for a value in the SQL."""

    def __init__(self) -> None:
        self.values: dict[str, object] = {}
        self._names: dict[tuple[type, object], str] = {}

    def bind(self, value: object) -> str:
        """Add a value, and return its placeholder."""
        key = (type(value), value)
        if key not in self._names:
            self._names[key] = f"p{len(self.values)}"
            self.values[self._names[key]] = value
        return f":{self._names[key]}"


@dataclass(frozen=True, slots=True)
class Value:
    """SQL expressions for a value in a document."""

    content: str  # the value as SQLite has it
    kind: str  # its JSON type
    text: str  # its JSON text, in which numbers have all their digits

    @classmethod
    def at(cls, document: str, path: str) -> Value:
        """Return the expressions for a path in a JSON text."""
        return cls(f"json_extract({document}, {path})", f"json_type({document}, {path})", f"({document} -> {path})")


def all_of(conditions: Iterable[FieldCondition], parameters: Parameters) -> str:
    """Return SQL that is 1 if a document of the table `d` fulfils all conditions, and 0 otherwise."""
    return " AND ".join(_condition(condition, parameters) for condition in conditions) or "1"


def any_of(alternatives: Iterable[Iterable[FieldCondition]], parameters: Parameters) -> str:
    """Return SQL that is 1 if a document fulfils all conditions of one alternative."""
    return f"({' OR '.join(f'({all_of(conditions, parameters)})' for conditions in alternatives)})"


def fulfils(query: DocumentQuery, parameters: Parameters) -> str:
    """Return SQL that is 1 if a document fulfils the conditions of a query, whatever its collection is."""
    alternatives = [any_of(query.any, parameters)] if query.any else []
    return " AND ".join([all_of(query.where, parameters), *alternatives])


def in_collection(query: DocumentQuery, parameters: Parameters) -> str:
    """Return SQL that is 1 if a document is in the collection of a query."""
    return "1" if query.collection is None else f"d.collection = {parameters.bind(query.collection)}"


def order_terms(field: FieldPath, parameters: Parameters) -> tuple[str, str]:
    """Return two expressions that order documents by a field: the value, and what its floating-point number lacks."""
    value = value_of(field, parameters)
    return (value.content, "''") if field.text == ID else sort_terms(value)


def sort_terms(value: Value) -> tuple[str, str]:
    """Return two expressions that order values: the value, and what its floating-point number lacks."""
    content = f"iif(typeof({value.content}) = 'integer', CAST({value.content} AS REAL), {value.content})"
    is_long = f"{value.kind} IN ('integer', 'real') AND length({value.text}) > {EXACT_CHARS_MAX}"
    return content, f"iif({is_long}, number_rest({value.text}, {content}), '{_NO_REST}')"


def value_of(field: FieldPath, parameters: Parameters) -> Value:
    """Return the expressions for a field that is not within a list."""
    if field.text == ID:
        return Value("d.key", "'text'", "NULL")
    if field.text == LAST_MODIFIED:
        return Value("d.modified", "'integer'", "d.modified")
    if field.steps in ((METADATA, COLLECTION), (METADATA, CHANGE_VECTOR)):
        column = "d.collection" if field.steps[1] == COLLECTION else "d.vector"
        return Value(column, "'text'", f"json_quote({column})")
    if field.steps[0] == METADATA:
        return Value.at("nullif(d.metadata, '')", parameters.bind(json_path(field.steps[1:])))
    return Value.at("d.body", parameters.bind(json_path(field.steps)))


def json_path(steps: Sequence[str], *, start: str = "$") -> str:
    """Return the path of SQLite's JSON functions.

    >>> json_path(["Address", "Zip.Code"])
    '$."Address"."Zip.Code"'
    """
    return start + "".join(f'."{step}"' for step in steps)


def _condition(condition: FieldCondition, parameters: Parameters) -> str:
    field = condition.field
    test = condition.test
    is_negative = isinstance(test, NoneOf)
    wanted: Test = OneOf(test.members) if isinstance(test, NoneOf) else test
    if field.lists:
        found = _write_element_test(field, wanted, parameters)
    else:
        found = f"({_test(value_of(field, parameters), wanted, parameters)})"
    return f"{found} IS {'NOT ' if is_negative else ''}TRUE"


def _write_element_test(field: FieldPath, test: Test, parameters: Parameters) -> str:
    """Return SQL that is 1 if an element of a list passes a test."""
    found = Elements.of(field, parameters)
    return f"EXISTS(SELECT 1 FROM {found.tables} WHERE {found.condition} AND ({_test(found.value, test, parameters)}))"


@dataclass(frozen=True, slots=True)
class Elements:
    """SQL for the elements of the lists on the way to a field."""

    tables: str  # table functions that list the elements
    condition: str  # holds for elements of lists
    value: Value  # the value of the field in an element
    number: str  # identifies the element in the document

    @classmethod
    def of(cls, field: FieldPath, parameters: Parameters) -> Elements:
        """Return the SQL for a field within lists."""
        document = "d.body"
        steps = field.steps
        if steps[0] == METADATA:
            document = "nullif(d.metadata, '')"
            steps = steps[1:]
        shift = len(field.steps) - len(steps)
        begin = 0
        start = "$"
        tables = []
        conditions = []
        numbers = []
        for number, end in enumerate(sorted(position - shift for position in field.lists)):
            path = parameters.bind(json_path(steps[begin:end], start=start))
            tables.append(f"json_each({document}, {path}) e{number}")
            conditions.append(f"json_type({document}, {path}) = 'array'")
            numbers.append(f"e{number}.key")
            # The rest is read from the element: from the whole document, a long list would take quadratic time.
            document = f"iif(e{number}.type IN ('object', 'array'), e{number}.value, NULL)"
            begin = end
        if begin < len(steps):
            value = Value.at(document, parameters.bind(json_path(steps[begin:])))
        else:
            value = _build_element_value(f"e{len(numbers) - 1}")
        return cls(", ".join(tables), " AND ".join(conditions), value, " || '.' || ".join(numbers))


def _build_element_value(alias: str) -> Value:
    """Return the expressions for an element of a list that is the value itself."""
    text = f"iif(typeof({alias}.atom) = 'integer', CAST({alias}.atom AS TEXT), {alias}.json -> {alias}.fullkey)"
    return Value(f"{alias}.value", f"{alias}.type", text)


def _test(value: Value, test: Test, parameters: Parameters) -> str:
    if isinstance(test, HasPrefix):
        prefix = parameters.bind(test.prefix)
        return f"{value.kind} = 'text' AND substr({value.content}, 1, {len(test.prefix)}) = {prefix}"
    if isinstance(test, InRange):
        bounds = [(">=", test.low), ("<=", test.high)]
        return " AND ".join(_compare(value, sign, bound, parameters) for sign, bound in bounds if bound is not None)
    assert isinstance(test, OneOf)
    return " OR ".join(_members(value, test.members, parameters)) or "0"


def _compare(value: Value, sign: str, bound: Scalar, parameters: Parameters) -> str:
    if isinstance(bound, str):
        return f"{value.kind} = 'text' AND {value.content} {sign} {parameters.bind(bound)}"
    assert bound is not None
    low, high = (parameters.bind(limit) for limit in around(bound))
    if_lower, if_higher = (0, 1) if sign == ">=" else (1, 0)
    exact = f"compare_numbers({value.text}, {parameters.bind(str(bound))}) {sign} 0"
    return (
        f"{value.kind} IN ('integer', 'real') AND "
        f"CASE WHEN {value.content} < {low} THEN {if_lower} WHEN {value.content} > {high} THEN {if_higher} "
        f"ELSE {exact} END"
    )


def _members(value: Value, members: Sequence[Scalar], parameters: Parameters) -> Iterable[str]:
    """Yield alternatives, one of which holds if a value is one of some members."""
    texts = [member for member in members if isinstance(member, str)]
    numbers = [member for member in members if isinstance(member, int | Decimal) and not isinstance(member, bool)]
    # The range comes first, because `int` would write out all zeros of a number such as 1E+1000000.
    integers = [int(number) for number in numbers if -(2**63) <= number < 2**63 and number == int(number)]
    if texts:
        yield f"{value.kind} = 'text' AND {value.content} {_is_in(texts, parameters)}"
    if integers:
        is_integer = f"{value.kind} = 'integer' AND typeof({value.content}) = 'integer'"
        yield f"{is_integer} AND {value.content} {_is_in(integers, parameters)}"
    if numbers:
        low, high = (parameters.bind(limit) for limit in (around(min(numbers))[0], around(max(numbers))[1]))
        is_number = f"{value.kind} IN ('integer', 'real') AND typeof({value.content}) = 'real'"
        all_numbers = parameters.bind(" ".join(map(str, numbers)))
        yield f"{is_number} AND {value.content} BETWEEN {low} AND {high} AND is_one_of({value.text}, {all_numbers})"
    for member, kind in ((True, "true"), (False, "false")):
        if any(candidate is member for candidate in members):
            yield f"{value.kind} = '{kind}'"
    if None in members:
        yield f"{value.content} IS NULL"


def _is_in(members: Sequence[str | int], parameters: Parameters) -> str:
    if len(members) == 1:
        return f"= {parameters.bind(members[0])}"
    return f"IN (SELECT value FROM json_each({parameters.bind(write(members))}))"


def around(number: int | Decimal) -> tuple[float, float]:
    """Return a floating-point number that is surely not above a number, and one that is surely not below.

    SQLite's own conversion may be wrong in the last bit.
    """
    try:
        middle = float(number)
    except OverflowError:
        middle = math.inf if number > 0 else -math.inf
    low = high = middle
    for _ in range(4):
        low = math.nextafter(low, -math.inf)
        high = math.nextafter(high, math.inf)
    return low, high


# -- functions in SQL --------------------------------------------------------------------------------------------------


def add_functions(connection: sqlite3.Connection) -> None:
    """Register the functions that the SQL of this module calls."""
    connection.create_function("compare_numbers", 2, compare_numbers, deterministic=True)
    connection.create_function("is_one_of", 2, is_one_of, deterministic=True)
    connection.create_function("number_rest", 2, number_rest, deterministic=True)


def compare_numbers(text: str, other: str) -> int:
    """Return -1, 0 or 1 for a number that is smaller than another one, equal or larger.

    >>> compare_numbers("0.1", "0.10000000000000000001"), compare_numbers("1.10", "1.1")
    (-1, 0)
    """
    return int(Decimal(text).compare(Decimal(other)))


def is_one_of(text: str, numbers: str) -> bool:
    """Return whether a number is one of several, which are separated by spaces."""
    return Decimal(text) in _numbers_of(numbers)


@lru_cache(maxsize=256)
def _numbers_of(text: str) -> frozenset[Decimal]:
    return frozenset(map(Decimal, text.split()))


_NO_REST = "N"


def number_rest(text: str, value: float) -> str:
    """Return a text that orders numbers whose floating-point numbers are equal.

    >>> sorted(["0.1", "0.10000000000000000001", "0.09999999999999999999"], key=lambda text: number_rest(text, 0.1))
    ['0.09999999999999999999', '0.1', '0.10000000000000000001']
    """
    base = Decimal(0) if math.isinf(value) else Decimal(repr(value))
    number = Decimal(text)
    digits = len(text) + 800  # enough for the difference of two numbers that are nearly equal
    rest = Context(prec=digits, Emin=-(10**18) + 1, Emax=10**18 - 1, traps=[]).subtract(number, base)
    if not rest:
        return _NO_REST
    magnitude = f"{rest.adjusted() + 10**19:020d}" + "".join(map(str, rest.as_tuple().digits)).rstrip("0")
    return f"P{magnitude}" if rest > 0 else f"M{magnitude.translate(_INVERTED)}~"


_INVERTED = str.maketrans("0123456789", "9876543210")
