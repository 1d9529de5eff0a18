"""The tools with which assistants read cubes.

Errors are sentences with near matches, so that a model can correct its call. Results say what they lack.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any
from urllib.parse import quote_plus

from app_framework._internal.result_warnings import ResultWarning, describe_warnings, write_warnings
from app_framework.mcp.arguments import checked, tool
from app_framework.mcp.cube_search import rank_cubes
from app_framework.mcp.member_check import MemberCheck, find_containing, find_similar
from app_framework.olap import CubeQuery, Manager
from app_framework.olap.completeness import list_result_warnings
from app_framework.olap.explanations.change_explanation import ChangeQuery, explain_change
from app_framework.olap.http.section import widest_first
from app_framework.olap.model.level_names import named_levels
from app_framework.security.data_use import DataUse
from app_framework.web.access import AccessCheck

ROWS_DEFAULT = 100
ROWS_MAX = 1_000
CUBES_MAX = 50
NAMES_AT_ONCE = 60
"""The most measures and levels of a cube that the list of cubes has in full."""
EXAMPLES = 3
EXAMPLES_S = 2.0
"""The time for reading examples of members. Later levels have none."""
TREES = (
    "A filter on the name of a tree selects a node at any depth with everything below it, and find_members searches all"
    " its depths. On the levels, a node repeats below itself if it has no children, or for its own rows."
)
SEARCHED_MAX = 10_000
FOUND_MAX = 20

CUBE = {"type": "string", "description": "The name of a cube, from list_cubes."}
NAMES = {"type": "array", "items": {"type": "string"}}

UNAVAILABLE = {
    "type": "string",
    "enum": ["fail", "partial"],
    "description": "`partial` accepts a result that lacks rows. Send it only after a refusal, if the user agrees.",
}
TOOLS = (
    tool(
        "list_cubes",
        "List the cubes (multidimensional data sets) with their measures and levels. Begin here.",
        {"search": {"type": "string", "description": "The question, or some of its words. The best cube comes first."}},
    ),
    tool(
        "describe_cube",
        "Describe the measures of a cube with their units, and its levels with types and examples of their members.",
        {"cube": CUBE},
        required=["cube"],
    ),
    tool(
        "find_members",
        "Find the members of a level that contain a text. Use it before you filter by a name that you only guess.",
        {
            "cube": CUBE,
            "level": {"type": "string", "description": "The level, such as `city`."},
            "text": {"type": "string", "description": "A part of the member, in any case."},
            "unavailable": UNAVAILABLE,
        },
        required=["cube", "level", "text"],
    ),
    tool(
        "query_cube",
        "Compute measures, grouped by levels and filtered. `total` is right for all rows; never add up rows yourself.",
        {
            "cube": CUBE,
            "measures": {**NAMES, "minItems": 1, "description": "The measures to compute."},
            "levels": {**NAMES, "description": "The levels to group by; none for one total."},
            "where": {
                "type": "object",
                "description": 'Filters by level: a member, a list of members, or a range: {"year": 2024, "city": '
                '["Oslo", "Wien"], "day": {"from": "2024-01-01", "to": "2024-01-31"}}. Dates can be relative: '
                '{"day": {"relative": "last 7 days"}}, also "this month", "last complete week", "year to date", and '
                'each with " as of latest data" to count from the last day with rows.',
            },
            "having": {
                "type": "object",
                "description": 'Filters by measure, which keep some of the groups: {"revenue": {"above": 100}}. The '
                "bounds are `above`, `from`, `to` and `below`.",
            },
            "order": {**NAMES, "description": "Columns to sort by; `-revenue` begins with the largest."},
            "limit": {"type": "integer", "minimum": 1, "maximum": ROWS_MAX, "default": ROWS_DEFAULT},
            "time_zone": {"type": "string", "description": "The zone of days and of today, such as Europe/Vienna."},
            "unavailable": UNAVAILABLE,
        },
        required=["cube", "measures"],
    ),
    tool(
        "explain_change",
        "Explain why a measure changed between two periods: the members with the largest effects, by level.",
        {
            "cube": CUBE,
            "measure": {"type": "string", "description": "The measure that changed."},
            "from": {"type": "object", "description": 'Filters of the first period, such as {"month": 1}.'},
            "to": {"type": "object", "description": "Filters of the second period."},
            "where": {"type": "object", "description": "Filters for both periods, as in query_cube."},
            "levels": {**NAMES, "description": "The levels to look at; by default all others."},
            "unavailable": UNAVAILABLE,
        },
        required=["cube", "measure", "from", "to"],
    ),
)

TOOL_DATA: Mapping[str, DataUse] = {
    "list_cubes": DataUse.READS_NAMES,
    "describe_cube": DataUse.READS_CUBES,
    "find_members": DataUse.READS_CUBES,
    "query_cube": DataUse.READS_CUBES,
    "explain_change": DataUse.READS_CUBES,
}
"""The data that each tool reads. A test calls every tool as a restricted user, and fails for one that is missing."""


class CubeTools:
    """Runs the tools with the rights of one user.

    Args:
        manager: the cubes that the user sees.
        access: what the user may use.
        link: returns the address of a cube's pivot table; None without the Studio.
    """

    def __init__(self, manager: Manager, access: AccessCheck, link: Callable[[str], str] | None = None) -> None:
        self._manager = manager
        self._access = access
        self._link = link

    async def call(self, name: str, arguments: Mapping[str, Any]) -> Mapping[str, Any]:
        """Run a tool, and return its result.

        Raises:
            UserError: the arguments are wrong.
        """
        schema = next(definition["inputSchema"] for definition in TOOLS if definition["name"] == name)
        result: Mapping[str, Any] = await getattr(self, name)(**checked(schema, arguments))
        return result

    async def list_cubes(self, search: str = "") -> Mapping[str, Any]:
        """Return the cubes that fit a question best, small ones with all their names."""
        described = {name: self._manager.describe(name) for name in widest_first(self._manager, self._access)}
        found = await asyncio.to_thread(
            rank_cubes, search, {name: _collect_words(cube) for name, cube in described.items()}
        )
        if described and not found:
            return {"cubes": [], "hint": f"No cube has these words. There are: {', '.join([*described][:CUBES_MAX])}."}
        cubes = [_summarize_cube(described[name]) for name in found[:CUBES_MAX]]
        return {"cubes": cubes, **({"truncated": f"{len(found)} cubes match."} if len(found) > CUBES_MAX else {})}

    async def describe_cube(self, cube: str) -> Mapping[str, Any]:
        """Return the measures and levels of a cube."""
        target, described = self._cube(cube)
        levels = []
        until_s = time.monotonic() + EXAMPLES_S
        for name, hierarchy, level in _iterate_levels(described):
            examples: Sequence[object] = ()
            if time.monotonic() < until_s:
                read = self._access.check_members(cube, name)
                examples = await target.members(name, limit=EXAMPLES, unavailable="partial")
                read.note(len(examples))
            shown = {"name": name, "hierarchy": hierarchy, "type": level["type"], "examples": list(examples)}
            levels.append({**shown, **_describe_item(level)})
        return {
            "cube": cube,
            **_describe_item(described),
            "measures": [
                {"name": measure["name"], **_describe_item(measure)} for measure in _shown(described["measures"])
            ],
            "levels": levels,
            **({"trees": trees, "hint": TREES} if (trees := _list_trees(described)) else {}),
            "dataVersion": target.versions(),
        }

    async def find_members(self, cube: str, level: str, text: str, unavailable: str = "fail") -> Mapping[str, Any]:
        """Return the members that contain a text, those that begin with it first."""
        target, described = self._cube(cube)
        known: dict[object, None] = {}
        missing: list[ResultWarning] = []
        for name in _list_trees(described).get(level, [level]):
            read = self._access.check_members(cube, name)
            listed = await target.members(name, limit=SEARCHED_MAX, unavailable=unavailable)
            missing += [warning for warning in list_result_warnings(listed) if warning not in missing]
            own = [member for member in listed if member is not None]
            read.note(len(own))
            known |= dict.fromkeys(own)
        members = [*known]
        found = find_containing(text, members)
        near = [] if found else await asyncio.to_thread(find_similar, text, members)
        return {
            "level": level,
            "members": found[:FOUND_MAX],
            **_warn(missing),
            **({"didYouMean": near} if near else {}),
            **({"truncated": f"{len(found)} members match."} if len(found) > FOUND_MAX else {}),
            **({"searched": f"only the first {SEARCHED_MAX} members"} if len(members) >= SEARCHED_MAX - 1 else {}),
        }

    async def query_cube(
        self,
        cube: str,
        measures: Sequence[str],
        levels: Sequence[str] = (),
        where: Mapping[str, Any] | None = None,
        order: Sequence[str] = (),
        limit: int = ROWS_DEFAULT,
        time_zone: str | None = None,
        having: Mapping[str, Any] | None = None,
        unavailable: str = "fail",
    ) -> Mapping[str, Any]:
        """Return rows, and the total of all rows."""
        _, described = self._cube(cube)
        sorting = [{"by": key.removeprefix("-"), "descending": key.startswith("-")} for key in order]
        document = {
            "measures": list(measures),
            "levels": list(levels),
            "where": where or {},
            "having": having or {},
            "order": sorting,
            "time-zone": time_zone,
            "unavailable": unavailable,
        }
        query = self._manager.read(cube, {**document, "totals": "grand" if levels else "none", "limit": limit + 1})
        read = self._access.check_query(cube, query)
        cells = await self._manager.query(cube, query)
        notes = await MemberCheck(self._manager, self._access, cube, described, time_zone).check_result(query, cells)
        read.note(len(cells))
        if having and levels:
            notes.append("`total` includes the groups that `having` leaves out.")
        units = {
            measure["name"]: _describe_unit(measure) for measure in described["measures"] if measure["name"] in measures
        }
        link = None if having else self._link  # the pivot table would show other rows
        names = [column.name for column in cells.columns]
        details = [row for row, bits in zip(cells.rows, cells.grouping, strict=True) if not bits or not levels]
        total = next((row for row, bits in zip(cells.rows, cells.grouping, strict=True) if bits), None)
        is_cut = len(details) > limit
        zone = f"&zone={quote_plus(time_zone)}" if time_zone else ""
        return {
            "columns": names,
            "rows": details[:limit],
            **_warn(cells.missing),
            "total": None if total is None else dict(zip(names[len(levels) :], total[len(levels) :], strict=True)),
            "truncated": f"There are more than these {limit} rows. `total` has all of them." if is_cut else False,
            **({"measures": units} if any(units.values()) else {}),
            **({"notes": notes} if notes else {}),
            **({"hints": list(cells.hints)} if cells.hints else {}),
            **({"periods": list(cells.periods)} if cells.periods else {}),
            **({"url": link(cube) + _encode_layout(measures, levels, where) + zone} if link is not None else {}),
        }

    async def explain_change(
        self,
        cube: str,
        measure: str,
        where: Mapping[str, Any] | None = None,
        levels: Sequence[str] = (),
        unavailable: str = "fail",
        **periods: Mapping[str, Any],  # `from` is a word of Python
    ) -> Mapping[str, Any]:
        """Return the members that moved a measure between two periods."""
        _, described = self._cube(cube)
        query = ChangeQuery(
            measure, periods["from"], periods["to"], where or {}, levels, scope={"unavailable": unavailable}
        )
        filters = {**query.where, **query.before, **query.after}
        read = self._access.check_query(cube, CubeQuery([measure], levels, filters))
        explanation = await explain_change(self._manager, cube, query)
        given = {"where": query.where, "from": query.before, "to": query.after}
        by_argument = {name: CubeQuery([measure], where=condition).filters for name, condition in given.items()}
        member_check = MemberCheck(self._manager, self._access, cube, described)
        notes = await member_check.check(by_argument, explanation.get("missing", ()))
        read.note(sum(len(level["members"]) for level in explanation["levels"]))
        unit = next(
            _describe_unit(description) for description in described["measures"] if description["name"] == measure
        )
        return {**explanation, **_warn(explanation.get("missing", ())), **unit, **({"notes": notes} if notes else {})}

    def _cube(self, name: str) -> tuple[Any, Mapping[str, Any]]:
        """Return a cube and its description.

        Raises:
            UnknownCubeError: there is no such cube.
            ForbiddenError: an access rule keeps the user out.
        """
        self._access.check("POST", f"/cubes/{name}/query")
        return self._manager.cube(name), self._manager.describe(name)


def _warn(missing: Sequence[ResultWarning]) -> Mapping[str, object]:
    """Return the warnings of a partial result, with a sentence that the assistant passes on."""
    return {**write_warnings(missing), "warning": f"{describe_warnings(missing)} Tell the user."} if missing else {}


def _shown(items: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    return [item for item in items if item["visible"]]


def _describe_item(item: Mapping[str, Any]) -> Mapping[str, str]:
    """Return the caption, format and description of something, as far as somebody has written them."""
    return {**_describe_unit(item), **({"description": item["description"]} if item["description"] else {})}


def _describe_unit(item: Mapping[str, Any]) -> Mapping[str, str]:
    """Return the caption and the format, which is where models have their units."""
    return {key: item[key] for key in ("caption", "format") if item.get(key) and item[key] != item["name"]}


def _iterate_levels(cube: Mapping[str, Any]) -> Iterator[tuple[str, str, Mapping[str, Any]]]:
    """Yield the shortest name of each visible level, the name of its hierarchy, and the level."""
    for name, hierarchy, level in named_levels(cube):
        if hierarchy["visible"] and level["visible"]:
            yield name, hierarchy["name"], level


def _list_trees(cube: Mapping[str, Any]) -> dict[str, list[str]]:
    """Return the visible trees, each with its levels from the roots down."""
    found: dict[str, list[str]] = {}
    for name, hierarchy, _ in named_levels(cube):
        if hierarchy["visible"] and hierarchy.get("tree"):
            found.setdefault(hierarchy["name"], []).append(name)
    return found


def _summarize_cube(cube: Mapping[str, Any]) -> Mapping[str, Any]:
    measures = [measure["name"] for measure in _shown(cube["measures"])]
    levels = [name for name, _, _ in _iterate_levels(cube)]
    few = len(measures) + len(levels) <= NAMES_AT_ONCE
    if not few:
        return {"name": cube["name"], **_describe_item(cube), "measures": len(measures), "levels": len(levels)}
    named = [
        *((measure["name"], measure) for measure in _shown(cube["measures"])),
        *((n, level) for n, _, level in _iterate_levels(cube)),
    ]
    captions = {name: field["caption"] for name, field in named if "caption" in _describe_unit(field)}
    names = {"measures": measures, "levels": levels, **({"captions": captions} if captions else {})}
    return {"name": cube["name"], **_describe_item(cube), **names}


def _collect_words(cube: Mapping[str, Any]) -> str:
    """Return all names and descriptions of a cube in one text."""
    hierarchies = [hierarchy for dimension in cube["dimensions"] for hierarchy in _shown(dimension["hierarchies"])]
    items = [cube, *_shown(cube["measures"]), *hierarchies, *(level for _, _, level in _iterate_levels(cube))]
    return " ".join(f"{item['name']} {item['caption']} {item['description'] or ''}" for item in items)


def _encode_layout(measures: Sequence[str], levels: Sequence[str], where: Mapping[str, Any] | None) -> str:
    """Return the part of the address with which the pivot table shows the same cells.

    >>> _encode_layout(["revenue"], ["region", "city"], {"year": 2024})
    '#rows=region,city&values=revenue&where=%7B%22year%22:+2024%7D'
    """
    parts = {"rows": levels, "values": measures}
    lists = [
        f"{key}={','.join(quote_plus(name, safe=':/') for name in names)}" for key, names in parts.items() if names
    ]
    filters = [f"where={quote_plus(json.dumps(where), safe=':/')}"] if where else []
    return f"#{'&'.join([*lists, *filters])}"
