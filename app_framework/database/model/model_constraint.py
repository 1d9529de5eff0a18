"""Constraints of models beyond keys and references. They are checked when a model is built and for every commit."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class ModelConstraint:
    """A condition that the rows of some tables must satisfy."""

    tables: frozenset[str]  # the tables whose changes may violate it
    sql: str  # a query with one text for each violation
    description: str  # a description of a violation, in a sentence
    dependency: FunctionalDependency | None = field(default=None, compare=False)  # the same condition, if it is one

    def sentence(self, breaches: list[str]) -> str:
        """Return the description with a line for each violation."""
        return "\n".join([self.description, *(f"    {breach}" for breach in breaches)])


@dataclass(frozen=True, slots=True)
class FunctionalDependency:
    """The condition that rows with the same member `m` have the same value `k`. New rows can be checked alone."""

    table: str
    write_pairs: Callable[[str], str]  # returns the query of the distinct `m` and `k` of some rows of the table
