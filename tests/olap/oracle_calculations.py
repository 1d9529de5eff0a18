"""Calculated measures in plain Python: each looks at other cells, which are found by reading all rows again."""

from __future__ import annotations

from calendar import monthrange
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import date, timedelta
from itertools import product
from typing import Any

from tests.olap.oracle import ANY, OracleCube, Row, Value, filters_of, ratio, total

Cell = Mapping[str, Value]
"""A cell: the levels that it shows, each with its member."""
Keeps = Callable[[Row], bool]
TIMES = ("year", "month", "day", "moment")
"""The names of levels with times."""
COUNTS = ("rows", "lines", "true_rows", "plan_lines")
"""The names of measures that count."""
SLICING = ("scenario", "currency")
"""The names of levels whose members are never added up, so that each has days of its own."""
ORIGINAL = "#original"
"""The key of a row that counts at a later date, with the row as it is."""
Calculate = Callable[["Cells", Cell, tuple[Keeps, ...]], Value]


@dataclass(frozen=True)
class Calculation:
    """A calculated measure, with what decides in which cells without rows it has a value."""

    calculate: Calculate
    uses: Sequence[str]
    way: Sequence[str] = ()  # the hierarchy along which it brings values into such cells
    is_around: bool = False  # whether it adds a row only where its operands do, as a formula or a share
    keeps_counts: bool = False  # whether it is a count if its operand is
    counts: bool = False  # whether it is a count in any case
    compares: bool = False  # whether it is null in the cells that only other measures add
    places: Sequence[Place] = ()  # the members of `at`
    move: tuple[str, int, int] | None = None  # the level, months and days of a `date_shift`

    def __call__(self, cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        return self.calculate(cells, cell, passing)


class Cells:
    """The cells of one query: which there are, and what each measure is at one.

    Args:
        cube: the levels, measures and all rows.
        kept: the rows that passed the filters of the query.
        calculations: the measures that are not those of the cube.
        where: the filters of the query.
        names: its levels.
        defaults: the filters that the query has only as default members. `at` adds no cells by replacing them.
    """

    def __init__(
        self,
        cube: OracleCube,
        kept: Sequence[Row],
        calculations: Mapping[str, Calculate],
        where: Mapping[str, Any],
        names: Sequence[str],
        defaults: Collection[str] = (),
    ) -> None:
        self.cube = cube
        self._defaults = defaults
        self._where = where
        self._names = names
        self._beyond: dict[tuple[str, ...], Cells] = {}
        self.kept = kept
        self._calculations = calculations
        self._known: dict[object, Value] = {}

    def value(self, name: str, cell: Cell, passing: tuple[Keeps, ...] = ()) -> Value:
        """Return a measure at a cell, over the rows that pass."""
        key = (name, tuple(sorted(cell.items(), key=lambda item: item[0])), passing)
        if key not in self._known:
            self._known[key] = self._computed(name, cell, passing)
        return self._known[key]

    def _computed(self, name: str, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        compares = getattr(self._calculations.get(name), "compares", False)
        if compares and cell and not self.rows(cell) and not self.list_ways(name) and not self.has_all_members:
            return None
        if name in self._calculations:
            return self._calculations[name](self, cell, passing)
        measure = self.cube.measures[name]
        if measure.uses:
            return measure.compute(*(self.value(used, cell, passing) for used in measure.uses))
        return measure.compute(self.passing(cell, passing))

    @property
    def has_all_members(self) -> bool:
        """Whether the query shows members without rows anyway."""
        return bool(getattr(self.cube, "question", {}).get("all-members"))

    def list_carried(self, measures: Sequence[str], levels: Sequence[str]) -> list[dict[str, Value]]:
        """Return the cells without rows in which some measure finds a value at another time."""
        return [
            cell
            for cell in self.list_candidates(measures, levels)
            if not self.rows(cell) and any(self.is_carried(name, cell) for name in measures)
        ]

    def is_carried(self, name: str, cell: Cell) -> bool:
        """Return whether a measure has a value from another time. A count of 0 has found nothing."""
        found = (
            (value := self.value(operand, cell)) is not None and not (value == 0 and self._is_count(operand))
            for operand in self._list_operands(name)
        )
        return any(found) and self.value(name, cell) is not None

    def list_candidates(self, measures: Sequence[str], levels: Sequence[str]) -> list[dict[str, Value]]:
        """Return all members that ever had rows, in the periods that have some or that a shift fills."""
        ways = {way for name in measures for way in self.list_ways(name)}
        moves = {part.move for name in measures for part in self._list_parts(name) if part.move}
        found = {}
        for way in {*ways, frozenset().union(*ways)} if ways and levels else ():
            read = {name: self.cube.read_by(name, wanted) for name, wanted in self._where.items()}
            members = self._with(name for name in read if not read[name] & way)
            kept = way | {*SLICING}
            where = {name: self._where[name] for name in read if read[name] <= way or read[name] & {*SLICING}}
            for name in (name for name in read if name.startswith(ANY) and name not in where):
                weaker = [{e: one[e] for e in one if self.cube.read_by(e, one[e]) <= way} for one in self._where[name]]
                where |= {name: weaker} if all(weaker) else {}
            times = Cells(self.cube, [row for row in self.cube.facts if self.cube.keeps(row, where)], {}, where, levels)
            shown = [level for level in levels if level in kept]
            periods = times.cells({}, shown) + [cell for move in moves for cell in times._list_filled(move, shown)]
            for period, member in product(periods, members.cells({}, [e for e in levels if e not in kept])):
                cell = {level: {**period, **member}[level] for level in levels}
                found[repr(cell)] = cell
        return [*found.values()]

    def _list_filled(self, move: tuple[str, int, int], levels: Sequence[str]) -> list[dict[str, Value]]:
        """Return the periods into which a shift moves rows. A single day reads the one before it."""
        level, months, days = move
        sliced = self._with(name for name in self._where if name in SLICING)
        found = []
        for own in sliced.cells({}, [name for name in levels if name in SLICING]):
            if level not in levels:
                found += self.earlier(own, months, days).cells(own, levels)
                continue
            known = {row["day"] for row in sliced.rows(own)} - {None}
            calendar = self.calendar({}, [name for name in levels if name not in SLICING])
            within = (day for day in calendar if known and min(known) <= day[level] <= max(known))
            found += [{**own, **day} for day in within if earlier(day[level], months, days) in known]
        return found

    def _list_parts(self, name: str) -> list[Calculation]:
        own = self._calculations.get(name)
        return [own, *(e for used in own.uses for e in self._list_parts(used))] if isinstance(own, Calculation) else []

    def list_ways(self, name: str) -> set[frozenset[str]]:
        """Return the hierarchies along which a measure brings values into cells without rows."""
        filtered = {level for name, wanted in self._where.items() for level in self.cube.read_by(name, wanted)}
        filtered -= {*self._defaults}
        places = [place for part in self._list_parts(name) for place in part.places]
        ways = [place.hierarchy for place in places if place.hierarchy[0] in {*TIMES, *filtered}]
        return {frozenset(way) for way in (*ways, *(part.way for part in self._list_parts(name))) if way}

    def _list_operands(self, name: str) -> list[str]:
        own = self._calculations.get(name)
        if isinstance(own, Calculation) and own.is_around:
            return [operand for used in own.uses for operand in self._list_operands(used)]
        return [name] if self.list_ways(name) else []

    def _is_count(self, name: str) -> bool:
        own = self._calculations.get(name)
        if not isinstance(own, Calculation):
            return name in COUNTS
        return own.counts or (own.keeps_counts and self._is_count(own.uses[0]))

    def passing(self, cell: Cell, passing: tuple[Keeps, ...]) -> list[Row]:
        """Return the rows of a cell that pass conditions. These apply to the date at which a row was written."""
        return [row for row in self.rows(cell) if all(keeps(row.get(ORIGINAL, row)) for keeps in passing)]

    def beyond(self, cell: Cell, hierarchy: Sequence[str], level: str, ignored: Iterable[str] = ()) -> Cells:
        """Return the cells that a walk sees: no filter holds on a level that it passes or ignores, the others do."""
        passed = {*path(cell, hierarchy, level)}
        if passed != {each for each in hierarchy[: hierarchy.index(level) + 1] if each in self._names or each in cell}:
            return self  # a total that rolls up a level of the path is of what passed the filters
        if passed and level == "day":  # a date says itself in which month it is
            passed |= {*hierarchy[: hierarchy.index(level)]}
        return self.ignoring(passed | {*ignored}) if passed else self

    def ignoring(self, passed: set[str]) -> Cells:
        """Return the cells that there are without the filters that are only on some levels."""
        return self._with(name for name in self._where if not self.cube.read_by(name, self._where[name]) <= passed)

    def replacing(self, named: set[str]) -> Cells:
        """Return the cells without the filters on some levels, also where they are part of paths and alternatives."""

        def drop(where: Mapping[str, Any]) -> dict[str, Any]:
            left = {}
            for name, wanted in where.items():
                read = self.cube.read_by(name, wanted)
                if not read & named:
                    left[name] = wanted
                elif read - named and name.startswith(ANY):
                    left[name] = [*map(drop, wanted)]
                elif read - named:
                    paths = (dict(zip(self.cube.hierarchies[name], one, strict=False)) for one in wanted["path"])
                    left[f"{ANY} of {name}"] = [*map(drop, paths)]
            return left

        where = drop(self._where)
        if where == self._where:
            return self
        key = (ANY, ANY, *sorted(named))
        if key not in self._beyond:
            rows = [row for row in self.cube.facts if self.cube.keeps(row, where)]
            self._beyond[key] = Cells(self.cube, rows, self._calculations, where, self._names)
        return self._beyond[key]

    def of_time(self, hierarchy: Sequence[str]) -> Cells:
        """Return the cells among which a last day is found: only filters on time hold, and those on a slice."""
        read = {name: self.cube.read_by(name, self._where[name]) for name in self._where}
        return self._with(name for name in read if read[name] <= {*hierarchy} or read[name] & {*SLICING})

    def _with(self, filters: Iterable[str]) -> Cells:
        """Return the cells with only some of the filters."""
        names = tuple(filters)
        if len(names) == len(self._where):
            return self
        if names not in self._beyond:
            where = {name: self._where[name] for name in names}
            rows = [row for row in self.cube.facts if self.cube.keeps(row, where)]
            self._beyond[names] = Cells(self.cube, rows, self._calculations, where, self._names)
        return self._beyond[names]

    def earlier(self, cell: Cell, months: int, days: int) -> Cells:
        """Return the cells in which every row counts one period later, but not after the last day with rows."""
        own = {name: cell[name] for name in SLICING if name in cell}
        key = f"{months} {days}", *map(str, own.values())
        if key not in self._beyond:
            known = self._with(name for name in self._where if name in SLICING).rows(own)
            dates = [row["day"] for row in known if row["day"] is not None]
            ahead = months < 0 or days < 0
            moved = [
                {**row, "day": later, ORIGINAL: row.get(ORIGINAL, row)}
                for row in self.cube.facts
                if dates and row["day"] is not None and (later := earlier(row["day"], -months, -days))
                if (later >= min(dates) if ahead else later <= max(dates))
            ]
            cube = replace(self.cube, facts=moved)
            kept = [row for row in moved if cube.keeps(row, self._where)]
            self._beyond[key] = Cells(cube, kept, self._calculations, self._where, self._names)
        return self._beyond[key]

    def calendar(self, cell: Cell, levels: Sequence[str]) -> list[dict[str, Value]]:
        """Return the members of levels of time within a cell, from the first to the last day with rows."""
        known = [row["day"] for row in self._with(name for name in self._where if name in SLICING).kept if row["day"]]
        where = {name: each for name, each in self._where.items() if not self.cube.read_by(name, each) & {*SLICING}}
        count = (max(known) - min(known)).days + 1 if known else 0
        days = [day for n in range(count) if self.cube.keeps(day := {"day": min(known) + timedelta(n)}, where)]
        within = [day for day in days if all(self.cube.levels[name](day) == cell[name] for name in cell)]
        return [{name: self.cube.levels[name](day) for name in levels} for day in within]

    def rows(self, cell: Cell) -> list[Row]:
        """Return the rows of a cell."""
        return [row for row in self.kept if all(self.cube.levels[level](row) == cell[level] for level in cell)]

    def cells(self, within: Cell, levels: Iterable[str]) -> list[dict[str, Value]]:
        """Return the cells within one that have these levels too; without any it is that one itself."""
        more = [level for level in levels if level not in within]
        if not more:
            return [dict(within)]
        found = {tuple(self.cube.levels[level](row) for level in more) for row in self.rows(within)}
        return [{**within, **dict(zip(more, members, strict=True))} for members in found]

    def is_asked(self, level: str) -> bool:
        """Return whether the query names a level."""
        return level in self._names

    def chosen(self, name: str) -> Sequence[str]:
        """Return the levels of which a measure chooses the member itself."""
        return [level for place in getattr(self._calculations.get(name), "places", ()) for level in place.hierarchy]

    def around(self, cell: Cell, walked: Sequence[str]) -> list[dict[str, Value]]:
        """Return the cells that differ from one in nothing but the levels that are walked along."""
        return self.cells(without(cell, walked), [level for level in walked if level in cell])


@dataclass(frozen=True)
class CalculatingOracle(OracleCube):
    """An oracle whose cube has calculated measures too."""

    calculations: Mapping[str, Calculate] = field(default_factory=dict)

    question: dict[str, Any] = field(default_factory=dict)

    def answer(self, question: Mapping[str, Any]) -> tuple[list[tuple[Value, ...]], list[int]]:
        """Return rows and grouping of the result."""
        self.question.clear()
        self.question.update(question)
        return super().answer(question)

    def _cells(self, rows: Sequence[Row], names: Sequence[str], keys: Iterable[int]) -> list[dict[str, Value]]:
        keys = list(keys)
        everywhere = Cells(self, rows, self.calculations, filters_of(self.question), names)
        measures = [*self.question["measures"], *self.question.get("having", ())]
        levels = [names[i] for i in keys]
        # A subtotal is there if one of its detail rows is.
        carried = [*everywhere.list_carried(measures, levels), *everywhere.list_carried(measures, names)]
        cells = super()._cells(rows, names, keys)
        return [
            _CalculatedCell(cell, everywhere, {level: cell[level] for level in levels})
            for cell in (*cells, *self._rowless(carried, names, levels, cells))
        ]


class _CalculatedCell(dict[str, Value]):
    """A cell of a result that calculates what it is asked for."""

    def __init__(self, cell: Mapping[str, Value], everywhere: Cells, shown: Cell) -> None:
        super().__init__(cell)
        self._everywhere = everywhere
        self._shown = shown

    def __missing__(self, name: str) -> Value:
        return self._everywhere.value(name, self._shown)


def without(cell: Cell, levels: Iterable[str]) -> dict[str, Value]:
    """Return a coarser cell."""
    return {level: member for level, member in cell.items() if level not in set(levels)}


def shown(cell: Cell, levels: Sequence[str]) -> list[str]:
    """Return the levels that a cell shows."""
    return [level for level in levels if level in cell]


def path(cell: Cell, hierarchy: Sequence[str], level: str | None) -> list[str]:
    """Return the levels from the top of a hierarchy down to one, nothing where the cell does not show that one."""
    return shown(cell, hierarchy[: hierarchy.index(level) + 1]) if level in cell else []


def place(cell: Cell, levels: Iterable[str]) -> tuple[tuple[bool, Value], ...]:
    """Return what cells are sorted by: null last."""
    return tuple((cell[level] is None, 0 if cell[level] is None else cell[level]) for level in levels)


def rank(of: str, hierarchy: Sequence[str], *, ascending: bool = False) -> Calculate:
    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        mine = cells.value(of, cell, passing)
        if mine is None:
            return None
        others = [cells.value(of, other, passing) for other in cells.around(cell, shown(cell, hierarchy)[-1:])]
        return 1 + sum(1 for other in others if other is not None and (other < mine if ascending else other > mine))

    return Calculation(calculate, [of], compares=True)


def ancestor(of: str, hierarchy: Sequence[str], *, parent: bool = False, share: bool = False) -> Calculate:
    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        left = shown(cell, hierarchy)[-1:] if parent else hierarchy
        above = cells.value(of, without(cell, left), passing)
        return ratio(cells.value(of, cell, passing), above) if share else above

    return Calculation(calculate, [of], is_around=True)


def coarser(
    of: str,
    hierarchies: Sequence[Sequence[str]],
    *,
    parent: bool = False,
    share: bool = False,
    ignored: Iterable[str] = (),
) -> Calculate:
    """Roll up several hierarchies, or with `parent` the last level of the query that is in one of them."""

    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        left = [level for hierarchy in hierarchies for level in hierarchy]
        if parent:
            left = [level for level in cell if level in left][-1:]
        above = cells.ignoring({*ignored}).value(of, without(cell, left), passing)
        return ratio(cells.value(of, cell, passing), above) if share else above

    return Calculation(calculate, [of], is_around=True)


def rank_of_all(of: str, ignored: Iterable[str] = ()) -> Calculate:
    """Rank a cell among all that show the same levels."""

    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        cells = cells.ignoring({*ignored}) if cell else cells
        mine, others = cells.value(of, cell, passing), cells.around(cell, [*cell])
        return None if mine is None else 1 + sum((cells.value(of, other, passing) or 0) > mine for other in others)

    return Calculation(calculate, [of], compares=True)


def siblings(
    of: str, hierarchy: Sequence[str], compute: Callable[[list[Value]], Value], *, own: bool = True
) -> Calculate:
    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        others = cells.around(cell, shown(cell, hierarchy)[-1:])
        return over(compute, [cells.value(of, other, passing) for other in others if own or other != cell])

    return Calculation(calculate, [of], is_around=True, compares=True)


def shift(
    of: str,
    hierarchy: Sequence[str],
    level: str,
    offset: int = 1,
    partition: str | None = None,
    ignored: Iterable[str] = (),
) -> Calculate:
    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        cells = cells.beyond(cell, hierarchy, level, ignored)
        walked = path(cell, hierarchy, level)
        if not walked or cells.value(of, cell, passing) is None:
            return None
        line = sorted(
            cells.around(cell, [each for each in walked if each not in path(cell, hierarchy, partition)]),
            key=lambda other: place(other, walked),
        )
        seen = [other for other in line if cells.value(of, other, passing) is not None]
        there = seen.index(dict(cell)) - offset
        return cells.value(of, seen[there], passing) if 0 <= there < len(seen) else None

    return Calculation(calculate, [of], compares=True)


def strict_shift(
    of: str, hierarchy: Sequence[str], level: str, offset: int = 1, partition: str | None = None
) -> Calculate:
    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        cells = cells.beyond(cell, hierarchy, level)
        walked, kept = path(cell, hierarchy, level), path(cell, hierarchy, partition)
        if not walked:
            return None
        every = {tuple(cells.cube.levels[each](row) for each in walked) for row in cells.cube.facts}
        members = [dict(zip(walked, members, strict=True)) for members in every]
        members = [member for member in members if all(member[each] == cell[each] for each in kept)]
        members.sort(key=lambda member: place(member, walked))
        mine = {each: cell[each] for each in walked}
        there = members.index(mine) - offset if mine in members else -1
        if not 0 <= there < len(members):
            return None
        other = {**cell, **members[there]}
        return cells.value(of, other, passing) if cells.rows(other) else None

    return Calculation(calculate, [of], hierarchy if level in TIMES else (), keeps_counts=True, compares=True)


def cumulative(
    of: str,
    hierarchy: Sequence[str],
    level: str,
    compute: Callable[[list[Value]], Value],
    window: tuple[int | None, int | None] = (None, 0),
    partition: str | None = None,
) -> Calculate:
    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        if level not in cell:
            return at_end(
                cells,
                cell,
                hierarchy,
                level,
                of,
                passing,
                calculate,
                compute([0] if of in COUNTS and compute is total else []),
                has_zero=any(window),
            )
        cells = cells.beyond(cell, hierarchy, level)
        walked = path(cell, hierarchy, level)
        around = cells.around(cell, [each for each in walked if each not in path(cell, hierarchy, partition)])
        if level == "day" and partition and not cells.is_asked(partition):  # a date determines its month
            period_of = cells.cube.levels[partition]
            around = [other for other in around if period_of(other) == period_of(cell)]
        if level in TIMES:  # cells without a date belong to no day
            around = [other for other in around if (other[level] is None) == (cell[level] is None)]
        if any(window):  # it counts members, of which only those with a value have a place
            around = [other for other in around if cells.value(of, other, passing) is not None]
            if dict(cell) not in around:
                return None
        line = sorted(
            [*around, *([] if dict(cell) in around else [dict(cell)])], key=lambda other: place(other, walked)
        )
        here = line.index(dict(cell))
        first = 0 if window[0] is None else max(0, here + window[0])
        last = len(line) if window[1] is None else max(0, here + window[1] + 1)
        return over_cells(compute, cells, of, [other for other in line[first:last] if other in around], passing)

    return Calculation(calculate, [of], () if any(window) else hierarchy, keeps_counts=True, counts=compute is len)


def in_time(
    of: str,
    hierarchy: Sequence[str],
    level: str,
    compute: Callable[[list[Value]], Value],
    near: Callable[[Value, Value], bool],
    partition: str | None = None,
    own: bool = True,
    *,
    running: bool = True,
) -> Calculate:
    """Aggregate the cells whose time is near that of one; a time that is missing is near itself."""

    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        if level not in cell and running:
            return at_end(
                cells,
                cell,
                hierarchy,
                level,
                of,
                passing,
                calculate,
                compute([0] if of in COUNTS and compute is total else []),
            )
        cells = cells.beyond(cell, hierarchy, level)
        walked, kept = path(cell, hierarchy, level), path(cell, hierarchy, partition)
        around = cells.around(cell, [each for each in walked if each not in kept])
        mine = cell.get(level)
        seen = [other for other in around if _near(mine, other.get(level), near)] if walked else [dict(cell)]
        return over_cells(compute, cells, of, [other for other in seen if own or other != cell], passing)

    return Calculation(
        calculate, [of], hierarchy if running else (), keeps_counts=True, counts=compute is len, compares=not running
    )


def has_value(cells: Cells, of: str, cell: Cell, passing: tuple[Keeps, ...]) -> bool:
    """Return whether a measure has a value. For counts, 0 is none."""
    value = cells.value(of, cell, passing)
    return value is not None and not (of in COUNTS and value == 0)


def at_end(
    cells: Cells,
    cell: Cell,
    hierarchy: Sequence[str],
    level: str,
    of: str,
    passing: tuple[Keeps, ...],
    calculate: Calculate,
    nothing: Value,
    *,
    has_zero: bool = False,
) -> Value:
    """Return a running measure on the last day of a cell, which is the same for all shops, items and their filters.

    It is the last one with a value, or else the last one. Only the members of a slicing hierarchy have one each.
    """
    levels = hierarchy[: hierarchy.index(level) + 1]
    apart = {*SLICING} - {*cells.chosen(of)}
    along = tuple(each for each in passing if isinstance(each, Place) and {*each.hierarchy} & {*hierarchy, *SLICING})
    everywhere = cells.of_time(hierarchy)
    days = everywhere.cells({each: cell[each] for each in cell if each in {*hierarchy} | apart}, levels)
    ends = [day for day in days if has_value(everywhere, of, day, along) or (has_zero and of in COUNTS)]
    times = {each: cell[each] for each in cell if each in hierarchy}
    known = ends or everywhere.cells(times, levels)
    if level in TIMES:  # rows without a date are never the last ones
        known = [day for day in ends if day[level] is not None] or everywhere.calendar(times, levels) or known
    return calculate(cells, {**cell, **max(known, key=lambda day: place(day, levels))}, passing) if known else nothing


def _near(mine: Value, other: Value, near: Callable[[Value, Value], bool]) -> bool:
    return mine is other is None if None in (mine, other) else near(mine, other)


def date_shift(of: str, hierarchy: Sequence[str], level: str, *, months: int = 0, days: int = 0) -> Calculate:
    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        if level not in cell:
            before = cells.earlier(cell, months, days)
            return before.value(of, cell, passing) if before.rows(cell) else None
        cells = cells.beyond(cell, hierarchy, level)
        if cell.get(level) is None:
            return None
        above = path(cell, hierarchy, level)[:-1]
        other = {**without(cell, above), level: earlier(cell[level], months, days)}
        return cells.value(of, other, passing) if cells.rows(other) else None

    return Calculation(calculate, [of], hierarchy, keeps_counts=True, move=(level, months, days))


def filtered(of: str, keeps: Keeps) -> Calculate:
    return Calculation(lambda cells, cell, passing: cells.value(of, cell, (*passing, keeps)), [of], keeps_counts=True)


@dataclass(frozen=True, eq=False)
class Place:
    """A member of the first level of a hierarchy that `at` has chosen."""

    hierarchy: Sequence[str]
    keeps: Keeps

    def __call__(self, row: Row) -> bool:
        return self.keeps(row)


def at(of: str, *places: Place) -> Calculate:
    """Read a measure at fixed members, whatever member the cell has, or an `at` around this one has chosen."""
    levels = [level for place in places for level in place.hierarchy]

    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        others = [one for one in passing if not (isinstance(one, Place) and {*levels} & {*one.hierarchy})]
        unfiltered = cells.replacing({place.hierarchy[0] for place in places})
        return unfiltered.value(of, without(cell, levels), (*others, *places))

    return Calculation(calculate, [of], keeps_counts=True, places=places)


def lookup(
    rows: Sequence[Row],
    column: str,
    by: Mapping[str, str],
    keeps: Keeps = lambda _: True,
    *,
    latest: str = "",
    last: Mapping[str, Value] | None = None,
) -> Calculate:
    """Return what is in the one row whose columns have the members of a cell.

    If there is a `latest` column, return what is in the row with its largest value up to the member. Cells that do not
    show this member have the one in `last`.
    """

    def belongs(row: Row, cell: Cell) -> bool:
        pairs = [(row[name], cell[level], name) for level, name in by.items()]
        return all(mine is not None and (mine <= its if name == latest else mine == its) for mine, its, name in pairs)

    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        cell = {**(last or {}), **cell}  # type: ignore[assignment]
        if any(cell.get(level) is None for level in by):
            return None
        found = [row for row in rows if keeps(row) and belongs(row, cell)]
        if latest:
            found = sorted(found, key=lambda row: row[latest])[-1:]
        assert len(found) <= 1, "there is one row or none"
        return found[0][column] if found else None

    return calculate


def per(of: str, levels: Sequence[str], compute: Callable[[list[Value]], Value]) -> Calculate:
    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        return over(compute, [cells.value(of, finer, passing) for finer in cells.cells(cell, levels)])

    return Calculation(calculate, [of], counts=compute is len)


def extreme_member(of: str, level: str, *, largest: bool) -> Calculate:
    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        found = [(cells.value(of, finer, passing), finer) for finer in cells.cells(cell, [level]) if level in finer]
        known = sorted((pair for pair in found if pair[0] is not None), key=lambda pair: place(pair[1], [level]))
        known.sort(key=lambda pair: pair[0], reverse=largest)
        return known[0][1][level] if known else None

    return Calculation(calculate, [of])


def aggregated(compute: Callable[[Sequence[Row]], Value]) -> Calculate:
    """Return an aggregation that is computed only where somebody asks for it."""
    return lambda cells, cell, passing: compute(cells.passing(cell, passing))


def formula(compute: Callable[..., Value], *uses: str) -> Calculate:
    def calculate(cells: Cells, cell: Cell, passing: tuple[Keeps, ...]) -> Value:
        return compute(*(cells.value(used, cell, passing) for used in uses))

    return Calculation(calculate, uses, is_around=True)


def over_cells(
    compute: Callable[[list[Value]], Value], cells: Cells, of: str, others: Iterable[Cell], passing: tuple[Keeps, ...]
) -> Value:
    """Aggregate the values of cells. The number of rows in no cell is 0."""
    found = [cells.value(of, other, passing) for other in others]
    return over(compute, found or ([0] if of in COUNTS and compute is total else []))


def over(compute: Callable[[list[Value]], Value], numbers: Iterable[Value]) -> Value:
    """Aggregate what is there."""
    return compute([number for number in numbers if number is not None])


def earlier(day: date, months: int, days: int) -> date:
    """Return a day that many months, then days before; a day that the month lacks is its last one."""
    count = day.year * 12 + day.month - 1 - months
    year, month = divmod(count, 12)
    return date(year, month + 1, min(day.day, monthrange(year, month + 1)[1])) - timedelta(days=days)
