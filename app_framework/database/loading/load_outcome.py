"""The results of loading the tables of a model, which all steps of a start add to."""

from __future__ import annotations

from dataclasses import dataclass, field

from app_framework.database.errors import ModelProblem
from app_framework.database.loading.load_stamps import UnreachedSource
from app_framework.database.loading.start_plan import StartPlan
from app_framework.database.loading.widening import Widening


@dataclass(slots=True)
class LoadOutcome:
    """What a start has done to the tables so far. It commits only if there are no problems."""

    problems: list[ModelProblem] = field(default_factory=list)
    plan: StartPlan = field(default_factory=StartPlan)
    reports: list[str] = field(default_factory=list)  # how files were read, and how columns were changed
    widenings: list[Widening] = field(default_factory=list)  # the columns whose values compare differently now
    empty: set[str] = field(default_factory=set)  # the tables that were created without rows
    reloaded: set[str] = field(default_factory=set)  # those that have got the rows of their source
    replaced: set[str] = field(default_factory=set)  # those of them that had other rows before, or none
    converted: set[str] = field(default_factory=set)  # those that keep their rows, but not all values
    loaded_rows: dict[str, int] = field(default_factory=dict)  # by table, in a new database
    unreached: dict[str, UnreachedSource] = field(default_factory=dict)  # by table; these keep their stored rows
    dropped_versions: tuple[int, str] = (0, "")  # the newest version that cannot be retained, and the reason

    @property
    def needs_version(self) -> bool:
        """Whether a table is new, or has other rows or values."""
        return bool(self.empty or self.replaced or self.converted)

    def drop_versions(self, last: int, reason: str) -> None:
        """Give up the versions up to one."""
        self.dropped_versions = max(self.dropped_versions, (last, reason))

    def add_problem(
        self,
        path: tuple[str | int, ...],
        code: str,
        message: str,
        near: tuple[str, ...] = (),
        *,
        of_key: bool = False,
        word: str = "",
    ) -> None:
        """Report a problem. See `ModelProblem`."""
        self.problems.append(ModelProblem(path, code, message, near, of_key, word))
