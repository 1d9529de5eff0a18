"""Measures in plain Python over rows, with the two rules for measures along time.

It follows `docs/reference/measures-along-time.md`, shares nothing with the planner, and reads all rows again for every
number:

- **Look back.** Levels and filters along time decide which cells are shown, never which rows a measure may look back
  to.
- **Last day.** A cell that is longer than the level of a running measure has the value of its last day, which is the
  same day for every item, shop or account.
"""

from __future__ import annotations

from calendar import monthrange
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import date, timedelta
from functools import cache, cached_property
from itertools import product
from typing import Any

from tests.olap.oracle import passes as passes_filter, ratio, total

Value = Any
Row = Mapping[str, Value]
Filters = Mapping[str, Any]
Member = tuple[Value, ...]
"""A member of a level together with those above it, such as (2024, 1) for January."""
Aggregate = Callable[[list[Value]], Value]
Window = tuple[int | None, int | None] | Callable[[date, date], bool]
"""The first and the last member, counted from the member itself; or whether another time is near one."""

TIME = {
    "year": lambda row: row["day"] and row["day"].year,
    "quarter": lambda row: row["day"] and (row["day"].month + 2) // 3,
    "month": lambda row: row["day"] and row["day"].month,
    "date": lambda row: row["day"],
}
"""The levels of time, from coarse to fine."""


@dataclass(frozen=True)
class Period:
    """A period of the calendar."""

    months: int = 0
    days: int = 0

    def before(self, day: date) -> date:
        """Return the day that is one period earlier; a month that is too short has its last day."""
        year, month = divmod(day.year * 12 + day.month - 1 - self.months, 12)
        return date(year, month + 1, min(day.day, monthrange(year, month + 1)[1])) - timedelta(days=self.days)

    def after(self, day: date) -> date:
        """Return the day that is one period later."""
        return Period(-self.months, -self.days).before(day)


@dataclass(frozen=True)
class Move:
    """Every row counts one period later, but only between the first and the last member of a level that has rows."""

    by: Period
    level: str
    first: Member
    last: Member

    @property
    def is_ahead(self) -> bool:
        return self.by.months < 0 or self.by.days < 0

    def __call__(self, day: date | None, *, ends: bool) -> date | None:
        if day is None:
            return None
        later = self.by.after(day)
        member = member_of(self.level, {"day": later})
        return later if not ends or self.first <= member <= self.last else None


@dataclass(frozen=True)
class Either:
    """A filter that one more member passes."""

    wanted: Value
    member: Value


def passes(member: Value, wanted: Value) -> bool:
    """Return whether a member passes a filter."""
    if isinstance(wanted, Either):
        return member == wanted.member or passes_filter(member, wanted.wanted)
    return passes_filter(member, wanted)


@dataclass(frozen=True)
class Cell:
    """A cell, with everything else that decides which rows belong to it."""

    members: Mapping[str, Value]  # the levels that it shows
    where: Filters  # the filters of the query
    fixed: tuple[Filters, ...] = ()  # the conditions of `filter` and `at`
    chosen: tuple[Filters, ...] = ()  # the members of `at`: there, rows that count later still have to be of them
    moves: tuple[Move, ...] = ()
    only: frozenset[int] | None = None  # the only rows that count: those of a window

    @cached_property
    def key(self) -> str:
        """A text that equal cells have in common."""
        return repr(self)

    def at(self, members: Mapping[str, Value]) -> Cell:
        return replace(self, members={**self.members, **members})

    def without(self, levels: Iterable[str]) -> Cell:
        return replace(self, members=_without(self.members, levels))

    def moved(self, row: Row) -> Row:
        """Return a row as it counts in this cell."""
        turns = len({move.is_ahead for move in self.moves}) > 1
        for move in reversed(self.moves):
            row = {**row, "day": move(row["day"], ends=not turns or move is self.moves[0])}
        return row

    def of_time(self) -> Cell:
        """Return the cell without levels and conditions of other hierarchies."""
        other = {*self.members, *self.where, *(name for each in self.fixed for name in each)} - {*TIME}
        fixed, chosen = (tuple(_without(each, other) for each in found) for found in (self.fixed, self.chosen))
        return Cell(_without(self.members, other), _without(self.where, other), fixed, chosen, self.moves)

    def looking(self, level: str, *, back: bool = True, ahead: bool = False) -> Cell:
        """Return the cell without the filters that a walk along a level looks past.

        A range of days that are finer than the level loses only the end that the walk crosses.
        """
        where = _without(self.where, path_of(level))
        if isinstance(where.get("date"), dict):
            crossed = {"from": back, "to": ahead}
            where["date"] = {end: day for end, day in where["date"].items() if not crossed[end]}
            where = where if where["date"] else _without(where, ["date"])
        return replace(self, where=where)


