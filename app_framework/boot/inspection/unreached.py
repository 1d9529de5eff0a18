"""Finds components, listeners, schedules and routers in an application's own code that none of its sources reaches.

Imported modules are asked for their markers, and the others are read as text. What the code lists as a source under
some condition, or for another application, is left out on purpose.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any

from app_framework.boot.autowiring.idle_markers import idle_markers_of_module, name_decorator
from app_framework.boot.config.errors import offer_to_ignore
from app_framework.boot.decorators import (
    AutoConfigurationMarker,
    ComponentMarker,
    ConfigurationMarker,
    FunctionMarker,
    MethodMarker,
    marker_of,
    markers_of,
)
from app_framework.boot.graph.definition import Definition, FactoryKind
from app_framework.boot.graph.scanning import Scan, import_scanned, is_left_out
from app_framework.boot.inspection.own_code import FILES_MAX, Home, OwnFile, list_own_files, list_source_files
from app_framework.boot.inspection.source_text import ROUTER, Declared, SourceText, list_imported_files, may_declare
from app_framework.boot.origin import locate, locate_line

ROUTER_ADVICE = (
    "If the router belongs to an application, include it there and list that in `sources`, so that its guards apply. "
    "To serve it by itself, mark it: router = component(APIRouter(…))"
)
"""The fix for a router without a marker in a scanned or listed module."""
_CREATES_APPLICATION = re.compile(r"Application\((?<!\wApplication\()")  # a text at its start makes it fast
_WEB_MODULES = ("fastapi.routing", "starlette.applications", "starlette.routing")
_ROUTER_PARTS = ("routes", "router", "original_router", "app")
"""The attributes in which web applications, routers and mounts have what they serve."""


def list_searched_files(
    home: Home, sources: Sequence[object], starters: Iterable[type], warnings: list[str]
) -> list[OwnFile]:
    """Return the files in which the start looks for what has no effect.

    Args:
        home: the module of the application.
        sources: its sources.
        starters: the installed auto-configurations. A starter may be developed within the project.
        warnings: receives a sentence if there are too many files.
    """
    listed = [source for source in sources if isinstance(source, ModuleType)]
    around = list_own_files(home, [*listed, *import_scanned(sources)], listed)
    if len(around) > FILES_MAX:
        warnings.append(
            f"the search for components and routers that no source reaches gave up after {FILES_MAX:,} files, so it "
            f"has not read {around.pop().name} and the modules after it. {offer_to_ignore('gave up')}"
        )
    scanned = list_source_files(source for source in sources if isinstance(source, Scan))
    files = list({file.name: file for file in (*scanned, *around)}.values())
    # The names of tests and migrations do not count for a module that the application imports.
    files += list_imported_files([*files, *list_source_files(listed)], is_left_out)
    foreign = {cls.__module__.partition(".")[0] for cls in starters} - {home.package.partition(".")[0], home.name}
    return [file for file in files if file.name.partition(".")[0] not in foreign]


def list_package_folders(home: Home, files: Iterable[OwnFile]) -> list[Path]:
    """Return the folders of the packages among some files, except those that have an `Application`."""
    in_packages = [file for file in files if file.package]
    with_application = {file.path.parent for file in in_packages if _CREATES_APPLICATION.search(file.text)}
    folders = dict.fromkeys(file.path.parent for file in in_packages) if home.is_project else {}
    return [folder for folder in folders if folder not in with_application]


def find_unreached(
    home: Home, sources: Sequence[object], definitions: Iterable[Definition], files: Sequence[OwnFile]
) -> Iterator[str]:
    """Yield a warning for each marker and router that no source reaches.

    Args:
        home: the module of the application.
        sources: its sources.
        definitions: its components, also those that a condition leaves out.
        files: the files to search.
    """
    read = [*(source for source in sources if isinstance(source, ModuleType)), *import_scanned(sources)]
    scans = [source for source in sources if isinstance(source, Scan)]
    excluded = {file.name for file in files if any(scan.excludes(file.name) for scan in scans)}
    reach = _Reach(sources, definitions)
    found: list[Declared] = []
    for file in files:
        if file.name in excluded:
            continue
        if file.module is not None:
            found += _search_module(file, file.module, reach)
            yield from idle_markers_of_module(file.module) if file.module not in read else ()
        elif may_declare(file.text) and not _has_other_application(file, home):
            found += [declared for declared in SourceText(file).list_declared() if declared.name not in reach.names]
    found = [
        declared
        for declared in found
        if not (_has_other_application(declared.file, home) or _works_by_hand(declared, files))
    ]
    for declared in _drop_intended(found, files, {module.__name__ for module in read}):
        yield _describe(declared, is_read=declared.file.module in read)


class _Reach:
    """The classes, functions and instances that an application has.

    Attributes:
        names: the names in the code of its beans, which may create or import what they return.
        has_web_beans: whether a bean returns a router or a web application, which may include any other router.
    """

    def __init__(self, sources: Iterable[object], definitions: Iterable[Definition]) -> None:
        self.names: set[str] = set()
        self.has_web_beans = False
        self._ids: set[int] = set()
        self._returned: set[type] = set()
        for definition in definitions:
            self._ids.update(map(id, (definition.target, *definition.provided_class.__mro__)))
            if isinstance(definition.target, type):
                self._ids.update(map(id, definition.target.__mro__))
            if definition.kind is FactoryKind.VALUE:
                self._add_with_parts(definition.factory())
            elif definition.owner is None and inspect.isroutine(definition.target):
                self._returned.add(definition.provided_class)
                self.has_web_beans |= _is_of_web(definition.provided_class)
                self.names.update(_list_names(getattr(inspect.unwrap(definition.target), "__code__", None)))
        self._ids.update(map(id, sources))

    def has(self, target: object) -> bool:
        """Return whether something is a source, the class or a base class of a component, or may be that of a bean."""
        if id(target) in self._ids:
            return True
        if not isinstance(target, type):
            return False
        is_returned = marker_of(target, ComponentMarker) is None and not self._returned.isdisjoint(target.__mro__[1:-1])
        return is_returned or target.__name__ in self.names or any(map(self.has, type.__subclasses__(target)))

    def _add_with_parts(self, instance: object) -> None:
        waiting = [instance]
        while waiting:
            if id(whole := waiting.pop()) not in self._ids:
                self._ids.add(id(whole))
                if _is_of_web(type(whole)):
                    for part in (getattr(whole, name, None) for name in _ROUTER_PARTS):
                        waiting += part if isinstance(part, list) else [part]


def _is_of_web(cls: type) -> bool:
    return any(base.__module__ in _WEB_MODULES for base in cls.__mro__)


def _list_names(code: CodeType | None) -> Iterator[str]:
    if code is not None:
        yield from code.co_names
        for inner in (const for const in code.co_consts if isinstance(const, CodeType)):
            yield from _list_names(inner)


def _search_module(file: OwnFile, module: ModuleType, reach: _Reach) -> Iterator[Declared]:
    yield from _search_members(file, vars(module), module.__name__, "", reach)
    routers = {name for name, value in vars(module).items() if type(value).__name__ == ROUTER and not reach.has(value)}
    if routers := {name for name in routers if vars(module)[name].routes and not reach.has_web_beans}:
        yield from (declared for declared in SourceText(file).list_declared() if declared.name in routers)


def _search_members(
    file: OwnFile, members: Mapping[str, Any], module: str, prefix: str, reach: _Reach
) -> Iterator[Declared]:
    """Yield what a module, or a class in it, defines with a marker that is not reached."""
    # Objects are not asked themselves, because proxies and mocks compute their attributes.
    kinds = type if prefix else (type, FunctionType)
    named = {id(member): member for member in list(members.values()) if issubclass(type(member), kinds)}
    for target in (member for member in named.values() if member.__module__ == module):
        name = target.__qualname__
        if isinstance(target, type) and name == f"{prefix}{target.__name__}":
            yield from _search_members(file, vars(target), module, f"{name}.", reach)
        elif prefix:
            continue  # the class only refers to it
        if reach.has(target) or marker_of(target, AutoConfigurationMarker) is not None:
            continue
        own = [
            marker
            for marker in markers_of(target)
            if isinstance(marker, ComponentMarker | ConfigurationMarker | FunctionMarker)
        ]
        if own:
            yield Declared(file, name, locate(target).line or 1, name_decorator(own[0]))
        elif isinstance(target, type) and not inspect.isabstract(target):
            yield from _search_methods(file, target)


def _search_methods(file: OwnFile, cls: type) -> Iterator[Declared]:
    for name, method in vars(cls).items():
        markers = markers_of(method) if issubclass(type(method), FunctionType | staticmethod | classmethod) else ()
        for marker in (
            marker for marker in markers if isinstance(marker, ComponentMarker | MethodMarker | FunctionMarker)
        ):
            yield Declared(file, cls.__qualname__, locate(method).line or 1, name_decorator(marker), name)


def _has_other_application(file: OwnFile, home: Home) -> bool:
    return _CREATES_APPLICATION.search(file.text) is not None and file.path.resolve() != home.file


def _works_by_hand(declared: Declared, files: Iterable[OwnFile]) -> bool:
    """Return whether it is `@after_commit`, which needs no component, in a class that the code creates itself."""
    creates = rf"(?<!class )\b{declared.name}\("
    return declared.decorator == "@after_commit" and any(re.search(creates, file.text) for file in files)


def _drop_intended(found: list[Declared], files: Iterable[OwnFile], read: set[str]) -> list[Declared]:
    """Leave out what the code lists for some application, and the routers that it includes in others."""
    if not found:
        return []
    texts = [SourceText(file) for file in _select_relevant(files, found)]
    listed = {name for text in texts for name in text.list_sources()} - read
    passed = {name for text in texts for name in text.list_arguments()} - read
    has_unknown_routers = any(text.includes_any_router() for text in texts)
    return [
        declared
        for declared in found
        if not _is_among(declared, listed)
        and (declared.decorator or not (has_unknown_routers or _is_among(declared, passed)))
    ]


def _select_relevant(files: Iterable[OwnFile], found: Sequence[Declared]) -> Iterator[OwnFile]:
    """Yield the files that may list or include something that was found. Parsing all of them would take seconds."""
    words = {declared.name for declared in found} | {"include_router" for declared in found if not declared.decorator}
    parts = "|".join({re.escape(part) for declared in found for part in declared.file.name.split(".")})
    lists_module = re.compile(rf"\b(?:{parts})(?:\s*[\]),]| as | if | else )")
    for file in files:
        text = file.text
        if (
            any(word in text for word in words)
            or lists_module.search(text)
            or ("Application(" in text and "scan" in text)
        ):
            yield file


def _is_among(declared: Declared, names: set[str]) -> bool:
    """Return whether one of some full names is its own, also in a package around it, or that of such a package."""
    parts = declared.file.name.split(".")
    around = [".".join(parts[: at + 1]) for at in range(len(parts))]
    return any(prefix in names or f"{prefix}.{declared.name}" in names for prefix in around)


def _describe(declared: Declared, *, is_read: bool) -> str:
    file = declared.file
    name = ".".join(filter(None, (file.name, declared.name, declared.method)))
    subject = f"{declared.decorator} on {name}" if declared.decorator else f"the router {name}"
    if is_read and declared.method:
        remedy = f"Mark {declared.name} with @component"
    elif is_read and not declared.decorator:
        remedy = ROUTER_ADVICE
    elif not is_read and "." in file.name and any(map(is_left_out, file.name.split("."))):
        remedy = f'A scan leaves out modules with such names. Rename it, or add "{file.name}" to Application(scan=[…])'
    elif is_read or "." not in file.name:
        remedy = f"Add {declared.name} to Application(sources=[…])"
    else:
        marked = f"Mark {declared.name} with @component, and scan" if declared.method else "Scan"
        remedy = f'{marked} its package with Application(scan="{file.name.partition(".")[0]}"), or add it to `sources`'
        if not declared.decorator:
            remedy += ". A scan serves only marked routers: router = component(APIRouter(…))"
    return (
        f"{subject} ({locate_line(str(file.path), declared.line)}) has no effect, because no source of the application "
        f"reaches it. {remedy}. {offer_to_ignore(name)}"
    )
