"""Routing: which data cubes of an application are queried for which members. All functions are pure.

A filter on a distributing level leaves out the data cubes that hold none of its members. Without a filter, a data cube
that has no rows yet is queried too: it may have stored its first ones since it announced its members. With overlap,
each member is queried on exactly one of the data cubes that hold it: the one with the lowest priority number, then the
one with the fewest running queries. Without priorities, the one with the fewest members comes first. A member is
missing if none of its data cubes can be queried.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from copy import copy
from dataclasses import dataclass, field, replace
from datetime import date
from functools import cached_property
from itertools import product
from typing import Protocol

from app_framework.olap.partial.query import AnyRestriction
from app_framework.olap.query import MEMBERS_MAX, AtPath, Between, Contains, Filter, HasMembers, In, NotIn, StartsWith

Members = frozenset[object]
MembersByLevel = Mapping[str, Members] | None
"""The members of a data cube by level; None if they are not known."""


class NamedFilter(Protocol):
    """A condition by names: a filter on a level, or on a hierarchy if it has paths."""

    @property
    def name(self) -> str:
        """The full name of the level or hierarchy."""

    @property
    def filter(self) -> Filter | AnyRestriction:
        """The filter on its members, or alternatives over several levels."""


@dataclass(frozen=True, slots=True)
class DistributingLevel:
    """A level that divides the rows of an application: each of its members is on one data cube."""

    name: str  # its full name
    hierarchy: str  # the full name of its hierarchy
    ordinal: int  # its position there, 0 for the coarsest level
    label: str  # the name under which missing members are listed


@dataclass(frozen=True, slots=True)
class Holder:
    """A data cube with the members that it holds."""

    id: str  # the id of the data cube
    node: str  # the node of the data cube
    # Its members of each distributing level, by full name; None if they are not known.
    members: Mapping[str, Members] | None
    masked: Mapping[str, Members] = field(default_factory=dict)  # the members that must not be queried here
    priority: int | None = None  # the lowest number is queried first


@dataclass(frozen=True, slots=True)
class RoutedDataCube:
    """A data cube that is queried."""

    id: str
    # The members that it serves, by level; empty if the application has no distributing level.
    members: Mapping[str, Members] = field(default_factory=dict)
    # Names of levels with filters that keep it from serving other members.
    conditions: tuple[tuple[str, Filter], ...] = ()


@dataclass(frozen=True, slots=True)
class MissingDataCube:
    """A data cube that is needed and cannot be queried, with the members that no other one serves."""

    id: str
    node: str
    members: Mapping[str, Members] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Routing:
    """The data cubes that are queried, and those that are missing."""

    queried: tuple[RoutedDataCube, ...] = ()
    missing: tuple[MissingDataCube, ...] = ()


class RoutingTable:
    """The data cubes of one application, as they are known at one moment.

    Args:
        levels: the distributing levels; with overlap exactly one.
        holders: the data cubes.
        overlap: whether several may hold the same member.
        refused: the data cubes whose newest contribution was refused, with its members.
    """

    def __init__(
        self,
        levels: Sequence[DistributingLevel],
        holders: Iterable[Holder],
        *,
        overlap: bool,
        refused: Iterable[Holder] = (),
    ) -> None:
        self.levels = tuple(levels)
        self.holders = {holder.id: holder for holder in sorted(holders, key=lambda holder: holder.id)}
        self.overlap = overlap
        self._refused = tuple(refused)
        self._shares = _group_members(self.levels[0].name, self.holders.values()) if overlap and self.levels else {}

    def route(
        self, where: Sequence[NamedFilter], usable: Set[str], loads: Mapping[str, int] | None = None, turn: int = 0
    ) -> Routing:
        """Return the data cubes to query for the rows that match some conditions.

        Args:
            where: the conditions, including those on other levels.
            usable: the data cubes that can be queried now.
            loads: the number of queries that each data cube is answering.
            turn: a number that grows with every query, so that equal data cubes take turns.
        """
        filters = {level.name: _find_filters(level, where) for level in self.levels}
        if self.overlap and self.levels:
            return self._each_once(self.levels[0], filters[self.levels[0].name], usable, loads or {}, turn)
        queried = []
        missing = []
        for holder in self.holders.values():
            members = self._held(holder, filters)
            if members is None:
                continue
            if holder.id in usable and holder.members is not None:
                queried.append(RoutedDataCube(holder.id, members, tuple(self._without_masked(holder))))
            else:
                missing.append(MissingDataCube(holder.id, holder.node, members))
        return Routing(tuple(queried), tuple(missing))

    def reroute(
        self, failed: RoutedDataCube, usable: Set[str], loads: Mapping[str, int] | None = None, turn: int = 0
    ) -> Routing:
        """Return the data cubes to query instead of a failed one. Without overlap, its members are missing."""
        holder = self.holders[failed.id]
        if not self.overlap or not self.levels:
            return Routing(missing=(MissingDataCube(holder.id, holder.node, failed.members),))
        level = self.levels[0]
        wanted = failed.members[level.name]
        shares = {ids: remaining for ids, share in self._shares.items() if (remaining := share & wanted)}
        return self._assigned(level, shares, usable - {failed.id}, loads or {}, turn)

    def prefer(self, groups: Iterable[Set[str]], now: RoutingTable) -> RoutingTable:
        """Return the table in which only the replicas of a group serve their members. The first group wins.

        They also decide on the members that they hold `now`, but not in the branch or version of this table.
        """
        level = self.levels[0].name
        holders = dict(self.holders)
        decided: Members = frozenset()
        for group in groups:
            claimed = frozenset[object]().union(*(_list_served_members(holders[id_], level) for id_ in group))
            claimed = claimed.union(*(_list_served_members(now.holders[id_], level) - decided for id_ in group))
            decided |= claimed
            for id_ in holders.keys() - group:
                holders[id_] = replace(holders[id_], masked={level: claimed.union(holders[id_].masked.get(level, ()))})
        table = copy(self)
        table._shares = _group_members(level, holders.values())  # noqa: SLF001
        return table

    def avoid(self, incomplete: Mapping[str, Set[object]]) -> RoutingTable:
        """Return the table in which replicas do not serve some members, unless no other one holds them."""
        if not incomplete:
            return self
        shares: dict[tuple[str, ...], set[object]] = {}
        for ids, members in self._shares.items():
            for member in members:
                complete = tuple(id_ for id_ in ids if member not in incomplete.get(id_, ()))
                shares.setdefault(complete or ids, set()).add(member)
        table = copy(self)
        table._shares = {ids: frozenset(members) for ids, members in sorted(shares.items())}  # noqa: SLF001
        return table

    def list_held(self, id_: str, level: str) -> Members:
        """Return the members of which a data cube has rows, including the masked ones."""
        return (self.holders[id_].members or {}).get(level, frozenset())

    def list_served_members(self, id_: str, level: str) -> Members:
        """Return the members that a data cube serves."""
        return _list_served_members(self.holders[id_], level)

    def owns_all(self, where: Sequence[NamedFilter], without: str) -> bool:
        """Return whether other data cubes serve all members of a distributing level that can pass some conditions."""
        others = [holder for holder in self.holders.values() if holder.id != without]
        return any(
            _passes_only(frozenset[object]().union(*(_list_served_members(one, level.name) for one in others)), tests)
            for level in self.levels
            if (tests := _find_filters(level, where))
        )

    @cached_property
    def doubly_held(self) -> tuple[DistributingLevel, object, tuple[Holder, Holder]] | None:
        """A member that two data cubes would serve although overlap is not allowed; None if there is none."""
        if not self.overlap:
            for level in self.levels:
                first: dict[object, Holder] = {}
                for holder in self.holders.values():
                    for member in _list_served_members(holder, level.name):
                        if first.setdefault(member, holder) is not holder:
                            return level, member, (first[member], holder)
        return None

    def left_out(self, now: RoutingTable) -> tuple[DistributingLevel, object, Holder] | None:
        """Return a masked member that a data cube serves now, and none in this table; None if there is none."""
        for level, holder in product(self.levels, self.holders.values()):
            hidden = holder.masked.get(level.name, frozenset()) & (holder.members or {}).get(level.name, frozenset())
            for member in hidden.difference(
                *(_list_served_members(other, level.name) for other in self.holders.values())
            ):
                if any(member in _list_served_members(other, level.name) for other in now.holders.values()):
                    return level, member, holder
        return None

    def moved(self, where: Sequence[NamedFilter], usable: Set[str]) -> Iterator[MissingDataCube]:
        """Yield the data cubes to which the rows of masked members have moved, or may have, and that do not respond.

        A refused data cube has some of these members. One that cannot be queried may have received all of them since it
        sent its own. `route` describes the parameters.
        """
        if not any(self._hidden.values()):
            return
        filters = {level.name: _find_filters(level, where) for level in self.levels}
        found = [
            (holder, self._hidden) for holder in self.holders.values() if holder.members and holder.id not in usable
        ]
        found += [
            (holder, {name: self._hidden[name] & held for name, held in _known(holder).items()})
            for holder in self._refused
        ]
        for holder, hidden in found:
            members = {name: hidden[name] or held for name, held in _known(holder).items()}
            if any(hidden.values()) and (moved := self._held(replace(holder, members=members), filters)):
                yield MissingDataCube(holder.id, holder.node, moved)

    def list_possible_owners(self, where: Sequence[NamedFilter], usable: Set[str]) -> list[MissingDataCube]:
        """Return the data cubes that cannot be queried, unless conditions let only the members of others pass.

        Any of them may have got a further member since it sent its own. Replicas stand in for each other instead.
        """
        silent = [holder for holder in self.holders.values() if holder.id not in usable]
        if self.overlap or not silent:
            return []
        filters = {level.name: _find_filters(level, where) for level in self.levels}
        unneeded = (holder for holder in silent if self._held(holder, filters) is None)
        return [MissingDataCube(holder.id, holder.node) for holder in unneeded if not self.owns_all(where, holder.id)]

    @cached_property
    def _hidden(self) -> Mapping[str, Members]:
        """The masked members that no data cube serves, by level."""
        found = {}
        for level in self.levels:
            masked = [holder.masked.get(level.name, frozenset()) for holder in self.holders.values()]
            answered = (
                (_list_served_members(holder, level.name) for holder in self.holders.values()) if any(masked) else ()
            )
            found[level.name] = frozenset[object]().union(*masked).difference(*answered)
        return found

    def _held(self, holder: Holder, filters: Mapping[str, Sequence[_Test]]) -> dict[str, Members] | None:
        """Return the matching members of a data cube; None if it has no matching row."""
        if holder.members is None:
            return {}
        held = {}
        for level in self.levels:
            known = holder.members[level.name]
            tests = filters[level.name]
            passing = _passing(known, tests)
            masked = holder.masked.get(level.name)
            held[level.name] = passing - masked if masked else passing
            if not held[level.name] and (known or tests):
                return None
        return held

    def _without_masked(self, holder: Holder) -> Iterator[tuple[str, Filter]]:
        for level in self.levels:
            masked = holder.masked.get(level.name)
            if masked:
                yield from _exclude_members(level.name, _known(holder)[level.name] & masked)

    def _each_once(
        self,
        level: DistributingLevel,
        tests: Sequence[_Test],
        usable: Set[str],
        loads: Mapping[str, int],
        turn: int,
    ) -> Routing:
        passing = {ids: remaining for ids, share in self._shares.items() if (remaining := _passing(share, tests))}
        routes = self._assigned(level, passing, usable, loads, turn)
        # A data cube with unknown members may hold any member, so it is always needed.
        unknown = [MissingDataCube(h.id, h.node) for h in self.holders.values() if h.members is None]
        return Routing(routes.queried, (*routes.missing, *unknown))

    def _assigned(
        self,
        level: DistributingLevel,
        shares: Mapping[tuple[str, ...], Members],
        usable: Set[str],
        loads: Mapping[str, int],
        turn: int,
    ) -> Routing:
        """Assign the members that several data cubes share to one of them each."""
        assigned: dict[str, Members] = {}
        unassigned: dict[str, Members] = {}
        for ids, members in shares.items():
            able = [id_ for id_ in ids if id_ in usable]
            chosen = assigned if able else unassigned
            best = self._best(level, able, loads, turn) if able else ids[0]
            chosen[best] = chosen.get(best, frozenset()) | members
        queried = [
            RoutedDataCube(id_, {level.name: members}, self._only(level, self.holders[id_], members))
            for id_, members in sorted(assigned.items())
        ]
        missing = [
            MissingDataCube(id_, self.holders[id_].node, {level.name: members})
            for id_, members in sorted(unassigned.items())
        ]
        return Routing(tuple(queried), tuple(missing))

    def _best(self, level: DistributingLevel, able: Sequence[str], loads: Mapping[str, int], turn: int) -> str:
        def rank(place: int) -> tuple[int, int, int, int]:
            holder = self.holders[able[place]]
            first = len(_known(holder)[level.name]) if holder.priority is None else holder.priority
            return holder.priority is None, first, loads.get(holder.id, 0), (place + turn) % len(able)

        return able[min(range(len(able)), key=rank)]

    def _only(self, level: DistributingLevel, holder: Holder, members: Members) -> tuple[tuple[str, Filter], ...]:
        """Return the shortest filters that restrict a data cube to some of its members."""
        others = _known(holder)[level.name] - members
        if len(members) <= min(len(others), MEMBERS_MAX):
            return ((level.name, In(sort_members(members))),)
        return tuple(_exclude_members(level.name, others))


def select_members(level: DistributingLevel, members: Members, where: Sequence[NamedFilter]) -> Members:
    """Return the members of a distributing level that may pass some conditions."""
    return _passing(members, _find_filters(level, where))


def _known(holder: Holder) -> Mapping[str, Members]:
    assert holder.members is not None, "only data cubes with known members are queried"
    return holder.members


def _list_served_members(holder: Holder, level: str) -> Members:
    """Return the members of a level that a data cube serves."""
    held = (holder.members or {}).get(level, frozenset())
    masked = holder.masked.get(level)
    return held - masked if masked else held


def _group_members(level: str, holders: Iterable[Holder]) -> dict[tuple[str, ...], Members]:
    """Return the members grouped by the data cubes that hold them. There are few groups, even with many members."""
    by_member: dict[object, tuple[str, ...]] = {}
    for holder in holders:
        for member in _list_served_members(holder, level):
            by_member[member] = (*by_member.get(member, ()), holder.id)
    shares: dict[tuple[str, ...], set[object]] = {}
    for member, ids in by_member.items():
        shares.setdefault(ids, set()).add(member)
    return {ids: frozenset(members) for ids, members in sorted(shares.items())}


@dataclass(frozen=True, slots=True)
class _Paths:
    """The members of one level that occur in the paths of a condition on its hierarchy."""

    members: Members


@dataclass(frozen=True, slots=True)
class _Either:
    """Alternatives, each with the conditions that restrict one level."""

    alternatives: tuple[Sequence[_Test], ...]


_Test = In | NotIn | Between | StartsWith | _Paths | _Either


def _find_filters(level: DistributingLevel, where: Sequence[NamedFilter]) -> list[_Test]:
    """Return the conditions that restrict a level."""
    found: list[_Test] = []
    for condition in where:
        filter_ = condition.filter
        if isinstance(filter_, AnyRestriction):
            alternatives = tuple(_find_filters(level, alternative) for alternative in filter_.alternatives)
            # An alternative without a condition on this level does not restrict it.
            found += [_Either(alternatives)] if all(alternatives) else []
            continue
        if isinstance(filter_, AtPath):
            # A path that ends above this level does not restrict it.
            if condition.name == level.hierarchy and all(len(path) > level.ordinal for path in filter_.paths):
                found.append(_Paths(frozenset(path[level.ordinal] for path in filter_.paths)))
        elif condition.name == level.name and not isinstance(filter_, HasMembers | Contains):
            # Python and an engine may know the case of different letters, so `contains` leaves no data cube out.
            found.append(filter_)
    return found


def _passing(members: Members, tests: Sequence[_Test]) -> Members:
    for test in tests:
        members = _filter_members(members, test)
    return members


def _passes_only(members: Members, tests: Sequence[_Test]) -> bool:
    """Return whether no value other than some members can pass some conditions."""
    for test in tests:
        if isinstance(test, _Either) and all(_passes_only(members, one) for one in test.alternatives):
            return True
        listed = _list_passing(test, len(members))
        if listed is not None and _passing(listed, tests) <= members:
            return True
    return False


def _list_passing(test: _Test, most: int) -> Members | None:
    """Return all values that can pass a condition, None if they are endless. A range may have `most` and its bounds."""
    if isinstance(test, In | _Paths):
        return frozenset(test.members)
    low, high = (test.low, test.high) if isinstance(test, Between) else (None, None)
    if type(low) is type(high) is date and (high - low).days <= most + 1:
        return frozenset(map(date.fromordinal, range(low.toordinal(), high.toordinal() + 1)))
    if type(low) is type(high) is int and high - low <= most + 1:
        return frozenset(range(low, high + 1))
    return None


def _filter_members(members: Members, test: _Test) -> Members:
    if isinstance(test, In | _Paths):
        return members.intersection(test.members)
    if isinstance(test, NotIn):
        return members.difference(test.members)
    if isinstance(test, StartsWith):
        return frozenset(filter(test.matches, members))
    if isinstance(test, _Either):
        return frozenset().union(*(_passing(members, tests) for tests in test.alternatives))
    return frozenset(member for member in members if _is_within(member, test))


def _is_within(member: object, bounds: Between) -> bool:
    """Return whether a member is within bounds.

    DuckDB and Python compare alike. A member that Python cannot compare is kept, and the data cube decides.
    """
    try:
        return bounds.contains(member)
    except TypeError:
        return True


def _exclude_members(level: str, members: Members) -> Iterator[tuple[str, Filter]]:
    """Yield the filters that exclude some members. Each is at most as long as a filter may be."""
    listed = sort_members(members)
    for start in range(0, len(listed), MEMBERS_MAX):
        yield level, NotIn(listed[start : start + MEMBERS_MAX])


def sort_members(members: Members) -> tuple[object, ...]:
    """Return members in a reproducible order, null last."""
    try:
        return tuple(sorted(members, key=lambda member: (member is None, member if member is not None else 0)))
    except TypeError:
        return tuple(sorted(members, key=repr))