def _without(mapping: Mapping[str, Value], names: Iterable[str]) -> dict[str, Value]:
    left = {*names}
    return {name: value for name, value in mapping.items() if name not in left}


@cache
def path_of(level: str) -> tuple[str, ...]:
    """Return a level of time with those above it."""
    return tuple(TIME)[: [*TIME].index(level) + 1]


def member_of(level: str, row: Row) -> Member:
    """Return the member of a level of time that has a row."""
    return _member_on(level, row["day"])


@cache
def _member_on(level: str, day: date | None) -> Member:
    return tuple(TIME[name]({"day": day}) for name in path_of(level))


def on(last: Member, level: str, cell: Cell, partition: str | None = None) -> Cell:
    """Return a cell on its last day. In addition to its own levels, it shows those that distinguish the days."""
    shown = {*cell.members, level, partition} if level == "date" else path_of(level)
    members = {name: member for name, member in zip(path_of(level), last, strict=True) if name in shown}
    return replace(cell.without(path_of(level)).looking(level).at(members), moves=())


def start_of(level: str, cell: Cell) -> date | None:
    """Return the first day of a member of a level of time."""
    if cell.members[level] is None:
        return None
    if level == "date":
        return cell.members["date"]
    month = {"year": 1, "quarter": cell.members[level] * 3 - 2, "month": cell.members[level]}[level]
    return date(cell.members["year"], month, 1)


@dataclass(frozen=True)
class Measure:
    """A measure: its value in a cell."""

    compute: Callable[[Oracle, Cell], Value]
    counts: bool = False  # whether 0 is no value
    aggregates: bool = False  # whether it is an aggregation
    combines: tuple[str, ...] = ()  # the measures of a formula or a filter
    carries: bool = False  # whether it reads other days of the calendar
    reaches: bool = False  # whether it has values from other times in cells without rows, although it does not carry
    of: str = ""  # the measure that a calculation reads
    is_around: bool = False  # whether it adds a row only where that measure does, as a share or a total
    keeps_counts: bool = False  # whether it is a count if that measure is
    adds_rows: bool = False  # whether a result has its cells without rows
    hierarchy: frozenset[str] = frozenset()  # the levels of which it reads other members
    fixes: tuple[str, ...] = ()  # the levels of which `at` names a member
    found_by: tuple[str, ...] = ()  # the levels without which a lookup has no value
    move: tuple[Period, str] | None = None  # the period and the level of a `date_shift`


