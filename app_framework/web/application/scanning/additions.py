"""Finds what a scan serves beyond the author's own application, and refuses what may bypass a guard or a switch."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.middleware.cors import CORSMiddleware
from starlette.middleware.gzip import GZipMiddleware
from starlette.routing import BaseRoute, Host, Mount

from app_framework._internal.attributes import read_variables
from app_framework.boot.config.errors import offer_to_ignore
from app_framework.boot.graph.import_records import ImportRecord, WebChange, list_records, list_unobserved
from app_framework.boot.inspection.source_text import SourceText
from app_framework.boot.origin import locate_line
from app_framework.web.application.parts import is_application, list_parts, list_wrapped
from app_framework.web.application.scanning.project_code import ProjectCode
from app_framework.web.errors import UndecidedRoutesError

_NOT_GUARDS = (CORSMiddleware, GZipMiddleware)
_ROUTES_NAMED_MAX = 10


def check_additions(roots: Sequence[object], chosen: Sequence[object], code: ProjectCode) -> list[str]:
    """Return the warnings about what a scan adds to a project that has an application of FastAPI or Starlette.

    Args:
        roots: the objects that were only found in modules, and are served by themselves.
        chosen: the objects that `sources` lists directly, or that beans provide.
        code: the source code.

    Raises:
        UndecidedRoutesError: if an addition may bypass a guard or a switch.
    """
    served = [*chosen, *roots]
    parts = [*served, *list_parts(served)]
    if not any(isinstance(part, Starlette) for part in parts):
        return []
    applications = [target for target in served if _list_layers(target)]
    routers = [target for target in roots if target not in applications and _is_unlisted_router(target, code)]
    warnings = [_advise_sources(target, code) for target in roots if _is_unlisted_application(target, code)]
    if applications and routers:
        warnings += _check_routers(routers, applications, code)
    return [*warnings, *_ImportedChanges(parts, chosen, code).check()]


def _write_sources(target: object, code: ProjectCode) -> str:
    """Return the code that lists a router or an application beside the scan."""
    module, _, variable = code.name(target).rpartition(".")
    packages = [scan.package for scan in code.scans]
    scan = f", scan={packages[0] if len(packages) == 1 else packages!r}".replace("'", '"') if packages else ""
    if not module:
        return f"`Application(sources=[…]{scan})`"
    if variable == "app":  # the usual name of the `Application`
        return f"`from {module} import app as api` and `Application(sources=[api]{scan})`"
    return f"`from {module} import {variable}` and `Application(sources=[{variable}]{scan})`"


def write_exclusions(modules: Iterable[str]) -> str:
    """Return the argument that leaves out some modules."""
    names = ", ".join(f'"{module}"' for module in dict.fromkeys(modules) if module)
    return f"scan_exclude=[{names or '…'}]"


def _is_unlisted_application(target: object, code: ProjectCode) -> bool:
    return bool(code.scans) and is_application(target) and not code.list_listed_modules(target)


def _advise_sources(application: object, code: ProjectCode) -> str:
    name = code.name(application)
    overridden = [key for layer in _list_layers(application) for key in getattr(layer, "dependency_overrides", ())]
    advice = f"Write {_write_sources(application, code)}."
    if overridden:
        advice = (
            f"It overrides the dependencies {', '.join(map(_name_callable, overridden))}. If that is only for "
            "development or tests, list the application that your server runs in `sources`, such as create_app(). "
            f"To serve this one with its overrides, write {_write_sources(application, code)}."
        )
    return (
        f"only the scan has found the application {name}, and a scan cannot prove that it has all its guards. "
        f"{advice} {offer_to_ignore(name)}"
    )


def _is_unlisted_router(target: object, code: ProjectCode) -> bool:
    """Return whether something has routes, and the author has not asked for them by listing their module."""
    if isinstance(target, Middleware) or not _list_routes([target]):
        return False
    for module in code.list_listed_modules(target):
        # The module of an application may still import a router that it no longer includes.
        if module.__name__ == code.name_module(target) or not any(map(is_application, read_variables(module).values())):
            return False
    return True


def _check_routers(routers: Sequence[object], applications: Sequence[object], code: ProjectCode) -> Iterator[str]:
    """Yield a warning for each router beside applications without guards, and refuse those beside others."""
    for application in applications:
        if guard := _find_guard(application):
            lines = [f"  {code.name(router)}: {_describe_routes([router])}" for router in routers]
            # The result of a factory has no variable.
            name = code.name(application) if code.name_module(application) else "the application of `sources` or a bean"
            description = f"Nothing includes these routers, so they would be served beside {name}, without its {guard}:"
            raise UndecidedRoutesError(
                "\n".join([description, *lines]),
                "Include them in the application with include_router(…), so that its guards apply, and with the "
                "dependencies that its other routers have. To serve them without its guards, list them in "
                "Application(sources=[…]). If they are not meant to be served, leave out their modules with "
                f"{write_exclusions(map(code.name_module, routers))}.",
            )
    for router in routers:
        name = code.name(router)
        yield (
            f"nothing includes {name}, so the scan serves it beside the application: {_describe_routes([router])}. "
            "It has none of the guards that include_router(…) gives other routers. Include it like them, list it in "
            f"`sources` to serve it as it is, or leave it out with {write_exclusions([code.name_module(router)])}. "
            f"{offer_to_ignore(name)}"
        )


def _list_layers(target: object) -> list[Any]:
    """Return an application with the middleware around it; nothing for a router, or for a library's mounted pages."""
    if not isinstance(target, Mount | Host):
        return [target, *list_wrapped(target)] if is_application(target) else []
    layers = _list_layers(target.app)
    is_at_root = not getattr(target, "path", "")
    return layers if is_at_root or any(hasattr(layer, "dependency_overrides") for layer in layers) else []


