"""The data cubes as a user sees them who may read only those columns of some tables that the model uses."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from copy import copy
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from app_framework.olap.access.restricted_model import ReadableRows
from app_framework.olap.builder.query_measures import DefinedMeasures

if TYPE_CHECKING:
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.discovery.view import View
    from app_framework.distribution.protocol.contribution import Contribution
    from app_framework.distribution.protocol.data_cube_client import DataCubeClient
    from app_framework.distribution.serving.row_reading import RowsQuery
    from app_framework.olap.execution.arrow import ArrowRows
    from app_framework.security.closed_tables import ClosedTables


class ClosedColumnsRegistry:
    """A registry in which neither definitions nor drillthroughs reach the unused columns of closed tables."""

    def __init__(self, registry: DataCubeRegistry, closed: ClosedTables) -> None:
        self._registry = registry
        self._closed = closed
        self._seen: tuple[View, View] | None = None
        self.client = _Client(registry.client, closed)

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            return getattr(self._registry, name)

    @property
    def view(self) -> View:
        """The data cubes as they are now."""
        return self._close_columns(self._registry.view.newest)

    @contextmanager
    def reading(self) -> Iterator[View]:
        """Provide the current view to a query. See `DataCubeRegistry.reading`."""
        with self._registry.reading() as view:
            yield self._close_columns(view)

    def _close_columns(self, view: View) -> View:
        if self._seen is None or self._seen[0] is not view:
            # A column is closed for all applications, or a measure would silently leave one of them out.
            closed = {name for entry in view.published.values() for name in self._list_closed(entry.contribution)}
            federated = copy(view.federated)
            model = federated.model
            offered = federated.defined.columns or {}
            joins = ReadableRows(model.joins, None, model.joins, {((), name) for name in closed})
            columns = {application: {*(names or ())} - closed for application, names in offered.items()}
            federated.defined = DefinedMeasures(replace(model, joins=joins), federated.database, columns=columns)
            self._seen = view, replace(view, federated=federated)
        return self._seen[1]

    def _list_closed(self, cube: Contribution) -> Collection[str]:
        """Return the closed columns of a base table."""
        if any(role == "facts" and table not in self._closed for table, role in cube.tables.items()):
            return ()
        return cube.unused_columns


@dataclass(frozen=True, slots=True)
class _Client:
    """Adds the closed tables to each drillthrough."""

    _client: DataCubeClient
    _closed: ClosedTables

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            return getattr(self._client, name)

    async def rows(self, contribution: Contribution, query: RowsQuery) -> ArrowRows:
        """Return rows of a data cube without the closed columns."""
        return await self._client.rows(contribution, replace(query, closed=self._closed))
