"""Smaller queries: each has one part less, in the order in which people find a query simpler."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, cast

from app_framework.verify.comparison import ARRANGEMENT
from app_framework.verify.statement import NaiveStatement
from app_framework.verify.steps import QueryDocument, names_in

if TYPE_CHECKING:
    from app_framework.verify.raw_rows import RawRows


def smaller(raw: RawRows, query: QueryDocument) -> Iterator[QueryDocument]:
    """Yield the queries that lack one part of a query."""
    yield from _simplify_measures(raw, query)
    listed = cast("list[Mapping[str, object]]", query.get("any") or [])
    where = cast("Mapping[str, object]", query.get("where") or {})
    yield from (_replace_parts(query, **{part: None}) for part in sorted(ARRANGEMENT & query.keys()))
    if listed:
        yield _replace_parts(query, any=[])
        yield from (_replace_parts(query, any=[], where={**where, **alternative}) for alternative in listed)
    if query.get("all-members"):
        yield {name: part for name, part in query.items() if name != "all-members"}
    totals = query.get("totals", "none")
    yield from (
        _replace_parts(query, totals=less)
        for less in {"none": (), "grand": ("none",)}.get(str(totals), ("none", "grand"))
    )
    yield from (_replace_parts(query, where={key: where[key] for key in where if key != name}) for name in where)
    levels = names_in(query, "levels")
    yield from (_replace_parts(query, levels=[level for level in levels if level != left_out]) for left_out in levels)
    for name, wanted in where.items():
        is_negated = isinstance(wanted, Mapping) and "not" in wanted
        members = cast("Mapping[str, object]", wanted)["not"] if is_negated else wanted
        if isinstance(members, list) and len(members) > 1:
            for member in members:
                yield _replace_parts(query, where={**where, name: {"not": [member]} if is_negated else [member]})


def _simplify_measures(raw: RawRows, query: QueryDocument) -> Iterator[QueryDocument]:
    measures = names_in(query, "measures")
    if len(measures) > 1:
        yield from (_replace_parts(query, measures=[name]) for name in measures)
        return
    statement = NaiveStatement(raw, query)
    below = statement.below(statement.measures[measures[0]])
    yield from (_replace_parts(query, measures=[name]) for name in below)


def _replace_parts(query: QueryDocument, **changed: object) -> QueryDocument:
    """Return a query with some parts replaced, without parts that are empty or not used."""
    found = {**query, **changed}
    define = cast("Mapping[str, object]", found.get("define") or {})
    used = names_in(found, "measures")
    for name in used:  # grows during the loop
        used += [other for other in define if other != name and other in str(define.get(name, ""))]
    found["define"] = {name: body for name, body in define.items() if name in used}
    found["all-members"] = [name for name in names_in(found, "all-members") if name in names_in(found, "levels")]
    return {name: part for name, part in found.items() if part not in (None, "none", [], {})}
