"""A cell: everything that decides which rows a measure reads."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace

from app_framework.verify.conditions import NaiveCondition, same
from app_framework.verify.naive_model import NaiveLevel


@dataclass(frozen=True, slots=True)
class LevelMember:
    """The member of a level: a value, the result of a step, or a column of the cell around."""

    sql: str
    is_value: bool = True
    is_constant: bool = True  # whether it is the same for the whole statement

    def of(self, column: str) -> str:
        """Return the condition that a column has this member."""
        return same(column, self.sql) if self.is_value else f"{column} IS NOT DISTINCT FROM {self.sql}"


@dataclass(frozen=True, slots=True)
class Days:
    """The days that a measure along time has put in place of the time of a cell."""

    sql: str  # the condition that a row is on one of them
    table: str  # the table with them; "" if each account has its own
    is_constant: bool  # whether they are the same for the whole statement


@dataclass(frozen=True, slots=True)
class Cell:
    """The members that a cell shows, and the conditions that its rows also pass."""

    members: Mapping[NaiveLevel, LevelMember]  # the member of each shown level, in the order of the query
    filters: tuple[NaiveCondition, ...] = ()  # the filters of the query
    fixed: tuple[NaiveCondition, ...] = ()  # the conditions of `filter`, `at` and windows around the measure
    days: Mapping[str, Days] = field(default_factory=dict)  # the days of each date along which it was moved
    is_moved: bool = False  # whether a measure along a calendar reads it, so that it need not have rows

    @property
    def is_constant(self) -> bool:
        """Whether it is one cell, and not each cell of a table."""
        parts: list[LevelMember | Days | NaiveCondition] = [*self.members.values(), *self.days.values(), *self.fixed]
        return all(part.is_constant for part in parts)

    @property
    def levels(self) -> set[NaiveLevel]:
        """The levels that it shows, and those of the query's filters."""
        return {*self.members, *(level for condition in self.filters for level in condition.levels)}

    def without(self, levels: Iterable[NaiveLevel]) -> Cell:
        """Return the cell with some levels rolled up."""
        left = {*levels}
        return replace(self, members={level: member for level, member in self.members.items() if level not in left})

    def at(self, members: Mapping[NaiveLevel, LevelMember]) -> Cell:
        """Return the cell at other members, or with more of them."""
        return replace(self, members={**self.members, **members})

    def fixed_by(self, *conditions: NaiveCondition) -> Cell:
        """Return the cell with more conditions."""
        return replace(self, fixed=(*self.fixed, *conditions))

    def filtered(self, keep: Callable[[NaiveCondition], bool]) -> Cell:
        """Return the cell with only some of the query's filters."""
        return replace(self, filters=tuple(condition for condition in self.filters if keep(condition)))

    def without_default(self, hierarchies: Collection[str]) -> Cell:
        """Return the cell without the default members of some slicing hierarchies."""
        return self.filtered(lambda condition: condition.default_of not in hierarchies)

    def at_one(self, hierarchies: frozenset[str], members: Iterable[NaiveCondition]) -> Cell:
        """Return the cell at one member of some hierarchies, instead of another one that `at` has chosen before."""
        remaining = (condition for condition in self.fixed if not condition.at & hierarchies)
        return replace(self, fixed=(*remaining, *(replace(member, at=hierarchies) for member in members)))
