"""Conversion of the options of `af query` to the parts of a query.

>>> where(["year>=1993", "year<=1995", "flag=R", "flag=A", "city="],
...       {"T.T.year": "int64", "F.F.flag": "string", "C.C.city": "string"})
{'year': {'from': 1993, 'to': 1995}, 'flag': ['R', 'A'], 'city': [None]}
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from app_framework._internal.system.terminal import quote_argument
from app_framework.cli.failures import CommandError

_FILTER = re.compile(r"(?P<level>[^=!<>]+)(?P<sign>!=|>=|<=|=|>|<)(?P<member>.*)", re.DOTALL)
_BOUNDS = {">=": "from", "<=": "to", ">": "above", "<": "below"}
_NEXT_FILTER = re.compile(r",(?=[^,=!<>]+(?:!=|>=|<=|=|>|<))")
"""A comma before another filter. Other commas belong to a member."""
_RELATIVE = re.compile(
    r"\b(today|yesterday|tomorrow|[wmqy]td|to.date|ago|this|last|previous|next|rolling)\b", re.IGNORECASE
)
"""A word of a relative period. The node reads the rest."""


def names(given: Iterable[str]) -> list[str]:
    """Return the names in an option, which may be repeated and may contain several names.

    >>> names(["a, b", "c"])
    ['a', 'b', 'c']
    """
    return [name.strip() for text in given for name in text.split(",") if name.strip()]


def orders(given: Iterable[str]) -> list[dict[str, Any]]:
    """Return the sort order.

    >>> orders(["-lines,year:asc"]) == orders(["lines:desc,year"])
    True

    Raises:
        CommandError: if the text behind a colon is not a direction.
    """
    found = []
    for name in names(given):
        by, colon, direction = name.partition(":")
        if name.startswith("-") and not colon:
            by = name[1:]
            direction = "desc"
        if direction not in ("", "asc", "desc"):
            raise CommandError(
                f"--order {name!r}: {direction!r} is not a direction.", "Write NAME, or -NAME for descending."
            )
        found.append({"by": by, "descending": direction == "desc"})
    return found


def where(
    given: Iterable[str], types: Mapping[str, str], *, option: str = "--where", unknown: str = "string"
) -> dict[str, Any]:
    """Return the filters.

    Args:
        given: the filters as ``LEVEL=MEMBER``, or with ``!=``, ``>=``, ``<=``, ``>`` or ``<``.
        types: the types of the levels or measures, by name.
        option: the option with the filters, for messages.
        unknown: the type of names that are not in `types`.

    Raises:
        CommandError: if a filter has another form, or the filters of a level cannot be combined.
    """
    filters: dict[str, Any] = {}
    for text in given:
        found = _FILTER.fullmatch(text)
        if found is None:
            raise CommandError(f"{option} {text!r} is not a filter.", "Write NAME=VALUE, or with !=, >=, <=, > or <.")
        level = found["level"].strip()
        sign = found["sign"]
        kind = _type(level, types, unknown)
        if sign == "=" and kind != "string" and level not in filters and _RELATIVE.search(found["member"]):
            filters[level] = {"relative": found["member"]}
            continue
        members = [_member(found["member"], kind)]
        filters[level] = combined(f"{option}: the filters of {level!r}", filters.get(level), sign, members)
    return filters


def alternatives(given: Iterable[str], types: Mapping[str, str]) -> list[dict[str, Any]]:
    """Return the alternatives to the filters, each with commas between its filters.

    >>> alternatives(["month=1,name=Delta, Inc.", "month>=6"], {"T.T.month": "int64"})
    [{'month': [1], 'name': ['Delta, Inc.']}, {'month': {'from': 6}}]
    """
    return [where(_NEXT_FILTER.split(text), types, option="--any") for text in given]


def definitions(given: Iterable[str]) -> dict[str, Any]:
    """Return the measures that a query defines, each as ``NAME={…}`` in YAML.

    >>> definitions(["part={share: flights}"])
    {'part': {'share': 'flights'}}

    Raises:
        CommandError: if a definition has another form.
    """
    from app_framework.boot.config.yaml_source import read_flow
    from app_framework.boot.origin import Origin

    found: dict[str, Any] = {}
    for text in given:
        name, _, body = text.partition("=")
        measure: object = None
        with contextlib.suppress(ValueError):
            measure = read_flow(body, Origin("--define")).plain()
        if not isinstance(measure, dict):
            raise CommandError(
                f"--define {text!r} is not a measure.",
                "Write it as in a model: --define " + quote_argument("part={share: flights}"),
            )
        found[name.strip()] = measure
    return found


def combined(filters: str, before: Any, sign: str, members: Sequence[Any]) -> Any:
    """Return the filters of a name together with a further one.

    Args:
        filters: the filters of this name, for messages.
        before: the filters that it already has; None if there are none.
        sign: the sign of the further filter, such as ``>=``.
        members: its members. A bound is the last of them.

    Raises:
        CommandError: if the filters cannot be combined.
    """
    if sign == "=" and isinstance(before, list | None):
        return [*(before or []), *members]
    if sign == "!=" and (before is None or (isinstance(before, dict) and "not" in before)):
        return {"not": [*(before["not"] if before else []), *members]}
    if sign in _BOUNDS and (before is None or (isinstance(before, dict) and before.keys() <= {*_BOUNDS.values()})):
        return {**(before or {}), _BOUNDS[sign]: members[-1]}
    raise CommandError(f"{filters} cannot be combined.", "Use =, or !=, or a lower with an upper bound.")


def list_filter_types(cube: Mapping[str, Any]) -> dict[str, str]:
    """Return the types of the levels and trees in the description of a cube, by their full names."""
    found: dict[str, str] = {}
    for dimension in cube["dimensions"]:
        for hierarchy in dimension["hierarchies"]:
            found |= {level["full_name"]: level["type"] for level in hierarchy["levels"]}
            found |= {alias: level["type"] for level in hierarchy["levels"] for alias in level.get("aliases", ())}
            found |= (
                {f"{dimension['name']}.{hierarchy['name']}": hierarchy["levels"][0]["type"]}
                if hierarchy.get("tree")
                else {}
            )
    return found


def _type(level: str, types: Mapping[str, str], unknown: str) -> str:
    """Return the type of a level by any of its names. For an unclear name, the node will report the error."""
    found = {kind for name, kind in types.items() if name == level or name.endswith(f".{level}")}
    return found.pop() if len(found) == 1 else unknown


def _member(text: str, kind: str) -> Any:
    """Return a member as JSON for a level of this type.

    Invalid texts are unchanged, so that the node reports the error.
    """
    if not text:
        return None
    if kind == "boolean":
        return {"true": True, "false": False}.get(text.lower(), text)
    with contextlib.suppress(ValueError):
        if kind.startswith(("int", "uint")):
            return int(text)
        if kind in ("double", "float"):
            return float(text)
    return text
