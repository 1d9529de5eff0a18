"""Queries over the documents of a database, as clients write them.

>>> query = DocumentQuery.parse({"collection": "Users", "where": {"Address.City": "Rome"}, "order": ["-Age"]})
>>> [str(condition.field) for condition in query.where], query.order[0].is_descending
(['Address.City'], True)
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Literal

from app_framework._internal.text.durations import find_seconds
from app_framework._internal.text.json_text import parse
from app_framework.documents.errors import DocumentQueryError
from app_framework.errors import near_matches

LIMIT = 1_000
LIMIT_MAX = 100_000
CONDITIONS_MAX = 64
MEMBERS_MAX = 1_000
FIELDS_MAX = 100
ORDERS_MAX = 8
STEPS_MAX = 20
LISTS_MAX = 3
NAME_CHARS_MAX = 512
TEXT_CHARS_MAX = 10_000
DIGITS_MAX = 1_000
TIMEOUT_S = 30.0
TIMEOUT_MAX_S = 3_600.0

KEYS = ("collection", "where", "any", "search", "order", "fields", "limit", "offset", "cursor", "timeout")
GROUPING = (
    "aggregate",
    "aggregations",
    "count",
    "distinct",
    "group",
    "groupBy",
    "having",
    "levels",
    "measures",
    "totals",
)
"""Names under which other systems group. They are refused with a hint at cubes."""

ID = "@id"
LAST_MODIFIED = "@last-modified"
METADATA = "@metadata"
COLLECTION = "@collection"
CHANGE_VECTOR = "@change-vector"
SYSTEM_FIELDS = (ID, COLLECTION, CHANGE_VECTOR, LAST_MODIFIED)
"""The fields of `@metadata` that the database sets for every document."""

SPELLINGS = {
    'from or to, which include their bounds: {"from": 18, "to": 65}': (
        "gt gte ge > >= greaterthan greaterorequal lt lte le < <= lessthan lessorequal between range"
    ),
    "the value itself, or a list of values of which one fits": "eq = == === equals in any anyof term terms",
    '`not` with a value or a list: {"not": "Rome"}': "ne neq != <> nin notin isnot notequals",
    "`prefix` for the beginning of a text, or `search` in the query for words": (
        "like ilike startswith beginswith regex regexp wildcard contains search"
    ),
    '{"not": null} for a value that exists, and null for a missing one': "exists isnull notnull isnotnull",
    "NAME[] as the field, for the elements of a list": "elemmatch",
}
"""Words of other systems for conditions, by the advice for them."""

COMBINATIONS = {
    '`any` beside `where`: {"any": [{"City": "Rome"}, {"City": "Graz"}]}': "or should",
    "the conditions side by side in `where`, because all of them must hold": "and must",
    '`not` within the condition of each field: {"City": {"not": "Rome"}}': "not nor mustnot",
}
"""Words of other systems that combine conditions, by the advice for them."""

WORDS = {
    "where": "filter filters query find match condition conditions",
    "any": "or should",
    "search": "text q",
    "order": "sort sortby orderby",
    "fields": "select projection project columns source",
    "limit": "size take top first pagesize",
    "offset": "skip start from",
    "collection": "table index from",
}
"""Words of other systems for the fields of a query."""

Scalar = str | int | Decimal | bool | None


@dataclass(frozen=True, slots=True)
class FieldPath:
    """The place of a value in a document: `Address.City`, or `Lines[].Product` for each element of a list."""

    text: str  # the path as it was written
    steps: tuple[str, ...]  # the names on the way
    lists: frozenset[int] = frozenset()  # the numbers of steps after which each element of a list is meant

    @property
    def name(self) -> str:
        """The path in the form that all its spellings share."""
        if self.text in (ID, LAST_MODIFIED):
            return self.text
        names = [f'"{step}"' if _QUOTED.search(step) and step != METADATA else step for step in self.steps]
        return ".".join(f"{name}[]" if number in self.lists else name for number, name in enumerate(names, start=1))

    def __str__(self) -> str:
        return self.text


_QUOTED = re.compile(r"^@|[.\[\]]|^$")


@dataclass(frozen=True, slots=True)
class OneOf:
    """Holds for values that are one of some members. Null also stands for a missing field."""

    members: tuple[Scalar, ...]


@dataclass(frozen=True, slots=True)
class NoneOf:
    """Holds for values that are none of some members."""

    members: tuple[Scalar, ...]


@dataclass(frozen=True, slots=True)
class InRange:
    """Holds for values between two bounds of the same type. Both are included, and None is no bound."""

    low: Scalar
    high: Scalar


@dataclass(frozen=True, slots=True)
class HasPrefix:
    """Holds for texts with a prefix."""

    prefix: str


Test = OneOf | NoneOf | InRange | HasPrefix


@dataclass(frozen=True, slots=True)
class FieldCondition:
    """A test of one field."""

    field: FieldPath
    test: Test


@dataclass(frozen=True, slots=True)
class FieldOrder:
    """One field by which documents are ordered. Documents without it come last in both directions."""

    field: FieldPath
    is_descending: bool = False


@dataclass(frozen=True, slots=True)
class DocumentQuery:
    """A query over documents."""

    collection: str | None = None  # the collection; None for all documents
    where: tuple[FieldCondition, ...] = ()  # the conditions, which must all hold
    # Alternatives: all conditions of at least one of them must hold. Empty for no further condition.
    any: tuple[tuple[FieldCondition, ...], ...] = ()
    search: str | None = None  # words that must be in the texts of the document; None for no search
    # The order; documents that are equal in it, and all without one, are ordered by their ids.
    order: tuple[FieldOrder, ...] = ()
    fields: tuple[FieldPath, ...] = ()  # the fields that the result has; empty for whole documents
    limit: int = LIMIT  # the largest number of documents
    offset: int = 0  # the number of documents that are left out at the beginning
    cursor: str = ""  # the cursor of the page before; empty for the first page
    timeout_s: float = TIMEOUT_S  # the time after which the query is interrupted

    @classmethod
    def parse(cls, document: object) -> DocumentQuery:
        """Return the query of a decoded JSON object.

        Raises:
            DocumentQueryError: the query is invalid.
        """
        if not isinstance(document, Mapping):
            raise DocumentQueryError("", 'a query is a JSON object, such as {"collection": "Users"}')
        for key in document:
            _check_key(str(key))
        where = _parse_conditions("where", document.get("where"))
        alternatives = _list("any", document.get("any"), CONDITIONS_MAX)
        any_ = tuple(
            _parse_conditions(f"any[{number}]", alternative) for number, alternative in enumerate(alternatives)
        )
        if len(where) + sum(map(len, any_)) > CONDITIONS_MAX:
            raise DocumentQueryError("where", f"a query has at most {CONDITIONS_MAX} conditions")
        order = [
            _parse_order(f"order[{i}]", term)
            for i, term in enumerate(_list("order", document.get("order"), ORDERS_MAX))
        ]
        names = _list("fields", document.get("fields"), FIELDS_MAX)
        fields = [_parse_plain_path(f"fields[{number}]", name) for number, name in enumerate(names)]
        if len({field.text for field in fields}) < len(fields):
            raise DocumentQueryError("fields", "a field is named twice")
        return cls(
            _text("collection", document.get("collection"), NAME_CHARS_MAX),
            where,
            any_,
            _text("search", document.get("search"), TEXT_CHARS_MAX),
            tuple(order),
            tuple(fields),
            _count("limit", document.get("limit"), LIMIT, LIMIT_MAX),
            _count("offset", document.get("offset"), 0, 2**62),
            _text("cursor", document.get("cursor"), 100_000) or "",
            _seconds(document.get("timeout")),
        )

    @classmethod
    def of_address(cls, parameters: Iterable[tuple[str, str]]) -> DocumentQuery:
        """Return the query of the parameters of an address, such as ``collection=Users&where.Age=36&order=-Age``.

        A value matches the text and, if it looks like one, the number, true, false or null. ``where`` and ``any`` may
        also be JSON.

        Raises:
            DocumentQueryError: the query is invalid.
        """
        document: dict[str, Any] = {}
        simple: dict[str, list[object]] = {}
        for name, value in parameters:
            key, dot, field = name.partition(".")
            if key == "where" and dot:
                simple.setdefault(field, []).extend(_interpret_text(value))
            elif name in document:
                raise DocumentQueryError(name, f"{name!r} is there twice")
            elif name in ("where", "any"):
                document[name] = _json(name, value)
            elif name in ("order", "fields"):
                document[name] = [part.strip() for part in value.split(",") if part.strip()]
            elif name in ("limit", "offset"):
                document[name] = int(value) if value.isascii() and value.isdecimal() and len(value) < 20 else value
            else:
                document[name] = value
        if simple:
            given = document.setdefault("where", {})
            if not isinstance(given, Mapping) or given.keys() & simple.keys():
                raise DocumentQueryError("where", "a field has a condition in `where` and one of its own")
            document["where"] = {**given, **simple}
        return cls.parse(document)


def _path(place: str, name: object) -> FieldPath:
    """Return the path of a field in a query. The fields of `@metadata` that the database sets have short names."""
    short = name.removeprefix(f"{METADATA}.") if isinstance(name, str) else name
    if short in (COLLECTION, CHANGE_VECTOR, "@attachments"):
        return FieldPath(str(name), (METADATA, str(short)))
    return parse_path(short if short in SYSTEM_FIELDS else name, place)


def parse_path(text: object, place: str = "") -> FieldPath:
    """Return the path that a text names.

    >>> parse_path('Lines[].Product').steps, parse_path('"Zip.Code"').steps
    (('Lines', 'Product'), ('Zip.Code',))

    Raises:
        DocumentQueryError: the text is not a path.
    """
    if not isinstance(text, str) or not text or len(text) > NAME_CHARS_MAX:
        raise DocumentQueryError(place, f"the name of a field is a string of up to {NAME_CHARS_MAX} characters")
    steps: list[str] = []
    lists: set[int] = set()
    position = 0
    while found := _STEP.match(text, position):
        steps.append(found["quoted"] if found["quoted"] is not None else found["name"])
        if found["list"]:
            lists.add(len(steps))
        position = found.end()
        if position == len(text):
            break
    is_own = text.startswith("@") and text not in (ID, LAST_MODIFIED) and (steps[:1] != [METADATA] or len(steps) < 2)
    if not steps or position < len(text) or text.endswith(".") or is_own or not _is_unicode(text):
        raise DocumentQueryError(
            place,
            f"{text!r} is not the name of a field; write Name, Address.City, Lines[].Product for elements of a list, "
            f'"Zip.Code" in quotes for a name with a dot, or {ID}, {LAST_MODIFIED}, {METADATA}.team',
        )
    if len(steps) > STEPS_MAX or len(lists) > LISTS_MAX:
        raise DocumentQueryError(place, f"a field has at most {STEPS_MAX} names and {LISTS_MAX} lists in its path")
    return FieldPath(text, tuple(steps), frozenset(lists))


_STEP = re.compile(r'(?:"(?P<quoted>[^"\\\x00-\x1f]*)"|(?P<name>[^."\\\[\]\x00-\x1f]+))(?P<list>\[\])?(?:\.|\Z)')


def _check_key(key: str) -> None:
    if key in KEYS:
        return
    if key in GROUPING:
        raise DocumentQueryError(
            key,
            f"{key!r}: queries over documents do not group or aggregate. Copy the collection into a table with "
            "`source: {documents: DATABASE/COLLECTION}`, and query its cube",
        )
    near = tuple(name for name, words in WORDS.items() if _strip_word(key) in words.split())
    raise DocumentQueryError(key, f"a query has no field {key!r}", near or near_matches(key, KEYS))


def _strip_word(word: str) -> str:
    """Return a word of a query without what other systems write around it.

    >>> _strip_word("$gte"), _strip_word("not_in"), _strip_word("ORDER BY")
    ('gte', 'notin', 'orderby')
    """
    return re.sub(r"^\$|[_\s-]", "", word).lower()


def _advice(word: str, spellings: Mapping[str, str]) -> str:
    """Return what to write instead of a word of another system; empty for an unknown one."""
    return next((advice for advice, words in spellings.items() if _strip_word(word) in words.split()), "")


def _has_conditions(value: object) -> bool:
    """Return whether a value has conditions, and is none itself."""
    if isinstance(value, list | tuple):
        return any(isinstance(element, Mapping) for element in value)
    return isinstance(value, Mapping) and not value.keys() <= {"not", "from", "to", "prefix"}


def _parse_conditions(place: str, value: object) -> tuple[FieldCondition, ...]:
    if value is None:
        return ()
    if not isinstance(value, Mapping):
        raise DocumentQueryError(place, f'`{place}` maps fields to conditions, such as {{"Address.City": "Rome"}}')
    if len(value) > CONDITIONS_MAX:
        raise DocumentQueryError(place, f"a query has at most {CONDITIONS_MAX} conditions")
    found = []
    for name, test in value.items():
        if _has_conditions(test) and (advice := _advice(str(name), COMBINATIONS)):
            raise DocumentQueryError(f"{place}.{name}", f"{name!r} does not combine conditions here; write {advice}")
        field = _path(place, name)
        found.append(FieldCondition(field, _test(f"{place}.{name}", test, field)))
    return tuple(found)


def _test(place: str, value: object, field: FieldPath) -> Test:
    if not isinstance(value, Mapping):
        return OneOf(_members(place, value, field))
    keys = {str(key) for key in value}
    for key in sorted(keys - {"not", "from", "to", "prefix"}):
        if advice := _advice(key, SPELLINGS):
            raise DocumentQueryError(f"{place}.{key}", f"a condition has no key {key!r}; write {advice}")
        near = near_matches(key, ("not", "from", "to", "prefix"))
        hint = f"for a field within it write {field}.{key}"
        raise DocumentQueryError(f"{place}.{key}", f"a condition has no key {key!r}; {hint}", near)
    if keys == {"not"}:
        return NoneOf(_members(f"{place}.not", value["not"], field))
    if keys == {"prefix"}:
        prefix = value["prefix"]
        if field.text == LAST_MODIFIED or not isinstance(prefix, str) or not _is_unicode(prefix):
            raise DocumentQueryError(f"{place}.prefix", "a prefix is a text, and fields with times have none")
        return HasPrefix(prefix)
    if keys and keys <= {"from", "to"}:
        low, high = (_parse_scalar(f"{place}.{key}", value.get(key), field) for key in ("from", "to"))
        kinds = {kind_of(bound) for bound in (low, high) if bound is not None}
        if len(kinds) != 1 or kinds & {"bool"}:
            raise DocumentQueryError(place, "a range has `from`, `to` or both, and they are two numbers or two texts")
        return InRange(low, high)
    raise DocumentQueryError(place, "a condition has exactly one of not, prefix, and from with to")


def kind_of(value: Scalar) -> Literal["null", "bool", "text", "number"]:
    """Return the JSON type of a value."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "bool"
    return "text" if isinstance(value, str) else "number"


