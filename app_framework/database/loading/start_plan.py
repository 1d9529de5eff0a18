"""The effects of a start on each table. The start records them as it works, and a dry run shows them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Literal

from app_framework.database.errors import ModelError, ModelProblem

Action = Literal["create", "keep", "rename", "convert", "reload", "lose", "refuse"]


@dataclass(frozen=True, slots=True)
class PlanStep:
    """One effect on a table."""

    table: str
    action: Action
    detail: str


@dataclass(slots=True)
class StartPlan:
    """The effects of a start, in their order."""

    steps: list[PlanStep] = field(default_factory=list)
    ended_versions: str = ""  # which older versions end, and why

    def add(self, table: str, action: Action, detail: str) -> None:
        """Record an effect."""
        self.steps.append(PlanStep(table, action, detail))


class RefusedStartError(ModelError):
    """Raised when the stored tables cannot be made to fit the declared ones. Nothing was changed.

    Attributes:
        plan: the effects that the start had found until then.
    """

    def __init__(self, problems: Sequence[ModelProblem], plan: StartPlan) -> None:
        super().__init__(problems)
        self.plan = plan


def format_rows(count: int, adjective: str = "") -> str:
    """Return a number of rows in words.

    >>> format_rows(1, "written"), format_rows(1200)
    ('1 written row', '1,200 rows')
    """
    noun = "row" if count == 1 else "rows"
    return " ".join(filter(None, (f"{count:,}", adjective, noun)))
