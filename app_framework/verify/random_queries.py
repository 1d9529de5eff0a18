"""Random queries about a cube: levels, filters, totals and calculated measures.

The same chance gives the same queries, so a seed is enough to run them again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import cast

BOUNDS = ("from", "to", "above", "below")
HIERARCHIES_MAX = 3
"""The most hierarchies that a query shows."""


@dataclass(frozen=True)
class Topics:
    """The names and members that queries can contain."""

    hierarchies: Mapping[str, Sequence[str]]  # the levels of each hierarchy, from coarse to fine
    members: Mapping[str, Sequence[object]]  # some members of each level, as in JSON. Levels without any are not used.
    measures: Sequence[str]  # the measures that are asked for
    calculated: Sequence[str] = ()  # the measures over which queries define calculations of their own
    slicing: Collection[str] = ()  # the hierarchies that are never added up
    dates: Sequence[str] = ()  # the levels that are dates
    periods: Sequence[str] = ()  # the other levels whose members are stretches of time, such as months below years
    accounts: Sequence[str] = ()  # the levels outside all calendars, whose members can have a last day each
    plain: Sequence[str] = ()  # the measures that do not move along time
    trees: Mapping[str, Sequence[object]] = field(default_factory=dict)  # some nodes of each tree
    free: Mapping[str, Sequence[str]] = field(init=False)  # the hierarchies that can be rolled up

    def __post_init__(self) -> None:
        known = {
            name: [level for level in levels if self.members.get(level)]
            for name, levels in self.hierarchies.items()
            if name not in self.slicing
        }
        object.__setattr__(self, "free", {name: levels for name, levels in known.items() if levels})


class QueryGenerator:
    """Draws queries.

    Args:
        topics: the names and members that queries can contain.
        chance: decides everything.
    """

    def __init__(self, topics: Topics, chance: Random) -> None:
        self._topics = topics
        self._chance = chance

    def draw_query(self) -> dict[str, object]:
        """Return the JSON document of a random query."""
        chance = self._chance
        topics = self._topics
        levels = self.levels()
        totals = chance.choice(["none", "grand", "all"])
        sliced = [topics.hierarchies[name][0] for name in topics.slicing]
        if totals == "none" and sliced and chance.random() < 0.3:
            levels.append(chance.choice(sliced))
        query: dict[str, object] = {"measures": self.measures(), "levels": levels, "totals": totals}
        if where := self.filters(chance.choice([0, 0, 1, 1, 2, 3])):
            query["where"] = where
        if chance.random() < 0.15 and topics.free:
            query["any"] = [self.filters(1) for _ in range(chance.choice([1, 2, 2, 3]))]
        if topics.calculated and (topics.dates or topics.periods) and chance.random() < 0.4:
            return self.along_time(query)
        if topics.calculated and topics.free and chance.random() < 0.65:
            query["define"] = {CALCULATION: self.calculation(levels)}
            query["measures"] = [CALCULATION, *self.measures()[:1]]
        return query

    def levels(self) -> list[str]:
        """Return the levels of a query: of some hierarchies, usually with the levels above."""
        found: list[str] = []
        hierarchies = [*self._topics.free]
        for name in self._chance.sample(
            hierarchies, min(len(hierarchies), self._chance.choice([0, 1, 1, 2, HIERARCHIES_MAX]))
        ):
            levels = self._topics.free[name]
            depth = self._chance.randrange(len(levels))
            found += levels[: depth + 1] if self._chance.random() < 0.7 else [levels[depth]]
        if self._chance.random() < 0.2:
            self._chance.shuffle(found)
        return found

    def arrangement(self, query: Mapping[str, object], sortable: Collection[str]) -> dict[str, object]:
        """Return the order and the limits of a result.

        Args:
            query: the query.
            sortable: the names that it may be sorted by, if it has them.
        """
        chance = self._chance
        names = [
            name for key in ("levels", "measures") for name in cast("list[str]", query.get(key, ())) if name in sortable
        ]
        by = chance.sample(names, min(len(names), chance.randint(0, 2)))
        return {
            "order": [{"by": name, "descending": chance.random() < 0.5} for name in by],
            "limit": chance.choice([None, 0, 1, 3, 5]),
            "offset": chance.choice([0, 0, 1, 3]),
        }

    def selection(self, levels: Sequence[str], values: Mapping[str, Sequence[object]]) -> dict[str, object]:
        """Return a condition on a measure, and a limit for the members of some levels.

        Args:
            levels: the levels of the query.
            values: the values of each measure that the condition may compare.
        """
        chance = self._chance
        found = dict[str, object]()
        if any(values.values()) and chance.random() < 0.5:
            name = chance.choice([name for name in values if values[name]])
            value = chance.choice(values[name])
            found["having"] = {name: value if value is None else {chance.choice([*BOUNDS, "not"]): value}}
        if levels and chance.random() < 0.3:
            per = chance.sample(levels, chance.randint(1, len(levels)))
            found["top"] = {"count": chance.randint(0, 3), "per": per}
        return found

    def measures(self) -> list[str]:
        """Return one or two measures."""
        return self._chance.sample(
            self._topics.measures, min(len(self._topics.measures), self._chance.choice([1, 1, 2]))
        )

    def filters(self, count: int) -> dict[str, object]:
        """Return filters on some levels."""
        levels = [level for found in self._topics.free.values() for level in found]
        found = {level: self.filter(level) for level in self._chance.sample(levels, min(len(levels), count))}
        trees = [name for name, nodes in self._topics.trees.items() if nodes]
        if count and trees and self._chance.random() < 0.4:
            tree = self._chance.choice(trees)
            some = self._chance.choices(self._topics.trees[tree], k=3)
            found = {**dict([*found.items()][1:]), tree: self._chance.choice([some[0], some[0], some, {"not": some}])}
        return found

    def filter(self, level: str) -> object:
        """Return a filter that some members pass, which may be null."""
        chance = self._chance
        members = self._topics.members[level]
        some = chance.sample(members, min(len(members), chance.randint(1, 4)))
        known = [member for member in members if member is not None]
        kinds: list[Callable[[], object]] = [lambda: some[0], lambda: some, *[lambda: {"not": some}] * 2]
        if known and not isinstance(known[0], bool):
            low, high = sorted(chance.choices(known, k=2))  # type: ignore[type-var]  # the members of a level have an order
            kinds += [lambda: {"from": low, "to": high}, lambda: {"above": low}, lambda: {"below": high}]
            if isinstance(low, str) and level not in self._topics.dates:
                kinds.append(lambda: {"prefix": low[:1]})
        return chance.choice(kinds)()

    def calculation(self, levels: Sequence[str]) -> Mapping[str, object]:
        """Return a calculated measure, mostly along a level that the query shows."""
        chance = self._chance
        topics = self._topics
        of = chance.choice(topics.calculated)
        shown = [(name, level) for name, found in topics.free.items() for level in found if level in levels]
        every = [(name, level) for name, found in topics.free.items() for level in found]
        hierarchy, level = chance.choice(shown if shown and chance.random() < 0.8 else every)
        member = chance.choice(topics.members[level])
        makers: list[Mapping[str, object]] = [
            {"share": of, "hierarchy": hierarchy},
            {"share": of},
            {"total": of, "hierarchy": hierarchy},
            {"parent_value": of},
            {"parent_share": of, "hierarchy": hierarchy},
            {"rank": of, "hierarchy": hierarchy},
            {"rank": of, "ascending": True},
            {"siblings": of, "hierarchy": hierarchy, "aggregate": "avg"},
            {"siblings": of, "hierarchy": hierarchy, "aggregate": "max", "exclude_self": True},
            {"filter": of, "where": self.filters(1)},
            {"at": of, "members": {level: member}},
            {"per": [level], "aggregate": chance.choice(["sum", "avg", "max", "count"]), "of": of},
            {"max_member": of, "level": level},
            {"formula": f'coalesce("{of}", 0) + 1'},
            {"shift": of, "level": level, "offset": chance.choice([1, 1, 2, -1])},
            {"shift": of, "hierarchy": hierarchy},
            {"cumulative": of, "level": level},
            {"cumulative": of, "level": level, "window": [-2, 0], "aggregate": "avg"},
            {"closing": of, "level": level},
        ]
        return chance.choice(makers)

    def along_time(self, query: Mapping[str, object]) -> dict[str, object]:
        """Return a query with a measure along a calendar, which may be inside another measure or around one."""
        chance = self._chance
        topics = self._topics
        level = chance.choice([*topics.dates] * 3 + [*topics.periods])
        name, hierarchy = next((name, levels) for name, levels in topics.hierarchies.items() if level in levels)
        levels = cast("list[str]", query["levels"])
        found = dict(query)
        if name in topics.free and chance.random() < 0.6:
            path = topics.free[name][: chance.randint(1, len(topics.free[name]))]
            found["levels"] = levels = [*path, *[shown for shown in levels if shown not in hierarchy][:1]]
            if path[-1] in (*topics.dates, *topics.periods) and chance.random() < 0.2:
                found["all-members"] = path
        if chance.random() < 0.6 or not topics.plain:
            define = {CALCULATION: self._moved(chance.choice(topics.calculated), level, hierarchy)}
        else:
            of = chance.choice(topics.plain)
            others = [
                (name, free_members)
                for name, free_members in topics.free.items()
                if level not in topics.hierarchies[name]
            ]
            outer = [self._moved(INNER, level, hierarchy), {"formula": f'"{INNER}" - "{of}"'}]
            for other, members in chance.sample(others, min(1, len(others))):
                outer += [
                    self._moved(INNER, level, hierarchy),
                    self._moved(INNER, level, hierarchy),
                    {chance.choice(["rank", "share"]): INNER, "hierarchy": other},
                    {"filter": INNER, "where": {members[0]: self.filter(members[0])}},
                ]
            define = {INNER: self._moved(of, level, hierarchy), CALCULATION: chance.choice(outer)}
        return {**found, "define": define, "measures": [CALCULATION, *self.measures()[:1]]}

    def _moved(self, of: str, level: str, hierarchy: Sequence[str]) -> Mapping[str, object]:
        """Return a measure along a level of a calendar."""
        chance = self._chance
        topics = self._topics
        period = chance.choice(["P7D", "P1M", "P1Y"] if level in topics.dates else ["P3M", "P1Y"])
        makers: list[Mapping[str, object]] = [
            {"date_shift": of, "by": chance.choice([period, period, f"-{period}"])},
            {"cumulative": of, "window": period},
            {"cumulative": of},
            {"closing": of},
            {"opening": of},
        ]
        if above := [upper for upper in hierarchy[: hierarchy.index(level)] if upper in topics.periods]:
            makers += [
                {"cumulative": of, "partition": chance.choice(above)},
                {"date_shift": of, "by": {chance.choice(above): chance.choice([1, 1, 2, -1])}},
            ]
        if topics.accounts:
            makers.append({"closing": of, "per": [chance.choice(topics.accounts)]})
        return {**chance.choice(makers), "level": level}


CALCULATION = "calculated"
"""The name of the measure that a query defines."""

INNER = "inner_measure"
"""The name of a second one, from which the first is computed."""
