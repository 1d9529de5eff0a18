"""The model of a cube in each version of its data.

The rows of referenced tables decide which levels belong to a calendar. When these rows change, the survey is rerun,
so that a query gets the model that a start on the rows of its version would build.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework.database.errors import NoSuchBranchError, VersionGoneError
from app_framework.database.versions.branches import MASTER
from app_framework.errors import ServiceUnavailableError
from app_framework.olap.model.cube_model import CalculatedMeasure, CubeModel, uses_of
from app_framework.olap.model.nested_filters import has_periods

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.engine.query_pool import PendingResult
    from app_framework.database.versions.history import DataView
    from app_framework.olap.calendars.membership import CalendarRoles
    from app_framework.olap.execution.external_engine import OutsideRows
    from app_framework.olap.query import CubeQuery

STATES_MAX = 256
MODELS_MAX = 8


class ModelVersions:
    """Finds the model of one cube for a branch and a version.

    Args:
        model: the model as it was built.
        database: has the rows.
        rebuild: returns the model with other roles of its levels.
        outside: has the rows instead of the database. The survey of the start has not seen them.
    """

    def __init__(
        self,
        model: CubeModel,
        database: Database,
        rebuild: Callable[[CalendarRoles], CubeModel],
        outside: OutsideRows | None = None,
    ) -> None:
        self._built = model
        self._outside = outside
        self._roles = model.roles  # those that the survey of the start has found
        self._database = database
        self._rebuild = rebuild
        self._tables = self._roles.tables if self._roles else frozenset()
        self._by_state = RecentValues[Hashable, "CalendarRoles"](STATES_MAX)
        self._by_request = RecentValues[tuple[str, int | None], "CalendarRoles"](STATES_MAX)
        self._models = RecentValues["CalendarRoles", CubeModel](MODELS_MAX)
        if self._roles and outside is None and (changed := self._find_last_change()) <= self._roles.version:
            self._by_state.keep(changed, self._roles)

    def affects(self, query: CubeQuery) -> bool:
        """Return whether the result of a query may depend on a survey."""
        if not self._tables:
            return False
        if (
            query.define
            or query.all_members
            or has_periods(query)
            or any(level.measured for level in self._built.levels)
        ):
            return True
        names = [*query.measures, *query.measure_filters]
        for measure in filter(None, map(self._built.measures.get, names)):  # `names` grows during the loop
            if isinstance(measure, CalculatedMeasure):
                return True
            names += [name for name in uses_of(measure) if name not in names]
        return False

    def update(self, branch: str, version: int | None, timeout_s: float | None = None) -> PendingResult[None] | None:
        """Bring the result of `get` up to date. Return the job to wait for, if rows must be read for that."""
        if not self._tables:
            return None
        if roles := self._by_state.get(self._name_state(branch, version or self._find_newest(branch))):
            self._by_request.keep((branch, version), roles)
            return None

        def survey(cursor: Cursor) -> None:
            with suppress(NoSuchBranchError, VersionGoneError):  # the plan of the query explains these
                roles = self._database.read(cursor, partial(self._survey, cursor, branch), version, branch)
                self._by_request.keep((branch, version), roles)

        return self._database.submit_job(survey, timeout_s)

    def get(self, branch: str = MASTER, version: int | None = None) -> CubeModel:
        """Return the model that the last `update` has found."""
        roles = self._tables and (self._by_request.get((branch, version)) or self._by_request.get((MASTER, None)))
        return self.find_model(roles) if roles else self._built

    def find_model(self, roles: CalendarRoles) -> CubeModel:
        """Return the model whose levels have some roles."""
        if roles == self._roles:
            return self._built
        return self._models.get(roles) or self._models.keep(roles, self._rebuild(roles))

    def check(self, cursor: Cursor, view: DataView, branch: str, planned: CalendarRoles) -> None:
        """Refuse a plan if a commit has changed the roles of the levels since it was made."""
        if self._survey(cursor, branch, view) != planned:
            raise ServiceUnavailableError(
                f"The calendar of cube {self._built.name!r} has changed during the query. Send it again."
            )

    def _survey(self, cursor: Cursor, branch: str, view: DataView) -> CalendarRoles:
        assert self._roles is not None
        state = self._name_state(branch, view.version)
        if (roles := self._by_state.get(state)) is not None:
            return roles
        if self._outside is not None:
            return self._by_state.keep(state, self._outside.survey_calendars(cursor, self._built, self._roles))
        roles = self._roles.survey_again(cursor.rows, view.sources)
        # A read of the newest version may run without a transaction, and then sees the commits that come.
        if view.sources or self._find_last_change() <= view.version:
            self._by_state.keep(state, roles)
        return roles

    def _name_state(self, branch: str, version: int) -> Hashable:
        """Return a value that is the same as long as the rows of the surveyed tables are."""
        if self._outside is not None:
            return self._outside.version
        changed = self._find_last_change()
        is_present = branch == MASTER and version >= (changed or self._database.snapshots.opened)
        return changed if is_present else (branch, version)

    def _find_newest(self, branch: str) -> int:
        found = self._database.branches.get(branch)
        return found.version if found else self._database.version

    def _find_last_change(self) -> int:
        return max((self._database.changes(table).last for table in self._tables), default=0)