def _members(place: str, value: object, field: FieldPath) -> tuple[Scalar, ...]:
    members = value if isinstance(value, list | tuple) else (value,)
    if len(members) > MEMBERS_MAX:
        raise DocumentQueryError(place, f"a condition lists at most {MEMBERS_MAX:,} values")
    return tuple(_parse_scalar(place, member, field) for member in members)


def _parse_scalar(place: str, value: object, field: FieldPath) -> Scalar:
    if field.text == LAST_MODIFIED and value is not None:
        return _parse_time_ms(place, value)
    if isinstance(value, float):
        value = Decimal(repr(value))
    if isinstance(value, str):
        if not _is_unicode(value) or len(value) > TEXT_CHARS_MAX:
            raise DocumentQueryError(
                place, f"a string must have at most {TEXT_CHARS_MAX:,} characters, all of them valid"
            )
        return value
    if isinstance(value, Decimal) and value.is_finite() and len(value.as_tuple().digits) <= DIGITS_MAX:
        return value
    if isinstance(value, int) and abs(value) < 10**DIGITS_MAX:
        return value
    if value is None:
        return None
    raise DocumentQueryError(
        place, f"a value is a text, a number with up to {DIGITS_MAX:,} digits, true, false or null; compare the fields "
        "of an object one by one, and the elements of a list by NAME[]"
    )  # fmt: skip