@dataclass
class Oracle:
    """All rows of a cube, its levels as functions of a row, and its measures."""

    rows: Sequence[Row]
    levels: Mapping[str, Callable[[Row], Value]]
    measures: dict[str, Measure]
    _known: dict[tuple[str, ...], tuple[Any, frozenset[Any]]] = field(default_factory=dict)
    _rows: dict[str, list[Row]] = field(default_factory=dict)
    _places: dict[tuple[str, str], set[int]] = field(default_factory=dict)
    _cells: dict[tuple[str, tuple[str, ...]], list[Cell]] = field(default_factory=dict)
    _read: list[set[Any]] = field(default_factory=lambda: [set()])

    def answer(
        self, measures: Sequence[str], levels: Sequence[str], where: Filters, totals: str
    ) -> dict[tuple[Value, ...], tuple[Value, ...]]:
        """Return the numbers of each row of a result by the number of levels that are shown, and their members."""
        counts = {"none": [len(levels)], "grand": [len(levels), 0], "all": range(len(levels), -1, -1)}[totals]
        details = self.list_shown(measures, levels, where)
        found = {}
        for count in counts:
            above = [Cell({level: cell.members[level] for level in levels[:count]}, where) for cell in details]
            for cell in (*self.list_shown(measures, levels[:count], where), *above):
                found[count, *cell.members.values()] = tuple(self.value(name, cell) for name in measures)
        return found

    def list_shown(self, measures: Sequence[str], levels: Sequence[str], where: Filters) -> list[Cell]:
        """Return the cells that have rows, or in which a measure finds a value at another time."""
        carried = {name: self._list_carried(name, where) for name in measures}
        operands = [operand for found in carried.values() for operand in found]
        ways = {way for name in operands for way in self._list_ways(name, where)}
        cells = {cell.key: cell for cell in self.cells(Cell({}, where), levels)}
        for way in {*ways, frozenset().union(*ways)} if ways and levels else ():
            for cell in self._list_candidates(operands, way, levels, where):
                if cell.key not in cells and any(
                    any(self._finds_value(operand, cell) for operand in found) and self.value(name, cell) is not None
                    for name, found in carried.items()
                ):
                    cells[cell.key] = cell
        return [*cells.values()]

    def _list_candidates(
        self, measures: Sequence[str], way: frozenset[str], levels: Sequence[str], where: Filters
    ) -> list[Cell]:
        """Return all members that ever had rows, in each period that has some or that a shift fills."""
        on_way = {name: where[name] for name in where if name in way}
        chains = {(), *(chain for name in measures for chain in self._list_moves(name))}
        shown = [level for level in levels if level in way]
        periods = [cell.members for moves in chains for cell in self._list_periods(moves, shown, on_way)]
        others = self.cells(Cell({}, _without(where, way)), [level for level in levels if level not in way])
        both = ({**period, **other.members} for period, other in product(periods, others))
        return [Cell({level: members[level] for level in levels}, where) for members in both]

    def _list_periods(self, moves: tuple[Move, ...], levels: Sequence[str], where: Filters) -> list[Cell]:
        """Return the periods with rows after some shifts. A single day or month reads the one before it."""
        if not moves or not levels or {move.level for move in moves} != {levels[-1]}:
            return self.cells(Cell({}, where, moves=moves), levels)
        level = levels[-1]
        known = {member_of(level, row) for row in self.rows}
        found = []
        for day in self.days_of(Cell({}, where)):
            read = day
            for move in moves:
                read = move.by.before(read)
            if member_of(level, {"day": read}) in known:
                found.append(Cell({name: TIME[name]({"day": day}) for name in levels}, where))
        return found

    def _list_moves(self, name: str) -> list[tuple[Move, ...]]:
        """Return the shifts through which a measure reads its rows, the outermost first."""
        measure = self.measures[name]
        inner = [chain for used in self._list_used(name) for chain in self._list_moves(used)] or [()]
        return [(self.plan_move(*measure.move), *chain) for chain in inner] if measure.move else inner

    def plan_move(self, by: Period, level: str) -> Move:
        """Return a shift that ends with the rows of the cube."""
        known = [member_of(level, row) for row in self.rows if row["day"] is not None] or [()]
        return Move(by, level, min(known), max(known))

    def list_parts(self, name: str) -> list[Measure]:
        """Return a measure with all that it is computed from."""
        return [self.measures[name], *(part for used in self._list_used(name) for part in self.list_parts(used))]

    def _list_used(self, name: str) -> tuple[str, ...]:
        measure = self.measures[name]
        return (measure.of,) if measure.of else measure.combines

    def _list_ways(self, name: str, where: Filters) -> set[frozenset[str]]:
        """Return the levels along which a measure brings values into cells without rows."""
        measure = self.measures[name]
        found = {way for used in self._list_used(name) for way in self._list_ways(used, where)}
        if measure.adds_rows or {*measure.fixes} & {*TIME}:
            found.add(frozenset(TIME))
        return found | {frozenset([level]) for level in measure.fixes if level in where and level not in TIME}

    def _list_carried(self, name: str, where: Filters) -> list[str]:
        """Return a measure, or those in its formula, if it brings values from other times."""
        measure = self.measures[name]
        if measure.is_around or not measure.of:
            return [operand for used in self._list_used(name) for operand in self._list_carried(used, where)]
        return [name] if self._list_ways(name, where) else []

    def is_carried(self, name: str, cell: Cell) -> bool:
        """Return whether a measure is compared in a cell: if that has rows, or the measure may need none."""
        return not cell.members or bool(self.rows_of(replace(cell, fixed=())) or self._list_ways(name, cell.where))

    def finds_fixed(self, name: str, cell: Cell, outer: Cell) -> bool:
        """Return whether an `at` within a measure brings a value into a cell without rows."""
        read = {**cell.where, **{level: [member] for level, member in outer.members.items()}}
        fixed = (one for one in self._list_carried(name, read) if any(e.fixes for e in self.list_parts(one)))
        return any(self._finds_value(one, cell) for one in fixed)

    def _finds_value(self, name: str, cell: Cell) -> bool:
        """Return whether a measure finds something for a cell without rows. A count of 0 finds nothing."""
        measure = self.measures[name]
        while measure.keeps_counts:
            measure = self.measures[measure.of]
        value = self.value(name, cell)
        return value is not None and not (measure.counts and value == 0)

    def value(self, name: str, cell: Cell) -> Value:
        """Return a measure in a cell."""
        return self._once((name, cell.key), lambda: self.measures[name].compute(self, cell))

    def _once(self, key: tuple[str, ...], compute: Callable[[], Value]) -> Value:
        """Return a value that is computed only once, and remember what was read for it."""
        if key not in self._known:
            self._read.append(set())
            value = compute()
            self._known[key] = value, frozenset(self._read.pop())
        value, read = self._known[key]
        self._read[-1] |= read
        return value

    def has_value(self, name: str, cell: Cell) -> bool:
        """Return whether a measure has a value in a cell; for counts, 0 is none."""
        value = self.value(name, cell)
        return value is not None and not (self.measures[name].counts and value == 0)

    def is_aggregation(self, name: str) -> bool:
        """Return whether a measure can be computed from all rows of a window: also a formula, or a filter."""
        measure = self.measures[name]
        return measure.aggregates or (bool(measure.combines) and all(map(self.is_aggregation, measure.combines)))

    def finds(self, cell: Cell) -> bool:
        """Return whether there are rows where a measure looks along time, and remember this cell for `looks_at`."""
        found = bool(self.rows_of(cell))
        if found:
            self._read[-1].add(frozenset(cell.members.items()))
        return found

    def looks_along(self, name: str) -> bool:
        """Return whether a measure reads other days, so that it has values on days without rows."""
        return self.measures[name].carries or any(map(self.looks_along, self.measures[name].combines))

    def read(self, name: str, cell: Cell) -> Value:
        """Return a measure in a cell that a measure along time leads to. Only such measures need no rows there."""
        return self.value(name, cell) if self.finds(cell) or self.looks_along(name) else None

    def looks_at(self, name: str, cell: Cell) -> bool:
        """Return whether a measure looks along time at rows of the members of a cell."""
        self._read.append(set())
        self.value(name, cell)
        wanted = {*_without(cell.members, TIME).items()}
        return any(wanted <= read for read in self._read.pop())

    def rows_of(self, cell: Cell) -> list[Row]:
        """Return the rows of a cell."""
        if cell.key not in self._rows:
            rows = self.rows if cell.moves else self._rows_at(cell)
            rows = [row for row in rows if cell.only is None or id(row) in cell.only]
            self._rows[cell.key] = [row for row in rows if self._has(cell, row)] if cell.moves else rows
        return self._rows[cell.key]

    def _rows_at(self, cell: Cell) -> list[Row]:
        """Return the rows of a cell that has no others than its own, from the rows of each member and filter."""
        found = {*range(len(self.rows))}
        for name, member in cell.members.items():
            found &= self._passing(name, [member])
        for filters in (cell.where, *cell.chosen, *cell.fixed):
            for name, filter_ in filters.items():
                found &= self._passing(name, filter_)
        return [self.rows[place] for place in sorted(found)]

    def _passing(self, name: str, filter_: Value) -> set[int]:
        key = name, repr(filter_)
        if key not in self._places:
            members = enumerate(map(self.levels[name], self.rows))
            self._places[key] = {place for place, member in members if passes(member, filter_)}
        return self._places[key]

    def _has(self, cell: Cell, row: Row) -> bool:
        moved = cell.moved(row)
        return (
            (moved["day"] is not None or not cell.moves)
            and all(self.levels[name](moved) == member for name, member in cell.members.items())
            and all(self._passes(moved, each) for each in (cell.where, *cell.chosen))
            and all(self._passes(row, each) for each in cell.fixed)
        )

    def _passes(self, row: Row, filters: Filters) -> bool:
        return all(passes(self.levels[name](row), filters[name]) for name in filters)

    def cells(self, cell: Cell, levels: Iterable[str]) -> list[Cell]:
        """Return the cells with rows within one that show more levels, in their order."""
        more = tuple(level for level in levels if level not in cell.members)
        if not more:
            return [cell]
        if (cell.key, more) not in self._cells:
            rows = map(cell.moved, self.rows_of(cell))
            found = sorted({tuple(self.levels[level](row) for level in more) for row in rows}, key=_null_last)
            self._cells[cell.key, more] = [cell.at(dict(zip(more, members, strict=True))) for members in found]
        return self._cells[cell.key, more]

    def list_rivals(self, name: str, cell: Cell, levels: Sequence[str]) -> list[Cell]:
        """Return the cells within one that have rows, or a value of a measure from other times."""
        more = [level for level in levels if level not in cell.members]
        if not more or not (self.looks_along(name) or self.measures[name].reaches):
            return self.cells(cell, more)
        ever = Cell(_without(cell.members, TIME), _without(cell.where, TIME))
        members = self._list_filled(name, cell, more) if {*more} <= {*TIME} else self.cells(ever, more)
        found = (cell.at(each.members) for each in members)
        return [each for each in found if self.rows_of(each) or self.has_value(name, each)]

    def list_valued(self, name: str, cell: Cell, levels: Sequence[str]) -> list[Cell]:
        """Return the periods within a cell in which a measure has a value. A balance needs no rows there."""
        operands = self._list_carried(name, {})
        periods = self._list_filled(name, cell, levels) if operands else self.cells(cell, levels)
        found = [cell.at(period.members) for period in periods]
        found = [
            one
            for one in found
            if self.rows_of(replace(one, fixed=())) or any(self._finds_value(each, one) for each in operands)
        ]
        return [one for one in found if self.value(name, one) is not None]

    def _list_filled(self, name: str, cell: Cell, levels: Sequence[str]) -> list[Cell]:
        """Return the periods within a cell that have rows, or into which the shifts of a measure move some."""
        times = cell.of_time()
        found = {one.key: one for one in self.cells(times, levels)}
        where = {**times.where, **{level: [member] for level, member in times.members.items()}}
        for moves in filter(None, self._list_moves(name)) if not cell.moves else ():
            filled = (times.at(one.members) for one in self._list_periods(moves, levels, where))
            found |= {one.key: one for one in filled}
        return sorted(found.values(), key=lambda one: _null_last(one.members[level] for level in levels))

    def list_periods(self, name: str, cell: Cell, levels: Sequence[str]) -> list[Cell]:
        """Return the periods within a cell that have rows, or a value of a measure from other days, in their order."""
        if not self.looks_along(name):
            return self.cells(cell, levels)
        found = {tuple(TIME[level]({"day": day}) for level in levels) for day in self.days_of(cell)}
        found |= {tuple(each.members[level] for level in levels) for each in self.cells(cell, levels)}
        periods = (cell.at(dict(zip(levels, members, strict=True))) for members in sorted(found, key=_null_last))
        return [each for each in periods if self.rows_of(each) or self.has_value(name, each)]

    def days_of(self, cell: Cell) -> list[date]:
        """Return the days that a cell reads, with or without rows, from the first to the last day with rows."""
        key, known = ("days", cell.of_time().key), [row["day"] for row in self.rows if row["day"] is not None]
        plain = replace(cell.of_time(), fixed=(), chosen=())

        def find() -> list[date]:
            first, last = min(known), max(known)
            days = (first + timedelta(n) for n in range((last - first).days + 1))
            return [day for day in days if self._has(plain, {"day": day})]

        return self._once(key, find) if known else []  # type: ignore[no-any-return]

    def last_day(
        self,
        of: str,
        level: str,
        cell: Cell,
        account: Cell,
        *,
        earlier: bool = False,
        before: bool = False,
        has_zero: bool = False,
    ) -> Member | None:
        """Return the last member of a level of time within a cell on which a measure has a value for an account.

        Without such a member, it is the last one of the cell. With `earlier`, it is one before the cell instead. With
        `before`, it is always one before the cell.
        """
        dated = {member_of(level, {"day": day}) for day in self.days_of(cell)}
        key = of, level, account.key, str((earlier, has_zero))
        valued = self._once(key, lambda: self._valued(of, level, account, earlier, has_zero))
        if not dated:  # the member of rows without a date is the last one only where there is no other
            within = {member_of(level, row) for row in self.rows_of(replace(cell.of_time(), fixed=(), chosen=()))}
            return None if before else next(iter(within & valued if earlier else within), None)
        if not earlier:
            return max(dated & valued or dated)
        first, last = min(dated), max(dated)
        return max(
            (day for day in valued if None not in day and (day < first if before else day <= last)), default=None
        )

    def _valued(self, of: str, level: str, account: Cell, needs_rows: bool, has_zero: bool) -> set[Member]:
        """Return the members of a level of time at which a measure has a value for an account."""
        needs_rows = needs_rows and not any(part.move for part in self.list_parts(of))
        days = self.cells(account, path_of(level)) if needs_rows else self.list_periods(of, account, path_of(level))
        count = self.measures[of]
        if needs_rows and count.found_by:
            days = [finer for day in days for finer in self.cells(day, count.found_by)]
        while count.keeps_counts and not count.adds_rows and not count.carries and not count.reaches:
            count = self.measures[count.of]
        if needs_rows and count.counts:  # the balance of a count has a value on each day with rows
            days = [day for day in days if self.rows_of(day) and self.value(of, day) is not None]
        else:
            days = [day for day in days if self.value(of, day) is not None and (has_zero or self.has_value(of, day))]
        return {tuple(day.members[name] for name in path_of(level)) for day in days}


