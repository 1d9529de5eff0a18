"""The data cubes as somebody sees them who may read only a part of a query cube.

The filter of the readable rows is added to every query that is sent to a data cube, so no other row leaves its node.
Hidden names are missing in the model on which queries are planned, and so are those that show the same in a data cube.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import copy
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from app_framework.database.errors import ModelError
from app_framework.distribution.discovery.view import check_discovered
from app_framework.distribution.errors import RulesUnfitError
from app_framework.errors import ServiceUnavailableError
from app_framework.olap.access.restricted_model import readable_model
from app_framework.olap.builder.query_measures import DefinedMeasures
from app_framework.olap.calendars.levels import is_date, is_left_whole
from app_framework.olap.model.dimension import Condition, levels_of, place_of
from app_framework.olap.partial.plan_splitter import restrictions
from app_framework.olap.partial.query import TIME_ZONE
from app_framework.security.cube_rules import ALL_ROWS, ReadablePart

if TYPE_CHECKING:
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.discovery.view import View
    from app_framework.distribution.model.federated_model import FederatedModel
    from app_framework.distribution.protocol.contribution import Contribution
    from app_framework.distribution.protocol.data_cube_client import DataCubeClient
    from app_framework.distribution.serving.row_reading import RowsQuery
    from app_framework.olap.execution.arrow import ArrowRows
    from app_framework.olap.partial import PartialAnswer, PartialQuery
    from app_framework.olap.partial.query import PartialCuboid, Restriction


class ReadableRegistry:
    """A registry whose model and client know only the readable part."""

    is_restricted = True

    def __init__(self, registry: DataCubeRegistry, part: ReadablePart) -> None:
        self._whole = registry
        self._part = part
        self._seen: tuple[View, View] | None = None
        self.hide = tuple(sorted(part.hide))
        """The hidden names."""
        self.rule: Condition | None = None
        """The condition that readable rows pass."""
        self.client = _ReadableClient(registry.client, self)

    def __getattr__(self, name: str) -> Any:
        """Return what the whole registry has."""
        return getattr(self._whole, name)

    @property
    def view(self) -> View:
        """The data cubes as they are now, with the readable part of the model.

        Raises:
            ServiceUnavailableError: the data cubes lack a level by which the rules filter, so nothing can be shown.
        """
        return self._readable(self._whole.view.newest)

    def routed_by(self, where: Sequence[Restriction]) -> Sequence[Restriction]:
        """Return the filter of the readable rows, so that the nodes that respond reveal nothing about other members."""
        return () if self.rule is None else restrictions([self.rule])

    def why_not(self, data_cube: str) -> str:
        """Return why a data cube cannot be queried now, without the text of a refusal, which names members."""
        return self._whole.why_not(data_cube).partition(": ")[0]

    def is_calendar(self, cuboid: PartialCuboid) -> bool:
        """Return whether a request lists only a calendar table. Other members without rows would reveal hidden ones."""
        known = {level.full_name: level for level in self._whole.view.federated.model.levels}
        if not cuboid.levels or not known.keys() >= {*cuboid.levels}:
            return False
        levels = [known[name] for name in cuboid.levels]
        # A filter on another level of the hierarchy joins its table. Paths and alternatives may name any of them.
        filtered = {one.name for one in cuboid.where} - {TIME_ZONE}
        beside = [level for level in known.values() if place_of(level) == place_of(levels[0])]
        levels += [level for level in beside if level.full_name in filtered or filtered - known.keys()]
        # A calendar table that is joined by date also has the date of the facts.
        dates = {level.date for level in levels if level.role == "listed"}
        levels = [level for level in levels if not is_date(level) or level.date not in dates or level.order.key]
        return is_left_whole(levels, self.rule)

    @contextmanager
    def reading(self) -> Iterator[View]:
        """Provide the current view to a query. See `DataCubeRegistry.reading`."""
        with self._whole.reading() as view:
            yield self._readable(view)

    def _readable(self, view: View) -> View:
        if self._seen is None or self._seen[0] is not view:
            try:
                self.rule = readable_model(view.federated.model, ReadablePart(self._part.rows)).joins.rule
            except ModelError as error:
                check_discovered(view.undiscovered)
                raise RulesUnfitError(self._whole.context.name) from error
            federated = copy(view.federated)
            columns = {name: published_model.columns for name, published_model in federated.applications.items()}
            if self._part.hide:
                part = ReadablePart(ALL_ROWS, self._hidden(federated))
                # The reasons why names are unavailable may contain hidden ones.
                federated.model = replace(readable_model(federated.model, part, checks_hidden=False), unavailable={})
                columns = {name: {} for name in columns}  # nothing says which columns only hidden names read
            federated.defined = DefinedMeasures(federated.model, federated.database, columns=columns)
            self._seen = view, replace(view, federated=federated)
        return self._seen[1]

    def _hidden(self, federated: FederatedModel) -> frozenset[str]:
        """Return the hidden names, with the levels and measures that show the same in a data cube."""
        model = federated.model
        hide = self._part.hide
        levels = {level.full_name for name in hide for level in model.find_levels(name)}
        levels |= {
            one.full_name for name in hide for hierarchy in model.find_hierarchies(name) for one in hierarchy.levels
        }
        known = [pair for published_model in federated.applications.values() for pair in published_model.alike.items()]
        return hide | {name for name, others in known if not (hide | levels).isdisjoint(others)}


class _ReadableClient:
    """Adds the filter of the readable rows to each query that is sent to a data cube."""

    def __init__(self, client: DataCubeClient, registry: ReadableRegistry) -> None:
        self._whole = client
        self._registry = registry

    def __getattr__(self, name: str) -> Any:
        """Return what the whole client has."""
        return getattr(self._whole, name)

    async def query(self, contribution: Contribution, query: PartialQuery, deadline_s: float) -> PartialAnswer:
        """Return the partial result of a data cube over the readable rows."""
        rule = self._rule(contribution)
        cuboids = tuple(
            replace(cuboid, where=(*cuboid.where, *rule), members=cuboid.members and self._registry.is_calendar(cuboid))
            for cuboid in query.cuboids
        )
        return await self._whole.query(contribution, replace(query, cuboids=cuboids), deadline_s)

    async def rows(self, contribution: Contribution, query: RowsQuery) -> ArrowRows:
        """Return readable rows of a data cube, without the columns that only hidden names read."""
        where = (*query.where, *self._rule(contribution))
        return await self._whole.rows(contribution, replace(query, where=where, hide=self._registry.hide))

    def _rule(self, contribution: Contribution) -> Any:
        """Return the filter of the readable rows as it is sent.

        Raises:
            ServiceUnavailableError: the data cube lacks a level of the filter, so its readable rows are not known.
        """
        condition = self._registry.rule
        if condition is None:
            return ()
        for level in levels_of(condition):
            if level.full_name not in contribution.published_model.levels:
                raise ServiceUnavailableError(
                    f"The rules of this cube filter by {level.name!r}, which application {contribution.application!r}"
                    " does not have. Your access to its rows therefore cannot be determined."
                )
        return restrictions([condition])
