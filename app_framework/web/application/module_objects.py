"""Names the routers, applications and middleware that scanned and listed modules have, and that nothing serves."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Sequence
from types import ModuleType
from typing import TYPE_CHECKING, Any

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.routing import BaseRoute, Router

from app_framework._internal.attributes import read_variables
from app_framework.boot.config.app_properties import AppProperties
from app_framework.boot.config.errors import is_ignored, offer_to_ignore
from app_framework.boot.decorators import RouterMarker, marker_of
from app_framework.boot.graph.scanning import Scan, import_scanned
from app_framework.boot.inspection.unreached import ROUTER_ADVICE
from app_framework.web.application.parts import find_nested, is_application, is_served, list_parts, list_wrapped
from app_framework.web.errors import RouteSourcesError

if TYPE_CHECKING:
    from app_framework.boot import ApplicationContext

_APPLICATION_ADVICE = (
    "List the application that your server runs in Application(sources=[…]), with all its guards, such as "
    "create_app() or Login(api)"
)


class ModuleObjects:
    """The routers, routes, applications and middleware in the variables of scanned and listed modules.

    Args:
        context: the application.
    """

    def __init__(self, context: ApplicationContext) -> None:
        self._context = context
        sources = context.options.sources
        listed = [source for source in sources if isinstance(source, ModuleType)]
        names = {module.__name__ for module in (*listed, *import_scanned(sources))}
        packages = tuple(f"{module.__name__}." for module in listed)
        scans = [source for source in sources if isinstance(source, Scan)]
        excluded = {name for scan in scans for name in scan.names if scan.excludes(name)}
        self._found: dict[int, Any] = {}
        self._names: dict[int, str] = {}
        # A module ends before those that import it, so the first variable is that of the module that creates an object.
        for name, module in (sys.modules | {module.__name__: module for module in listed}).items():
            is_read = name in names or (name.startswith(packages) and name not in excluded)
            if not is_read and name not in excluded:
                continue
            for variable, value in read_variables(module).items():
                if id(value) not in self._names and _is_of_web(value):
                    self._names[id(value)] = f"{name}.{variable}"
                    if is_read:  # else `scan_exclude` has left it out on purpose
                        self._found[id(value)] = value

    @property
    def has_objects(self) -> bool:
        """Whether the modules have any such object."""
        return bool(self._found)

    def list_applications(self) -> list[Starlette]:
        """Return the applications of FastAPI and Starlette."""
        return [target for target in self._found.values() if isinstance(target, Starlette)]

    def describe(self, target: object) -> str:
        """Return the variable that has an object, or else its type and one of its paths."""
        if id(target) in self._names:
            return self._names[id(target)]
        paths = (getattr(part, "path", "") for part in (target, *list_parts([target])))
        return f"the {type(target).__name__} with {next(filter(None, paths), 'no routes')}"

    def check_unserved(self, served: Sequence[object], others: Iterable[object] = ()) -> dict[str, str]:
        """Return a warning for each object that is not served, by its name.

        Args:
            served: the routers, applications, routes and middleware that are served by themselves.
            others: further objects whose parts are served.

        Raises:
            RouteSourcesError: if it is middleware, which may be a login, or has the guards of a served router, or the
                application has no route at all.
        """
        if not self._found:
            return {}
        roots = [*served, *others]
        reached = {*map(id, roots), *map(id, list_parts(roots))}
        unserved = [target for target in self._found.values() if not _is_used(target, reached)]
        # Only the outermost object has all guards, so no advice may name one of its parts.
        nested = find_nested(unserved)
        unserved = [target for target in unserved if id(target) not in nested]
        if middleware := [target for target in unserved if isinstance(target, Middleware)]:
            raise RouteSourcesError(
                self._list("Nothing uses this middleware, so requests would not pass it:", middleware),
                "List it in Application(sources=[…]), or return it from a @bean. If it is meant only for some routes "
                "or under a condition, create it in the call or in the bean that uses it.",
            )
        ignored = self._context.environment.bind(AppProperties).ignore_warnings
        unserved = [target for target in unserved if not is_ignored(self._warn(target), ignored)]
        self._check_bypassed(served, unserved)
        has_routes = any(map(_has_routes, served)) or any(
            id(target) in reached and _has_routes(target) for target in self._found.values()
        )
        if unserved and not has_routes:
            advice = dict.fromkeys(map(_advise, sorted(unserved, key=is_application, reverse=True)))
            raise RouteSourcesError(
                self._list("The application would have no route, because these are not marked or listed:", unserved),
                f"{'. '.join(advice)}. {offer_to_ignore(self.describe(unserved[0]))}",
            )
        return {self.describe(target): self._warn(target) for target in unserved}

    def _check_bypassed(self, served: Sequence[object], unserved: Sequence[object]) -> None:
        """Refuse a router that is served by itself, while the object that includes it behind guards is not."""
        for whole in unserved:
            parts = [whole, *list_parts([whole])]
            ids = set(map(id, parts))
            routers = [router for router in served if isinstance(router, Router) and _is_included(router, ids)]
            own = {*map(id, routers), *map(id, list_parts(routers))}
            if routers and any(_adds_guards(part) for part in parts if id(part) not in own):
                name = self.describe(whole)
                description = f"{name} is not served, so these routers would lack the guards that it gives them:"
                raise RouteSourcesError(
                    self._list(description, routers),
                    f"List {name} in Application(sources=[…]), and neither mark nor list these routers. Only if they "
                    f'need none of its dependencies and middleware, add "{name}" to app.ignore-warnings.',
                )

    def _list(self, description: str, targets: Iterable[object]) -> str:
        return "\n".join([description, *(f"  {self.describe(target)}" for target in targets)])

    def _warn(self, target: object) -> str:
        name = self.describe(target)
        return (
            f"{name} is not served, because no source of the application reaches it. {_advise(target)}. "
            f"{offer_to_ignore(name)}"
        )


def _is_of_web(value: object) -> bool:
    return issubclass(type(value), Router | BaseRoute | Middleware) or is_application(value)


def _is_used(target: object, reached: set[int]) -> bool:
    if isinstance(target, Router):
        return is_served(target, reached)
    return id(target) in reached


def _is_included(router: Router, parts: set[int]) -> bool:
    return not parts.isdisjoint(map(id, (router, *router.routes)))


def _adds_guards(part: object) -> bool:
    """Return whether a part is middleware, or gives dependencies to the routes inside it."""
    if isinstance(part, Router):
        return bool(getattr(part, "dependencies", ()))
    if isinstance(part, BaseRoute):
        return bool(getattr(getattr(part, "include_context", None), "dependencies", ()))
    return isinstance(part, Middleware) or bool(list_wrapped(part))


def _has_routes(target: object) -> bool:
    if isinstance(target, Router):
        return bool(target.routes or getattr(target, "_low_priority_routes", ()))
    return not isinstance(target, Middleware)


def _advise(target: object) -> str:
    if marker_of(target, RouterMarker) is not None:
        return "Scan the package of the router, or list its module in Application(sources=[…])"
    if isinstance(target, Router):
        return ROUTER_ADVICE
    if isinstance(target, BaseRoute):
        return "Add the route to your application, so that its guards apply, or list it in Application(sources=[…])"
    return _APPLICATION_ADVICE
