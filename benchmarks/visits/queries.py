"""The queries of users who turn a pivot table, of users who have nothing in common, and twelve fixed ones."""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from benchmarks.visits.shop import MEMBERS, REGIONS

STEPS = 30
PAGE_ROWS = 20
HIERARCHIES = (
    ("year", "month"),
    ("category", "subcategory", "product"),
    ("region", "country", "city"),
    ("brand",),
    ("segment",),
    ("channel",),
    ("payment",),
)
FINER = {level: finer for levels in HIERARCHIES for level, finer in pairwise(levels)}
LONG = {"brand", "product"}
"""The levels with too many members for the columns of a table."""
BESIDE_REVENUE = ("orders", "units", "costs", "basket", "margin")
ACTIONS: Mapping[str, int] = {
    "rows": 4, "drill": 3, "filter": 3, "member": 3, "columns": 2, "measures": 2, "unfilter": 2, "back": 2,
    "nest": 1, "swap": 1, "top": 1,
}  # fmt: skip
"""What a user does next, with its weight."""

Filters = tuple[tuple[str, object], ...]


@dataclass(frozen=True, slots=True)
class Pivot:
    """One query."""

    measures: tuple[str, ...]
    levels: tuple[str, ...] = ()
    where: Filters = ()  # a member for each of some levels
    has_totals: bool = False
    page: int | None = None  # only this page of the members with the most revenue

    @property
    def used_levels(self) -> list[str]:
        """The levels that it shows or filters by."""
        return [*self.levels, *dict(self.where)]

    def write_document(self) -> dict[str, object]:
        """Return the body of its request."""
        document: dict[str, object] = {"measures": self.measures, "levels": self.levels, "where": dict(self.where)}
        if self.page is not None:
            order = [{"by": "revenue", "descending": True}]
            return document | {"order": order, "limit": PAGE_ROWS, "offset": self.page * PAGE_ROWS}
        return document | ({"totals": "all"} if self.has_totals else {})


Step = Sequence[Pivot]
"""The queries for one change of a pivot table."""

_TWO = ("orders", "revenue")
TWELVE = (
    Pivot(("orders", "units", "revenue", "basket")),
    Pivot(_TWO, ("channel",)),
    Pivot(_TWO, ("city",)),
    Pivot(("orders", "units", "revenue", "costs"), ("category", "year")),
    Pivot(_TWO, ("region", "country", "year")),
    Pivot(_TWO, ("region", "country", "year"), has_totals=True),
    Pivot(_TWO, ("region", "category", "channel")),
    Pivot(("units", "revenue"), ("brand", "year", "month")),
    Pivot(_TWO, ("subcategory",), (("region", REGIONS[0]), ("year", 2024))),
    Pivot(_TWO, ("payment",), (("year", 2023), ("month", 7))),
    Pivot(("buyers",), ("region", "year")),
    Pivot(("revenue",), ("product",), page=0),
)


def generate_visits(count: int, steps: int = STEPS, *, seed: int = 0, always: tuple[str, ...] = ()) -> list[list[Step]]:
    """Return the visits of some users, the same for each seed. No query occurs twice, because anyone can cache results.

    Every query has the measures `always` beside those that the user has chosen.
    """
    seen: set[Pivot] = set()
    visits: list[list[Step]] = []
    for user in range(count):
        visits.append([])
        for table in _walk(random.Random(seed + user)):
            queries = replace(table, measures=(*table.measures, *always)).list_queries()
            if new := [pivot for pivot in queries if pivot not in seen]:
                seen.update(new)
                visits[-1].append(new)
            if len(visits[-1]) == steps:
                break
    return visits


def generate_unrelated(count: int) -> list[Step]:
    """Return different queries, each with up to three random hierarchies and two random filters."""
    chance = random.Random(0)
    found = dict[Pivot, None]()
    while len(found) < count:
        hierarchies = [levels[:2] for levels in chance.sample(HIERARCHIES, chance.randint(1, 3))]
        levels = tuple(level for hierarchy in hierarchies for level in hierarchy[: chance.randint(1, len(hierarchy))])
        filtered = sorted(chance.sample([*MEMBERS], chance.randint(0, 2)))
        where = tuple((level, chance.choice(MEMBERS[level])) for level in filtered)
        if not (len(levels) > 3 and "brand" in levels):  # nobody reads that many cells
            found[Pivot(("revenue", *chance.sample(BESIDE_REVENUE, chance.randint(0, 2))), levels, where)] = None
    return [[pivot] for pivot in found]


@dataclass(frozen=True, slots=True)
class _Table:
    """What a pivot table shows."""

    rows: tuple[str, ...] = ("category",)
    columns: tuple[str, ...] = ()
    where: Filters = ()
    measures: tuple[str, ...] = ("revenue", "orders")
    page: int = 0

    def list_queries(self) -> list[Pivot]:
        """Return what the Studio sends: a query with totals for each depth of the columns, or one for a page."""
        if self.rows == ("product",):
            return [Pivot(self.measures, self.rows, self.where, page=self.page)]
        depths = range(len(self.columns) + 1)
        return [Pivot(self.measures, (*self.columns[:n], *self.rows), self.where, has_totals=True) for n in depths]


def _walk(chance: random.Random) -> Iterator[_Table]:
    """Yield the tables of a user who changes one thing at a time."""
    before = table = _Table()
    while True:
        yield table
        (action,) = chance.choices([*ACTIONS], [*ACTIONS.values()])
        changed = before if action == "back" else _change(table, action, chance)
        if changed != table:
            before, table = table, changed


def _change(table: _Table, action: str, chance: random.Random) -> _Table:
    """Return a table after an action, or the same one if the action does not apply."""
    rows = table.rows
    columns = table.columns
    where = dict(table.where)
    unused = [levels[0] for levels in HIERARCHIES if {*levels}.isdisjoint([*rows, *columns])]
    finer = FINER.get(rows[-1])
    if action == "top" or (action == "drill" and finer == "product"):
        return replace(table, rows=("product",), columns=(), page=table.page + 1 if rows == ("product",) else 0)
    match action:
        case "rows":
            rows = (chance.choice(unused),)
        case "nest" if len(rows) == 1 and rows != ("product",):
            rows += (chance.choice(unused),)
        case "drill" if finer:
            rows += (finer,)
        case "columns":
            columns = () if columns else (chance.choice([level for level in unused if level not in LONG]),)
        case "swap" if len(rows) == len(columns) == 1 and rows[0] not in LONG:
            rows, columns = columns, rows
        case "filter" if len(where) < 3:
            level = chance.choice([*MEMBERS])
            where[level] = chance.choice(MEMBERS[level])
        case "member" if where:
            level = chance.choice([*where])
            where[level] = chance.choice(MEMBERS[level])
        case "unfilter" if where:
            del where[chance.choice([*where])]
        case "measures":
            return replace(table, measures=("revenue", *chance.sample(BESIDE_REVENUE, 2)))
        case _:
            return table
    return _Table(rows, columns, tuple(sorted(where.items())), table.measures)
