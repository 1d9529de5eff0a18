"""Refuses sources whose routes would be served without the guards that their author has given them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.routing import BaseRoute, Router

from app_framework.boot.decorators import RouterMarker, marker_of
from app_framework.boot.graph.definition import FactoryKind
from app_framework.boot.graph.import_changes import ImportChange, list_import_changes
from app_framework.boot.graph.scanning import matches_module
from app_framework.web.application.module_objects import ModuleObjects
from app_framework.web.application.parts import list_parts
from app_framework.web.application.sources import list_wrappers, select_served
from app_framework.web.errors import RouteSourcesError

if TYPE_CHECKING:
    from app_framework.boot import ApplicationContext

_KINDS = (Starlette, Router, BaseRoute, Middleware)


def check_declared(context: ApplicationContext) -> None:
    """Make those checks of the start that need no created component.

    Raises:
        RouteSourcesError: if the start would fail.
    """
    sources = context.options.sources
    definitions = [definition for definition in context.definitions.values() if any(map(definition.satisfies, _KINDS))]
    values = [definition.factory() for definition in definitions if definition.kind is FactoryKind.VALUE]
    served = select_served([*values, *list_wrappers(sources)], sources)
    check_served(context, served, {})
    if len(values) == len(definitions):  # else a bean may use what the modules have
        ModuleObjects(context).check_unserved(served)


def list_declared_areas(context: ApplicationContext) -> set[str] | None:
    """Return the first steps of the application's routes, or None if a bean provides routes."""
    from fastapi.routing import iter_route_contexts

    definitions = [definition for definition in context.definitions.values() if any(map(definition.satisfies, _KINDS))]
    if any(definition.kind is not FactoryKind.VALUE for definition in definitions):
        return None
    values = [*(definition.factory() for definition in definitions), *list_wrappers(context.options.sources)]
    routes = [part for part in (*values, *list_parts(values)) if isinstance(part, BaseRoute)]
    return {(route.path or "")[1:].partition("/")[0] for route in iter_route_contexts(routes)}


def check_served(context: ApplicationContext, served: Sequence[object], bean_modules: dict[int, str]) -> None:
    """Refuse routers that are served twice, and changes that only a scan has made.

    Args:
        context: the application.
        served: the routers, applications, routes and middleware that are served by themselves.
        bean_modules: the module of the bean that has returned each of them, by `id`.

    Raises:
        RouteSourcesError: with the routers or the modules.
    """
    _check_included(context, served)
    listed = set(map(id, context.options.sources))
    changes: list[ImportChange] = []
    for target in served:
        if marker_of(target, RouterMarker) is not None and id(target) not in listed:
            continue  # the mark leaves it to the scan, whose modules may share it
        bean_module = bean_modules.get(id(target), "")
        for part in (target, *list_parts([target])):
            # The program imports the module of a bean and the packages around it, with or without a scan.
            changes += [
                change for change in list_import_changes(part) if not matches_module(change.module, bean_module)
            ]
    if any(change.aspect for change in changes):
        raise _explain_changes(changes)
    if changes:
        module = changes[0].module
        raise RouteSourcesError(
            f"A bean serves an application that {changes[0].creator} has created while the scan was importing "
            f"{module}. So the scan cannot tell whether {module} has changed its guards.",
            f"Write `import {changes[0].creator}` in the module of the Application.",
        )


def _check_included(context: ApplicationContext, served: Sequence[object]) -> None:
    parts = {id(target): set(map(id, list_parts([target]))) for target in served}
    included: list[object] = []
    for target in served:
        if isinstance(target, Middleware):
            continue  # it is harmless that requests pass it twice
        own = {id(target)}
        if isinstance(target, Router):
            own.update(map(id, target.routes))  # `FastAPI(routes=router.routes)` has only these
        outside = parts.keys() - parts[id(target)] - own
        if any(not own.isdisjoint(parts[whole]) for whole in outside):
            included.append(target)
    if included:
        objects = ModuleObjects(context)
        description = (
            "These are included in a router or an application that is served. They are also sources themselves, so "
            "they would be served a second time, without the prefix and the guards that they have there:"
        )
        raise RouteSourcesError(
            "\n".join([description, *(f"  {objects.describe(target)}" for target in included)]),
            "Remove them from Application(sources=[…]), write APIRouter(…) without component(…) around it, and return "
            "them from no bean. They are then served only where they are included.",
        )


def _explain_changes(changes: Sequence[ImportChange]) -> RouteSourcesError:
    aspects: dict[str, set[str]] = defaultdict(set)  # by module
    for change in changes:
        if change.aspect:
            aspects[change.module].add(change.aspect)
    modules = sorted(aspects)
    lines = [f"  importing {module} changes its {' and '.join(sorted(aspects[module]))}" for module in modules]
    description = "The scan has changed an application or a router that `sources` lists or a bean provides:"
    return RouteSourcesError(
        "\n".join([description, *lines]),
        "Decide for each module. If it is only for development or tests, as one that switches a login off, leave it "
        f'out: scan_exclude=["{modules[0]}"]. If production needs its changes, as those of one that adds a login, '
        f"write `import {modules[0]}` in the module of the Application.",
    )