def _parse_time_ms(place: str, value: object) -> int:
    try:
        time = datetime.fromisoformat(value if isinstance(value, str) else "")
    except ValueError:
        raise DocumentQueryError(place, f"{value!r} is not a time; write it as 2024-05-31T12:00:00Z") from None
    return round((time if time.tzinfo else time.replace(tzinfo=UTC)).timestamp() * 1000)


def _parse_order(place: str, value: object) -> FieldOrder:
    """Return the order of a name, of a name after a hyphen, or of ``{"by": name, "descending": true}``."""
    if isinstance(value, Mapping) and set(value) <= {"by", "descending"} and "by" in value:
        is_descending = value.get("descending", False)
        if isinstance(is_descending, bool):
            return FieldOrder(_parse_plain_path(place, value["by"]), is_descending)
    elif isinstance(value, str) and value:
        return FieldOrder(_parse_plain_path(place, value.removeprefix("-")), value.startswith("-"))
    raise DocumentQueryError(place, 'an order is a name, "-" and a name, or {"by": name, "descending": true}')


def _parse_plain_path(place: str, value: object) -> FieldPath:
    path = _path(place, value)
    if path.lists:
        raise DocumentQueryError(place, f"{path.text!r} has a value for each element of a list; name the list itself")
    return path


def _list(place: str, value: object, most: int) -> Sequence[object]:
    if value is None:
        return ()
    if isinstance(value, str) and place != "any":
        value = [value]
    if not isinstance(value, list | tuple) or len(value) > most:
        raise DocumentQueryError(place, f"`{place}` is a list with at most {most} entries")
    return value


