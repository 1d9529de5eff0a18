"""Constraints of models beyond keys and references. They are checked when a model is built and for every commit."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ModelConstraint:
    """A condition that the rows of some tables must satisfy."""

    tables: frozenset[str]  # the tables whose changes may violate it
    sql: str  # a query with one text for each violation
    told: str  # a description of a violation, in a sentence

    def sentence(self, breaches: list[str]) -> str:
        """Return the description with a line for each violation."""
        return "\n".join([self.told, *(f"    {breach}" for breach in breaches)])
