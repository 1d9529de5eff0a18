"""Connects distributed cubes to the web server."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports
from app_framework.boot import ApplicationContext, auto_configuration, bean, on_component
from app_framework.distribution.serving.write_guard import TableRoutes
from app_framework.security import AccessRule, DataUse, Role
from app_framework.security.access_rule import READS
from app_framework.security.lineage import DataKind, Lineage
from app_framework.web.app import WebApp
from app_framework.web.route_sets import Routes, import_later

if TYPE_CHECKING:
    from app_framework.distribution import Distribution, QueryCube

lazy_exports(globals(), {"app_framework.distribution": ["Distribution", "QueryCube"]})

ACCESS_RULES = (
    AccessRule("/cubes/*/distribution/**", Role.READER, READS),
    AccessRule("/cubes/*/distribution/**", Role.ADMIN),
)
DATA_USE = {
    DataUse.READS_CUBES: ["GET /cubes/{cube}/distribution"],
    DataUse.CHANGES_TABLE: ["POST /cubes/{cube}/tables/{table}/delete", "POST /cubes/{cube}/tables/{table}/rows"],
    DataUse.CHANGES_EVERYTHING: [
        "POST /cubes/{cube}/distribution/accept",
        "POST /cubes/{cube}/distribution/mask",
        "POST /cubes/{cube}/distribution/roll-over",
        "POST /cubes/{cube}/distribution/start",
        "POST /cubes/{cube}/distribution/stop",
        "POST /cubes/{cube}/distribution/unmask",
    ],
}


@auto_configuration(
    on_component(WebApp), on_component("app_framework.olap:Manager"), after=["distribution", "olap", "web"], order=1
)
class DistributionHttpAutoConfiguration:
    """Serves distributed cubes over HTTP."""

    @bean(order=-2)
    def distribution_routes(self, context: ApplicationContext) -> Routes:
        """Routes of `/cubes/{cube}/distribution`, which return an error for cubes that are not distributed."""
        about = "State of data cubes and query cubes, the members that data cubes answer for, and writes."
        return Routes(
            import_later(
                "app_framework.distribution.http.routes:distribution_router",
                ("/cubes",),
                _make_distribution_finder(context),
            ),
            ("distribution", about),
            access_rules=ACCESS_RULES,
            data_use=DATA_USE,
        )

    @bean
    def forwarded_write_rights(self, context: ApplicationContext) -> TableRoutes:
        """The rights of the routes of tables, which also apply to writes that other nodes forward."""
        return TableRoutes(lambda: context[WebApp].settings.access_rules)

    @bean
    def lookup_table_lineage(self, context: ApplicationContext) -> Lineage:
        """The tables of this node that the own measures of each query cube look up."""
        return _trace_query_cubes(context, "table", lambda cube: cube.looked_up)

    @bean
    def data_cube_lineage(self, context: ApplicationContext) -> Lineage:
        """The data cubes behind each query cube."""
        return _trace_query_cubes(context, "cube", lambda cube: (node.cube for node in cube.nodes))

    @bean
    def distributed_document_lineage(self, context: ApplicationContext) -> Lineage:
        """The document databases behind each query cube, whose data cubes may be on other nodes."""
        return _trace_query_cubes(context, "document database", lambda cube: _list_sources(cube, "databases/"))

    @bean
    def distributed_entry_lineage(self, context: ApplicationContext) -> Lineage:
        """The keyed tables behind each query cube."""
        return _trace_query_cubes(context, "keyed table", lambda cube: _list_sources(cube, "tables/"))


def _make_distribution_finder(context: ApplicationContext) -> Callable[[], Distribution | None]:
    def find() -> Distribution | None:
        from app_framework.distribution import Distribution

        found: list[Distribution] = context.all(Distribution)
        return found[0] if found else None

    return find


def _trace_query_cubes(
    context: ApplicationContext, kind: DataKind, read: Callable[[QueryCube], Iterable[str]]
) -> Lineage:
    cubes = _QueryCubes(context)

    def list_names(cube: str) -> Iterable[str]:
        found = cubes.distribution.query_cubes.get(cube) if cubes.distribution else None
        return read(found) if found else ()

    return Lineage("cube", kind, list_names, cubes)


@dataclass(frozen=True)
class _QueryCubes:
    """Reads the state that the lineage of query cubes depends on. Commits do not change it."""

    context: ApplicationContext

    def __call__(self) -> object:
        cubes = self.distribution.query_cubes.values() if self.distribution else ()
        return [
            (cube, cube.sources, *known.announced, *view.published, *view.required)
            for cube in cubes
            if (known := cube.registry) is not None and (view := known.view.newest) is not None
        ]

    @functools.cached_property
    def distribution(self) -> Distribution | None:
        return _make_distribution_finder(self.context)()


def _list_sources(cube: QueryCube, prefix: str) -> list[str]:
    return [source.removeprefix(prefix) for source in cube.sources if source.startswith(prefix)]