def _null_last(members: Iterable[Value]) -> list[tuple[bool, Value]]:
    return [(member is None, 0 if member is None else member) for member in members]


def over(aggregate: Aggregate, values: Iterable[Value]) -> Value:
    """Aggregate what is not null."""
    return aggregate([value for value in values if value is not None])


# -- measures along time ---------------------------------------------------------------------------------------------


def closing(of: str, level: str, per: Sequence[str] = (), *, before: bool = False) -> Measure:
    """Return the measure on the last day, up to the end of the cell, on which it has a value in the cube.

    With `per`, each account has its own last day. The measure is computed over the rows of all accounts on these days;
    the values of a measure without rows of its own are added up. With `before`, it is the opening value.
    """

    def compute(oracle: Oracle, cell: Cell) -> Value:
        fixed = cell.of_time().fixed
        there, only, values = cell.without(path_of(level)).looking(level), set[int](), list[Value]()
        for account in oracle.cells(Cell({}, {}, fixed), per):
            last = oracle.last_day(of, level, cell, account, earlier=True, before=before)
            if last is not None and not per:
                there = on(last, level, cell)
                return oracle.read(of, there)
            if last is not None and not oracle.is_aggregation(of):
                own = on(last, level, cell).at(account.members)
                same = all(cell.members.get(name, member) == member for name, member in account.members.items())
                values += [oracle.value(of, own)] if same and (oracle.finds(own) or oracle.looks_along(of)) else []
            elif last is not None:
                only |= {id(row) for row in oracle.rows_of(account) if member_of(level, row) == last}
        if not oracle.is_aggregation(of):
            return over(total, values)
        there = replace(there, only=frozenset(only), moves=())
        return oracle.value(of, there) if oracle.finds(there) else None

    return Measure(compute, carries=True, of=of, keeps_counts=True, adds_rows=True, hierarchy=frozenset(TIME))