def _find_guard(application: object) -> str:
    """Return something of an application that may refuse requests; empty if it has nothing of that kind."""
    for layer in _list_layers(application):
        if not isinstance(layer, Starlette):
            classes = [layer if hasattr(layer, "__name__") else type(layer)]
        elif getattr(layer.router, "dependencies", None):
            return "dependencies"
        else:
            classes = [middleware.cls for middleware in layer.user_middleware]
            if not type(layer).__call__.__module__.startswith(("fastapi.", "starlette.")):
                classes.append(type(layer))
        for cls in classes:
            if cls not in _NOT_GUARDS:
                return f"middleware {_name_callable(cls)}"
    return ""


class _ImportedChanges:
    """The changes that the imports of a scan have made to what is served.

    Args:
        parts: all that is served, at any depth.
        chosen: the objects that `sources` lists directly, or that beans provide.
        code: the source code.
    """

    def __init__(self, parts: Sequence[object], chosen: Sequence[object], code: ProjectCode) -> None:
        self._code = code
        self._parts = set(map(id, parts))
        self._chosen = set(map(id, chosen))
        self._records = list_records(module.__name__ for module in code.modules)
        self._creators = {id(target): record.module for record in self._records for target in record.created}
        self._imported_by: dict[str, set[str]] = {}
        self._of_listed = {name for module in code.listed for name in self._list_imported(module.__name__)}
        applications = (part for part in parts if isinstance(part, Starlette))
        self._of_applications = {name for part in applications for name in self._list_authors(part)}

    def check(self) -> list[str]:
        """Return a warning for each addition, and refuse the changes that may bypass a guard or a switch."""
        warnings: list[str] = []
        bypasses: dict[str, str] = {}  # by module
        for record in self._records:
            for change in self._list_foreign_changes(record):
                added = self._list_added_routes(record, change)
                if bypass := self._find_bypass(record, change, added):
                    bypasses.setdefault(record.module, bypass)
                elif addition := self._describe_addition(record, change, added):
                    warnings.append(addition)
        if bypasses:
            lines = [f"  {module} {bypass}" for module, bypass in bypasses.items()]
            raise UndecidedRoutesError(
                "\n".join(["The scan has imported modules that may bypass a guard or a switch:", *lines]),
                "Remove these changes, which keeps the other routes of the modules. To run with the changes, which "
                "can switch a login off, import the modules and list them in Application(sources=[…]). If they are "
                f"only for development or tests, leave them out with {write_exclusions(bypasses)}.",
            )
        return [*warnings, *self._describe_unobserved()]

    def _describe_unobserved(self) -> Iterator[str]:
        """Yield a warning for each scanned module whose changes are unknown."""
        listed = {id(module) for module in self._code.listed}
        scanned = (name for scan in self._code.scans for name in (scan.package, *scan.names) if not scan.excludes(name))
        for name in list_unobserved(dict.fromkeys(scanned)):
            if id(sys.modules[name]) not in listed:
                yield (
                    f"the scan could not observe the import of {name}, so it cannot tell whether this module bypasses "
                    "a guard. If the application needs it, import it before the scan. Otherwise, leave it out with "
                    f"{write_exclusions([name])}. {offer_to_ignore(name)}"
                )

    def _list_foreign_changes(self, record: ImportRecord) -> Iterator[WebChange]:
        if record.module in self._of_listed:
            return
        for change in record.changes:
            if id(change.target) in self._parts and record.module not in self._list_authors(change.target):
                yield change

    def _list_authors(self, target: object) -> set[str]:
        """Return the module that has created an object during the scan, with all that it has imported."""
        return self._list_imported(self._creators.get(id(target), ""))

    def _list_imported(self, module: str) -> set[str]:
        if module not in self._imported_by:
            self._imported_by[module] = {record.module for record in list_records([module])}
        return self._imported_by[module]

    def _list_added_routes(self, record: ImportRecord, change: WebChange) -> list[BaseRoute]:
        """Return the routes that the author's application would not have."""
        if record.module in self._of_applications:
            return []
        known = set(map(id, change.before.routes))
        return [route for route in change.after.routes if id(route) not in known]

    def _find_bypass(self, record: ImportRecord, change: WebChange, added: Sequence[BaseRoute]) -> str:
        before = change.before
        after = change.after
        if after.overrides != before.overrides:
            return f"changes the dependency_overrides of {self._code.name(change.target)}"
        if after.startup != before.startup and self._mentions_overrides(record.module):
            return f"adds startup code to {self._code.name(change.target)}, which may change its dependency_overrides"
        retained = set(map(id, (*after.middleware, *after.dependencies)))
        if not retained.issuperset(map(id, (*before.middleware, *before.dependencies))):
            return f"removes middleware or dependencies from {self._code.name(change.target)}"
        if added and (switch := self._find_switch(record.module)):
            return (
                f"adds {_describe_routes(added)} to {self._code.name(change.target)}, although the import in {switch} "
                "has not run"
            )
        return ""

    def _mentions_overrides(self, module: str) -> bool:
        return any(file.name == module and "dependency_overrides" in file.words for file in self._code.files)

    def _find_switch(self, module: str) -> str:
        """Return the place of a conditional import that would have imported a module, and has not run."""
        importers = {record.module for record in self._records if module in self._list_imported(record.module)}
        words = {name.rpartition(".")[2] for name in importers}
        for file in self._code.files:
            if words.isdisjoint(file.words) or self._code.excludes(file) or module in self._list_imported(file.name):
                continue
            for name, line in SourceText(file).list_conditional_imports():
                if name in importers and not f"{file.name}.".startswith(f"{name}."):
                    return str(locate_line(str(file.path), line))
        return ""

    def _describe_addition(self, record: ImportRecord, change: WebChange, added: Sequence[BaseRoute]) -> str:
        unlisted = [route for route in added if id(getattr(route, "original_router", route)) not in self._chosen]
        additions = [_describe_routes(unlisted)] if _list_routes(unlisted) else []
        if record.module not in self._of_applications:
            known = set(map(id, change.before.middleware))
            new = (middleware for middleware in change.after.middleware if id(middleware) not in known)
            additions += [f"the middleware {_name_callable(middleware.cls)}" for middleware in new]
        if not additions:
            return ""
        return (
            f"only the scan imports {record.module}, which adds {' and '.join(additions)} to "
            f"{self._code.name(change.target)}. List the module in `sources`, or leave it out with "
            f"{write_exclusions([record.module])}. {offer_to_ignore(record.module)}"
        )


def _list_routes(targets: Iterable[Any]) -> list[Any]:
    """Return some routes, and those of some routers, each with its whole path."""
    routes = [route for target in targets for route in ([target] if isinstance(target, BaseRoute) else target.routes)]
    if not any(hasattr(route, "original_router") for route in routes):
        return routes
    from fastapi.routing import iter_route_contexts  # a project may use only Starlette

    return list(iter_route_contexts(routes))


def _describe_routes(targets: Iterable[object]) -> str:
    names: list[str] = []
    for route in _list_routes(targets):
        methods = "|".join(sorted(getattr(route, "methods", None) or ()))
        names.append(f"{methods} {getattr(route, 'path', None) or getattr(route, 'host', None) or '/'}".strip())
    rest = len(names) - _ROUTES_NAMED_MAX
    return ", ".join(names[:_ROUTES_NAMED_MAX]) + (f" and {rest} more" if rest > 0 else "")


def _name_callable(target: object) -> str:
    return str(getattr(target, "__name__", type(target).__name__))