def _text(place: str, value: object, most: int) -> str | None:
    if value is None or (isinstance(value, str) and len(value) <= most and _is_unicode(value)):
        return value or None
    raise DocumentQueryError(place, f"`{place}` is a string of at most {most:,} characters")


def _count(place: str, value: object, default: int, most: int) -> int:
    if value is None:
        return default
    if isinstance(value, int) and not isinstance(value, bool) and 0 <= value <= most:
        return value
    more = "; get further documents with the `cursor` of the answer" if place == "limit" else ""
    raise DocumentQueryError(place, f"`{place}` is a number from 0 to {most:,}{more}")


def _seconds(value: object) -> float:
    if value is None:
        return TIMEOUT_S
    seconds = find_seconds(value)
    if seconds is None or not 0 < seconds <= TIMEOUT_MAX_S:
        raise DocumentQueryError("timeout", "`timeout` is a duration such as 30s or 500ms, and at most 1h")
    return seconds


def _interpret_text(value: str) -> list[object]:
    """Return the values that a text in an address can mean.

    >>> _interpret_text("36"), _interpret_text("Ada")
    (['36', 36], ['Ada'])
    """
    try:
        other = parse(value)
    except ValueError:
        return [value]
    return [value, other] if other is None or isinstance(other, bool | int | Decimal) else [value]


def _json(place: str, value: str) -> object:
    try:
        return parse(value)
    except ValueError as error:
        raise DocumentQueryError(place, f"`{place}` is not JSON: {error}; or write {place}.NAME=VALUE") from None


def _is_unicode(text: str) -> bool:
    """Return whether a text can be stored: it has no NUL and no half characters."""
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return "\0" not in text