def cumulative(
    of: str,
    level: str,
    window: Window = (None, 0),
    aggregate: Aggregate | None = None,
    partition: str | None = None,
    ahead: bool = False,
) -> Measure:
    """Return the measure over all rows in a window; with `aggregate`, the values of its members, aggregated.

    `ahead` says that the window contains later members.
    """
    counts_members = not callable(window) and window != (None, 0)

    def compute(oracle: Oracle, cell: Cell) -> Value:
        shifted = oracle.measures[of]
        if shifted.move and shifted.move[0].months and level == shifted.move[1] == "date" and not aggregate:
            name = f"window {id(compute)} of {shifted.of}"  # it is the shift of the running total
            oracle.measures[name] = cumulative(shifted.of, level, window, None, partition, ahead)
            return date_shift(name, level, shifted.move[0]).compute(oracle, cell)
        if level not in cell.members or cell.moves:
            last = oracle.last_day(of, level, cell, Cell({}, {}, cell.of_time().fixed), has_zero=counts_members)
            if last is None:
                return None
            cell = on(last, level, cell, partition)
        cell = cell.looking(level, ahead=ahead)
        walked = [name for name in path_of(level) if name in cell.members]
        kept = path_of(partition) if partition else []
        line = oracle.list_periods(
            of, cell.without(walked).at({name: cell.members[name] for name in walked if name in kept}), walked
        )
        seen = _seen(oracle, of, level, cell, line, window)
        if seen is None:
            return None
        seen = [other for other in seen if oracle.finds(other) or oracle.looks_along(of)]
        if aggregate or not oracle.is_aggregation(of):
            return over(aggregate or total, [oracle.value(of, other) for other in seen])
        rows = frozenset(id(row) for other in seen for row in oracle.rows_of(other))
        return oracle.value(of, replace(cell.without(walked), only=rows))

    return Measure(
        compute, carries=True, of=of, keeps_counts=True, adds_rows=not counts_members, hierarchy=frozenset(TIME)
    )


