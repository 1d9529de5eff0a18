"""The reads of a user who is not a viewer, and whose cube rule lists `columns`."""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING, Any, override

from app_framework.olap.access.cube_proxies import BranchGuard, CheckChange
from app_framework.olap.access.reads import READS, find_request
from app_framework.olap.access.viewer_rights import list_reading_columns, refuse
from app_framework.olap.cube import Cube
from app_framework.olap.errors import QueryError, QueryProblem
from app_framework.olap.execution.drillthrough import find_table_columns, name_share
from app_framework.olap.model.aggregation import AGGREGATIONS
from app_framework.olap.model.cube_model import AggregateMeasure

if TYPE_CHECKING:
    from app_framework.olap.execution.drillthrough import Drillthrough
    from app_framework.olap.interfaces import Queryable
    from app_framework.olap.query import CubeQuery
    from app_framework.security.closed_tables import ClosedBranches


class ColumnRights:
    """Refuses the requests to a cube that read a column which the user's rules do not list."""

    def __init__(self, cube: Queryable, columns: tuple[str, ...]) -> None:
        self._cube = cube
        self._columns = columns

    def check_query(self, query: CubeQuery) -> None:
        """Raise a `QueryError` if a definition may read another column. Its maximum would show single values."""
        if not query.define:
            return
        aggregations = getattr(self._cube, "aggregations", None) or AGGREGATIONS  # a cube of user code has none
        for name, body in list_reading_columns(query.definitions, aggregations):
            if len(body) != 1 or next(iter(body.values())) not in self._columns:
                text = "under your cube rule, a definition uses levels and measures, or aggregates one listed column."
                raise refuse(f"define.{name}", f"{text} {self._describe_columns()}")

    def admit_drillthrough(self, drillthrough: Drillthrough) -> Drillthrough:
        """Return a drillthrough with the listed columns as its default, or raise a `QueryError`."""
        if not self._columns:
            raise refuse("columns", f"you cannot list rows. {self._describe_columns()}")
        self.check_query(drillthrough.query)
        named = [(f"columns[{position}]", name) for position, name in enumerate(drillthrough.columns)]
        named += [("order", name) for name in drillthrough.sorted_by]
        problems = [
            QueryProblem("FORBIDDEN", field, f"rows have no column {name!r}. {self._describe_columns()}")
            for field, name in named
            if name not in self._open_names
        ]
        if problems:
            raise QueryError.of(problems)
        return drillthrough.copy_with(columns=drillthrough.columns or self._columns)

    @cached_property
    def _open_names(self) -> set[str]:
        """The listed columns, and the levels and shares that read no other one. SQL clients ask for these."""
        names = set(self._columns)
        if not isinstance(self._cube, Cube):  # only the data cubes of a query cube know the columns of its fields
            return names
        model = self._cube.model
        listed = find_table_columns(model.joins, self._columns)
        for level in model.levels:
            if not level.derived and listed.issuperset(level.expression.names):
                names.add(level.full_name)
        for measure in model.measures.values():
            if isinstance(measure, AggregateMeasure) and listed.issuperset(measure.columns):
                names.add(name_share(measure.name))
        return names

    def _describe_columns(self) -> str:
        return f"Your cube rules list {', '.join(self._columns) or 'no column'}."


class ColumnGuard(BranchGuard):
    """A cube of any kind whose reads have only the listed columns."""

    __slots__ = ("af_rights",)

    def __init__(
        self, cube: Queryable, closed: ClosedBranches, check_change: CheckChange, columns: tuple[str, ...]
    ) -> None:
        super().__init__(cube, closed, check_change)
        self.af_rights = ColumnRights(cube, columns)

    @override
    def _af_read(self, method: str, /, *args: Any, **kwargs: Any) -> Any:
        request = find_request(method, args, kwargs)
        if request is None:
            return super()._af_read(method, *args, **kwargs)
        try:
            if READS[method] == "query":
                self.af_rights.check_query(request)
            else:
                request = self.af_rights.admit_drillthrough(request)
        except QueryError as error:
            if method.startswith("check"):
                return error.problems
            raise
        kwargs.pop(READS[method] or "", None)
        return super()._af_read(method, request, *args[1:], **kwargs)
