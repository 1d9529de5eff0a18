"""Checks that the members in the filters of an assistant exist.

A cube returns no rows for a filter by a missing member. A model that has guessed the member would report that as 0.

The cheapest evidence comes first: the result itself, then a query for the members, and last the list of all members.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from app_framework._internal.result_warnings import ResultWarning, is_incomplete
from app_framework._internal.tabular.datatype import DataType
from app_framework.errors import NEAR_KNOWN_MAX, near_matches
from app_framework.mcp.cube_search import fold_text
from app_framework.olap import CellSet, CubeQuery, Manager, QueryError
from app_framework.olap.errors import INVALID_QUERY, QueryProblem
from app_framework.olap.model.level_names import named_levels
from app_framework.olap.model.whole_days import read_bare_day, spell_out_range
from app_framework.olap.query import (
    MEMBERS_MAX,
    AtPath,
    Between,
    Filter,
    HasMembers,
    In,
    MemberError,
    NotIn,
    StartsWith,
    Unavailable,
    in_time_zone,
    member_text,
    parse_member,
)
from app_framework.web.access import AccessCheck

REPORTED_MAX = 5
"""The most missing members that an error names."""
SUGGESTED_MAX = 5
LISTED_MAX = 12
"""The most members of a level that an error lists in full."""
MEMBER_CHARS_MAX = 100
OTHER_LEVELS_S = 2.0
"""The time for looking for a missing member in the other levels."""
_NEED_ROWS = ("sum", "count", "avg", "min", "max")
"""The aggregations that are null or 0 in a cell without rows."""

Described = Mapping[str, Any]


class MemberCheck:
    """Checks filters that a cube has accepted. It reads only the members that the user may see.

    Args:
        manager: the cubes that the user sees.
        access: logs the members that were read.
        cube: the name of the cube.
        described: its description.
        time_zone: the time zone of the query.
    """

    def __init__(
        self, manager: Manager, access: AccessCheck, cube: str, described: Described, time_zone: str | None = None
    ) -> None:
        self._manager = manager
        self._access = access
        self._cube = cube
        self._described = described
        self._time_zone = time_zone or str(self._described.get("time_zone", "")) or None
        self._levels = list(named_levels(self._described))
        self._members: dict[str, Sequence[Any]] = {}
        self._until_s = time.monotonic() + OTHER_LEVELS_S
        self._has_rows = False  # whether some rows match all filters
        self._shown: dict[str, set[object]] = {}  # by level, the members that the result shows to have rows

    async def check_result(self, query: CubeQuery, cells: CellSet) -> list[str]:
        """Do what `check` does for the filters of a query, without reading what its result already proves."""
        # A calculated measure may look past a filter, and so may one of a query cube whose table lacks the level.
        aggregated = {
            measure["name"]
            for measure in self._described["measures"]
            if measure["kind"] in _NEED_ROWS and measure["partial"]["parts"] and self._described["kind"] == "cube"
        }
        places = [
            at for at, column in enumerate(cells.columns) if at >= len(query.levels) and column.name in aggregated
        ]
        filled = [row for row in cells.rows if any(row[at] for at in places)]
        self._has_rows = bool(filled)
        for at, written in enumerate(query.levels):
            for name, _, _ in self._resolve(written, In(())):
                self._shown[name] = {row[at] for row in filled}
        return await self.check({"where": query.filters}, cells.missing)

    async def check(
        self, filters: Mapping[str, Mapping[str, Filter]], warnings: Sequence[ResultWarning] = ()
    ) -> list[str]:
        """Return a note for each range that contains no member.

        Args:
            filters: the filters by level, for each argument of the tool.
            warnings: those of the result. If it lacks rows, they may have any member.

        Raises:
            QueryError: a member does not exist, or none begins with a prefix.
        """
        if any(map(is_incomplete, warnings)):
            return []
        problems: list[QueryProblem] = []
        notes: list[str] = []
        for argument, where in filters.items():
            for written, given in where.items():
                if self._has_rows and _needs_its_member(given):
                    continue
                field = f"{argument}.{written}"
                for name, kind, filter_ in self._resolve(written, given):
                    if isinstance(filter_, Between) and not self._time_zone:
                        notes += await self._check_range(field, name, kind, filter_)
                    missing = (await self._find_missing(name, kind, filter_))[: REPORTED_MAX - len(problems)]
                    problems += [await self._explain(field, name, member, filter_) for member in missing]
        if problems:
            raise QueryError.of(problems)
        return notes

    def _resolve(self, written: str, filter_: Filter) -> Iterator[tuple[str, DataType, Filter]]:
        """Yield the levels that a filter names, each with its type and its part of the filter."""
        for name, hierarchy, level in self._levels:
            kind = DataType.parse(level["type"])
            full = level["full_name"]
            if not isinstance(filter_, AtPath):
                if written in (level["name"], f"{hierarchy['name']}.{level['name']}", full, *level.get("aliases", ())):
                    yield name, kind, filter_
            elif written in (hierarchy["name"], full.removesuffix(f".{level['name']}")):
                depth = hierarchy["levels"].index(level)
                yield name, kind, In(tuple(path[depth] for path in filter_.paths if len(path) > depth))

    async def _find_missing(self, level: str, kind: DataType, filter_: Filter) -> list[object]:
        if isinstance(filter_, StartsWith):
            found = await self._list(level, filter_.prefix, 1)
            return [] if found else [filter_.prefix]
        if isinstance(filter_, HasMembers):
            filter_ = In((*filter_.all, *filter_.none))
        # "No rows are cancelled" and "no rows lack a city" are valid results, not wrong guesses.
        if not isinstance(filter_, In | NotIn) or kind.family == "boolean":
            return []
        wanted: dict[object, None] = {}
        for member in filter_.members:
            if read_bare_day(member, kind):  # it is a range, and a day without rows is no wrong guess
                continue
            with suppress(MemberError):
                wanted[parse_member(in_time_zone(member, kind, self._time_zone or ""), kind)] = None
        if self._shown.get(level, set()).issuperset(wanted) or await self._have_rows(level, list(wanted)):
            return []
        members = await self._read(level)
        known = set(members)
        if (self._time_zone or len(members) >= MEMBERS_MAX - 1) and not known.issuperset(wanted):
            known = await self._look_up(level, list(wanted))
        return [member for member in wanted if member not in known]

    async def _have_rows(self, level: str, wanted: Sequence[object]) -> bool:
        """Return whether a query finds all of these members. That is much cheaper than a sorted list of the level."""
        if not any(measure["partial"]["parts"] for measure in self._described["measures"]):
            return False  # a calculated measure may have cells for members without rows
        try:
            return (await self._look_up(level, wanted, "partial")).issuperset(wanted)
        except QueryError:  # the list decides
            return False

    async def _look_up(self, level: str, wanted: Sequence[object], unavailable: Unavailable = "fail") -> set[object]:
        """Return the members that exist among some, also in a level that is too large to list or has a zone."""
        measures = sorted(self._described["measures"], key=lambda measure: not measure["partial"]["parts"])
        # A slicing hierarchy that is not named would hide the rows of all but its default member.
        slicing = [name for name, hierarchy, _ in self._levels if hierarchy["slicing"] and name != level]
        query = CubeQuery(
            [measures[0]["name"]],
            [level, *slicing],
            {level: wanted},
            unavailable=unavailable,
            time_zone=self._time_zone,
        )
        return {row[0] for row in (await self._manager.query(self._cube, query)).rows}

    async def _check_range(self, field: str, level: str, kind: DataType, between: Between) -> list[str]:
        between = spell_out_range(between, kind)
        try:
            low, high = (None if bound is None else parse_member(bound, kind) for bound in (between.low, between.high))
        except MemberError:
            return []
        members = await self._read(level)
        if len(members) >= MEMBERS_MAX - 1 or any(map(replace(between, low=low, high=high).contains, members)):
            return []
        return [f"{field}: level {level!r} has no member in this range. {_summarize(members)}"]

    async def _explain(self, field: str, level: str, missing: object, filter_: Filter) -> QueryProblem:
        """Return the problem of a missing member, with the members that were probably meant."""
        members = await self._read(level)
        near = list[str]()
        relation = "that begins with " if isinstance(filter_, StartsWith) else ""
        text = f"level {level!r} has no member {relation}{_quote(missing)}."
        if isinstance(missing, str):
            if len(members) >= MEMBERS_MAX - 1:
                prefix = missing[: max(1, len(missing) // 2)]
                members = [*await self._list(level, prefix, MEMBERS_MAX), *members]
            near = await asyncio.to_thread(find_similar, missing, members)
            if not find_containing(missing, near):
                text += await self._find_elsewhere(missing, level)
        return QueryProblem(INVALID_QUERY, field, text if near else f"{text} {_summarize(members)}", tuple(near))

    async def _find_elsewhere(self, text: str, level: str) -> str:
        """Return a sentence about another level that has the text, as a level of names has beside one of codes."""
        for name, hierarchy, other in self._levels:
            is_offered = name != level and other["type"] == "string" and hierarchy["visible"] and other["visible"]
            if is_offered and time.monotonic() < self._until_s:
                found = find_containing(text, await self._read(name))
                if found:
                    return f" Level {name!r} has {', '.join(map(_quote, found[:SUGGESTED_MAX]))}."
        return ""

    async def _read(self, level: str) -> Sequence[Any]:
        if level not in self._members:
            read = self._access.check_members(self._cube, level)
            members = await self._list(level, None, MEMBERS_MAX)
            self._members[level] = [member for member in members if member is not None]
            read.note(len(members))
        return self._members[level]

    async def _list(self, level: str, prefix: str | None, limit: int) -> tuple[object, ...]:
        """Return members. The query has been answered, so rows that are missing elsewhere do not concern it."""
        return await self._manager.members(self._cube, level, prefix=prefix, limit=limit, unavailable="partial")


def _needs_its_member(filter_: Filter) -> bool:
    """Return whether a row can match a filter only if the filter has nothing to report."""
    if isinstance(filter_, In):
        return len(filter_.members) == 1
    if isinstance(filter_, AtPath):
        return len(filter_.paths) == 1
    return isinstance(filter_, Between | StartsWith)


def find_containing(text: str, members: Sequence[Any]) -> list[Any]:
    """Return the members that contain a text, whatever its case and accents. Those that begin with it come first."""
    wanted = fold_text(text.strip())
    folded = [(fold_text(str(member)), member) for member in members]
    found = [(name, member) for name, member in folded if wanted in name]
    return [member for _, member in sorted(found, key=lambda pair: (pair[0] != wanted, not pair[0].startswith(wanted)))]


def find_similar(text: str, members: Sequence[Any]) -> list[str]:
    """Return the members that contain a text, then those that are part of it, then those with a similar spelling.

    >>> find_similar("delta airlines", ["Alaska Airlines Inc.", "Delta", "Delta Air Lines Inc."])[:2]
    ['Delta', 'Delta Air Lines Inc.']
    """
    names = [str(member) for member in members]
    words = f" {fold_text(text)} "
    parts = [name for name in names if name and f" {fold_text(name)} " in words]
    chunks = (names[start : start + NEAR_KNOWN_MAX] for start in range(0, len(names), NEAR_KNOWN_MAX))
    spelled = near_matches(text, [match for chunk in chunks for match in near_matches(text, chunk)])
    found = dict.fromkeys([*find_containing(text, names), *parts, *spelled])
    return [suggestion[:MEMBER_CHARS_MAX] for suggestion in found][:SUGGESTED_MAX]


def _summarize(members: Sequence[Any]) -> str:
    if len(members) <= LISTED_MAX:
        return f"Its members are {', '.join(map(_quote, members))}." if members else "It has no members."
    if isinstance(members[0], str) or len(members) >= MEMBERS_MAX - 1:
        return f"Its members look like {', '.join(map(_quote, members[:3]))}; find_members searches them."
    return f"Its members go from {_quote(min(members))} to {_quote(max(members))}."


def _quote(member: object) -> str:
    return repr(member[:MEMBER_CHARS_MAX]) if isinstance(member, str) else member_text(member)