def _seen(oracle: Oracle, of: str, level: str, cell: Cell, line: list[Cell], window: Window) -> list[Cell] | None:
    """Return the cells in a window, and nothing where it counts members and the cell itself has no value."""
    if callable(window):
        mine = start_of(level, cell)
        if mine is None:
            return [cell]
        return [other for other in line if (day := start_of(level, other)) is not None and window(mine, day)]
    line = [other for other in line if (other.members[level] is None) == (cell.members[level] is None)]
    here = _null_last(cell.members[name] for name in path_of(level) if name in cell.members)
    places = [_null_last(other.members[name] for name in path_of(level) if name in other.members) for other in line]
    if window == (None, 0):
        return [other for other, there in zip(line, places, strict=True) if there <= here]
    valued = [there for other, there in zip(line, places, strict=True) if oracle.value(of, other) is not None]
    if here not in valued:
        return None
    first = 0 if window[0] is None else max(0, valued.index(here) + window[0])
    last = len(valued) if window[1] is None else max(0, valued.index(here) + window[1] + 1)
    return [other for other, there in zip(line, places, strict=True) if there in valued[first:last]]


def shift(
    of: str, level: str | None, offset: int = 1, partition: str | None = None, *, strict: bool = False
) -> Measure:
    """Return the value of the previous member; without a level, of the finest one that the cell shows."""

    def compute(oracle: Oracle, cell: Cell) -> Value:
        walk = level or next((name for name in reversed(TIME) if name in cell.members), "")
        if walk not in cell.members:
            return None
        cell = cell.looking(walk, back=offset > 0, ahead=offset < 0)
        walked = [name for name in path_of(walk) if name in cell.members]
        kept = {name: cell.members[name] for name in walked if partition and name in path_of(partition)}
        if strict:
            line = [cell.at(each.members) for each in oracle.cells(Cell(kept, {}), walked)]
        else:
            line = oracle.list_valued(of, cell.without(walked).at(kept), walked)
        members = [{name: other.members[name] for name in walked} for other in line]
        mine = {name: cell.members[name] for name in walked}
        there = members.index(mine) - offset if mine in members else -1
        if not 0 <= there < len(line) or not (oracle.finds(line[there]) or oracle.is_carried(of, line[there])):
            return None
        return oracle.value(of, line[there])

    return Measure(compute, carries=strict, of=of, keeps_counts=True, adds_rows=strict, hierarchy=frozenset(TIME))


