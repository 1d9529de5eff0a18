"""Cube queries in an address, for spreadsheets, browsers and ``pandas.read_csv``.

>>> document_of([("measures", "flights"), ("levels", "origin,month"), ("where.month", "7")], lambda level: "int64")
{'measures': ['flights'], 'levels': ['origin', 'month'], 'where': {'month': 7}}
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from app_framework.olap.scenarios.level import BRANCH_LEVEL
from app_framework.web.content.encoding import loads_exact
from app_framework.web.errors import InvalidBodyError

LISTS = ("measures", "levels", "all-members")
OBJECTS = ("where", "any", "having", "define", "top", "captions")
FILTERS = ("where", "having")
"""The fields whose entries may be parameters of their own: ``where.month=7``, ``having.flights.above=100``."""
BOUNDS = ("from", "above", "to", "below", "prefix", "contains", "relative")
NUMBERS = ("limit", "offset", "version")
FORMAT = "format"
"""The parameter that chooses the media type. It is not part of the query."""

_NUMBER = re.compile(r"-?(0|[1-9]\d{0,99})(\.\d{1,99})?")
_NUMERIC = re.compile(r"u?(int|tinyint|smallint|bigint|hugeint|integer)|float|double|decimal", re.IGNORECASE)


def document_of(parameters: Iterable[tuple[str, str]], type_of: Callable[[str], str]) -> dict[str, Any]:
    """Return the JSON document of the query that an address contains.

    Args:
        parameters: names and values, in their order.
        type_of: returns the type of a level or measure, so that ``where.month=7`` means a number if the months are
            numbers; an empty text if there is none of this name.

    Raises:
        InvalidBodyError: a parameter cannot be read.
    """
    document: dict[str, Any] = {}
    filters: dict[str, dict[str, object]] = {}
    for name, value in parameters:
        key, dot, column = name.partition(".")
        if key in FILTERS and dot:
            _add_filter(filters.setdefault(key, {}), name, column, value, type_of)
        elif name in document:
            raise InvalidBodyError(f"{name!r} is there twice", field=name)
        elif name != FORMAT:
            document[name] = _value(name, value)
    for key, own in filters.items():
        whole = document.setdefault(key, {})
        if not isinstance(whole, Mapping) or whole.keys() & own.keys():
            raise InvalidBodyError(f"a name has a filter in `{key}` and another one in `{key}.NAME`", field=key)
        single = {name: body[0] if isinstance(body, list) and len(body) == 1 else body for name, body in own.items()}
        document[key] = {**whole, **single}
    return document


def _add_filter(filters: dict[str, object], name: str, column: str, value: str, type_of: Callable[[str], str]) -> None:
    """Add the filter in a parameter: a member, which may be one of several, or a bound."""
    known, _, bound = column.rpartition(".")
    if bound not in BOUNDS or type_of(column) or not (type_of(known) or (known and bound == "relative")):
        members = filters.setdefault(column, [])
        if not isinstance(members, list):
            raise InvalidBodyError(f"{column!r} has members and a bound; write one of them", field=name)
        members.append(_member(value, type_of(column)))
        return
    bounds = filters.setdefault(known, {})
    if not isinstance(bounds, dict) or bound in bounds:
        text = "is there twice" if isinstance(bounds, dict) else "has members and a bound; write one of them"
        raise InvalidBodyError(f"{known!r} {text}", field=name)
    bounds[bound] = value if bound in ("prefix", "contains", "relative") else _member(value, type_of(known))


def type_in(description: Mapping[str, Any], name: str) -> str:
    """Return the type of a level, tree or measure in the description of a cube; an empty text if there is none."""
    if name == BRANCH_LEVEL:
        return "string"
    for level in _iterate_levels(description):
        if f".{level['full_name']}".endswith(f".{name}") or name in level.get("aliases", ()):
            return str(level["type"])
    for dimension in description["dimensions"]:
        for hierarchy in dimension["hierarchies"]:
            if hierarchy.get("tree") and name in (hierarchy["name"], f"{dimension['name']}.{hierarchy['name']}"):
                return str(hierarchy["levels"][0]["type"])
    measures = (
        measure for measure in description["measures"] if name in (measure["name"], *measure.get("aliases", ()))
    )
    return next((str(measure["type"]) for measure in measures), "")


def _iterate_levels(description: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    for dimension in description["dimensions"]:
        for hierarchy in dimension["hierarchies"]:
            yield from hierarchy["levels"]


def _value(name: str, value: str) -> object:
    is_json = name in (*LISTS, "order") and value.startswith(('["', "[{"))  # for names with commas
    if name in LISTS and not is_json:
        return _names(value)
    if name == "order" and not is_json:
        return [{"by": term.removeprefix("-"), "descending": term.startswith("-")} for term in _names(value)]
    if is_json or name in OBJECTS or (name in ("version", "min-version") and value.startswith("{")):
        try:
            return loads_exact(value.encode())
        except ValueError as error:
            raise InvalidBodyError(f"{name!r} is not JSON: {error}", field=name) from None
    if name == "fresh" and value.lower() in ("true", "false"):
        return value.lower() == "true"
    if name in NUMBERS and _NUMBER.fullmatch(value):
        return loads_exact(value.encode())
    return value


def _names(value: str) -> list[str]:
    return [name.strip() for name in value.split(",") if name.strip()]


def _member(value: str, type_name: str) -> object:
    """Return the member that a text means; None, the missing member, for an empty one.

    Texts that do not fit the type are left to the checks of the query.
    """
    if not value:
        return None
    if _NUMERIC.match(type_name) and _NUMBER.fullmatch(value):
        return loads_exact(value.encode())
    if type_name.lower().startswith("bool") and value in ("true", "false"):
        return value == "true"
    return value