def date_shift(of: str, level: str, by: Period) -> Measure:
    """Return the measure in the same period, one period earlier."""
    ahead = by.months < 0 or by.days < 0

    def compute(oracle: Oracle, cell: Cell) -> Value:
        finest = [name for name in TIME if name in {*cell.members, *({"date"} & {*cell.where})}][-1:]
        # A longer cell, one of which only some days are shown, or one that is moved already.
        if finest != [level] or level not in cell.members or cell.moves:
            if all(row["day"] is None for row in oracle.rows):
                return None
            return oracle.read(of, replace(cell, moves=(*cell.moves, oracle.plan_move(by, level))))
        start = start_of(level, cell)
        if start is None:
            return None
        row = {"day": by.before(start)}
        there = cell.looking(level, back=not ahead, ahead=ahead)
        there = there.at({name: TIME[name](row) for name in path_of(level) if name in cell.members})
        return oracle.read(of, there) if oracle.days_of(there) else None

    return Measure(
        compute, carries=True, of=of, keeps_counts=True, adds_rows=True, hierarchy=frozenset(TIME), move=(by, level)
    )


# -- all other measures ----------------------------------------------------------------------------------------------


def aggregation(aggregate: Aggregate, column: str, *, counts: bool = False) -> Measure:
    return Measure(lambda oracle, cell: over(aggregate, [row[column] for row in oracle.rows_of(cell)]), counts, True)


def formula(compute: Callable[..., Value], *uses: str) -> Measure:
    return Measure(lambda oracle, cell: compute(*(oracle.value(name, cell) for name in uses)), combines=uses)


def function(compute: Callable[[Value], Value], of: str) -> Measure:
    return Measure(
        lambda oracle, cell: compute(oracle.value(of, cell)) if oracle.is_carried(of, cell) else None,
        of=of,
        is_around=True,
    )


def filtered(of: str, where: Filters) -> Measure:
    def compute(oracle: Oracle, cell: Cell) -> Value:
        return oracle.value(of, replace(cell, fixed=(*cell.fixed, where)))

    return Measure(compute, combines=(of,), of=of, keeps_counts=True)


def at(of: str, members: Filters, hierarchy: Iterable[str]) -> Measure:
    """Read a measure at one member, whatever member the cell has. A fixed time is not moved."""

    def compute(oracle: Oracle, cell: Cell) -> Value:
        there = replace(cell.without(hierarchy), moves=() if "year" in hierarchy else cell.moves)
        there = replace(there, where=_without(cell.where, members))
        if any(part.hierarchy & {*hierarchy} for part in oracle.list_parts(of)):  # it reads the cell of that member
            is_compared = any(part.hierarchy & {*hierarchy} and not part.keeps_counts for part in oracle.list_parts(of))
            joined = {name: Either(cell.where[name], members[name]) for name in members if name in cell.where}
            there = replace(there, where={**there.where, **(joined if is_compared else {})}).at(members)
            return oracle.value(of, there) if oracle.is_carried(of, there) else None
        return oracle.value(of, replace(there, fixed=(*cell.fixed, members), chosen=(*cell.chosen, members)))

    return Measure(compute, reaches="year" in hierarchy, of=of, keeps_counts=True, fixes=(*members,))


def ancestor(of: str, hierarchy: Sequence[str], *, parent: bool = False, share: bool = False) -> Measure:
    """Roll up a hierarchy, or with `parent` only the finest level that the cell shows."""

    def compute(oracle: Oracle, cell: Cell) -> Value:
        shown = [level for level in hierarchy if level in cell.members]
        above = oracle.value(of, cell.without(shown[-1:] if parent else shown))
        return ratio(oracle.value(of, cell), above) if share else above

    return Measure(compute, of=of, is_around=True, hierarchy=frozenset(hierarchy))


def rank(of: str, hierarchy: Sequence[str]) -> Measure:
    def compute(oracle: Oracle, cell: Cell) -> Value:
        mine = oracle.value(of, cell) if oracle.is_carried(of, cell) else None
        others = [oracle.value(of, other) for other in _siblings(oracle, of, cell, hierarchy)]
        return None if mine is None else 1 + sum(other is not None and other > mine for other in others)

    return Measure(compute, of=of, hierarchy=frozenset(hierarchy))


def siblings(of: str, hierarchy: Sequence[str], aggregate: Aggregate) -> Measure:
    def compute(oracle: Oracle, cell: Cell) -> Value:
        if not oracle.is_carried(of, cell):
            return None
        return over(aggregate, [oracle.value(of, other) for other in _siblings(oracle, of, cell, hierarchy)])

    return Measure(compute, of=of, is_around=True, hierarchy=frozenset(hierarchy))


def _siblings(oracle: Oracle, of: str, cell: Cell, hierarchy: Sequence[str]) -> list[Cell]:
    finest = [level for level in hierarchy if level in cell.members][-1:]
    return oracle.list_rivals(of, cell.without(finest), finest)


def per(of: str, levels: Sequence[str], aggregate: Aggregate) -> Measure:
    """Aggregate a measure over all members with rows in the cell, or where the measure looks along time."""

    def compute(oracle: Oracle, cell: Cell) -> Value:
        more = [level for level in levels if level not in cell.members]
        days = [each.members for each in oracle.cells(cell.of_time(), [name for name in more if name in TIME])]
        others = [each.members for each in oracle.cells(Cell({}, {}), [name for name in more if name not in TIME])]
        finer = [cell.at({**day, **other}) for day, other in product(days, others)]
        known = [
            one for one in finer if oracle.rows_of(one) or oracle.looks_at(of, one) or oracle.finds_fixed(of, one, cell)
        ]
        return over(aggregate, [oracle.value(of, each) for each in known])

    return Measure(compute, of=of)


def extreme_member(of: str, level: str, *, largest: bool) -> Measure:
    """Return the member with the largest or the smallest value; the first one, if several have it."""

    def compute(oracle: Oracle, cell: Cell) -> Value:
        rivals = [each for each in oracle.list_rivals(of, cell, [level]) if oracle.is_carried(of, each)]
        cells = [each for each in rivals if oracle.value(of, each) is not None]
        best = (max if largest else min)(cells, key=lambda each: oracle.value(of, each), default=None)
        return None if best is None else best.members[level]

    return Measure(compute, of=of)
