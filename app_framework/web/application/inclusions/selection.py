"""Selects what is served by itself, among the routers and applications that were only found in modules."""

from __future__ import annotations

import ast
import logging
import re
import sys
from collections.abc import Iterator, Sequence
from functools import cached_property
from types import ModuleType

from app_framework.boot.config.errors import offer_to_ignore
from app_framework.boot.graph.scanning import Scan, import_scanned, is_left_out
from app_framework.boot.inspection.own_code import Home, OwnFile, list_own_files, list_source_files
from app_framework.boot.inspection.source_text import list_imported_files, parse_text
from app_framework.boot.origin import locate_line
from app_framework.web.application.inclusions.calls import Effect, Use
from app_framework.web.application.inclusions.tracing import find_uses
from app_framework.web.application.inclusions.work import TooManyStepsError
from app_framework.web.application.parts import find_nested, is_application, is_served, list_parts, list_wrapped
from app_framework.web.errors import UndecidedRoutesError

_GUARDS = re.compile(r"dependencies\s*=|[Mm]iddleware")


class Selection:
    """Decides about the objects that were found in scanned and listed modules.

    Args:
        found: these objects, without those that are also chosen.
        chosen: the objects that `sources` lists directly, or that beans provide.
        sources: the sources of the application.
        home: the module of the application.

    Attributes:
        not_served: the found objects that are not served by themselves.

    Raises:
        UndecidedRoutesError: if the source code does not decide about one or is too large to be followed, or there are
            several root applications.
    """

    def __init__(
        self, found: Sequence[object], chosen: Sequence[object], sources: Sequence[object], home: Home | None
    ) -> None:
        self._sources = sources
        self._home = home
        nested = find_nested([*found, *chosen])
        roots = [target for target in found if id(target) not in nested and not self._is_excluded(target)]
        self._uses = self._find_uses(found, roots) if roots else {}
        self._left_out = [target for target in roots if self._find_certain_use(target)]
        roots = [target for target in roots if not self._find_certain_use(target)]
        if any(map(is_application, (*chosen, *list_parts(chosen)))):  # the author has said which one is served
            self._left_out += filter(is_application, roots)
            roots = [target for target in roots if not is_application(target)]
        self._check_decided(roots)
        served = set(map(id, roots))
        self.not_served = [target for target in found if id(target) not in served]

    def describe_left_out(self, reached: set[int]) -> Iterator[tuple[int, str]]:
        """Yield a level and a message for each object that is served nowhere.

        Args:
            reached: the `id` of all that is served, at any depth.
        """
        for target in self._left_out:
            if is_served(target, reached):
                continue
            name = self._name(target)
            use = self._find_certain_use(target)
            if use is None:
                reason = "`sources` or a bean has another application. To serve both, add it to `sources`"
            else:
                reason = (
                    f"{_describe_use(use)}, and that line has not added it to a served application. Add the "
                    "application with that line to `sources`, as in sources=[create_app()]"
                )
            level = logging.INFO if use is not None and use.place.is_conditional else logging.WARNING
            yield level, f"{name} is not served, because {reason}. {offer_to_ignore(name)}"

    def _find_uses(self, found: Sequence[object], roots: Sequence[object]) -> dict[int, list[Use]]:
        try:
            return find_uses(self._files, found)
        except TooManyStepsError as error:
            description = (
                f"Following routers through the source code takes {error}, which is the limit. So it cannot be "
                "decided whether these are meant to be served by themselves:"
            )
            raise UndecidedRoutesError(
                "\n".join([description, *(f"  {self._name(target)}" for target in roots)]),
                "List those that this node serves in Application(sources=[…]), and leave out the modules of the "
                "others with scan_exclude=[…].",
            ) from None

    def _check_decided(self, roots: Sequence[object]) -> None:
        applications = [self._name(target) for target in roots if is_application(target)]
        if len(applications) > 1:
            raise UndecidedRoutesError(
                f"The modules have several root applications: {', '.join(applications)}. One of them may be meant for "
                "another port.",
                "List those that this node serves in Application(sources=[…]), or leave out the modules of the others "
                "with scan_exclude=[…].",
            )
        doubts: list[str] = []
        for target in roots:
            uses = list(self._uses.get(id(target), ()))
            for layer in list_wrapped(target):
                uses += [use for use in self._uses.get(id(layer), ()) if not use.effect.is_certain]
            if uses:
                doubts.append(f"  {self._name(target)}: {_describe_use(uses[0])}")
        if doubts:
            raise UndecidedRoutesError(
                "\n".join(["It cannot be decided whether these are meant to be served by themselves:", *doubts]),
                "List what this node serves in Application(sources=[…]): a router, or an application with the "
                'middleware around it, as in sources=[Mount("", app)]. Leave out the modules of the others with '
                "scan_exclude=[…].",
            )

    def _find_certain_use(self, target: object) -> Use | None:
        uses = [use for use in self._uses.get(id(target), ()) if use.effect.is_certain]
        return min(uses, key=lambda use: use.place.is_conditional, default=None)

    def _is_excluded(self, target: object) -> bool:
        """Return whether a module of `scan_exclude` creates an object, which a scanned module only imports."""
        scans = [source for source in self._sources if isinstance(source, Scan) and source.excluded]
        listed = [source for source in self._sources if isinstance(source, ModuleType)]
        if not scans:
            return False
        for file in self._files:
            is_excluded = any(scan.excludes(file.name) for scan in scans) and file.module not in listed
            if is_excluded and _name_created(file, target):
                return True
        return False

    def _name(self, target: object) -> str:
        """Return the full name of a variable with an object, preferably in the module that creates it."""
        for file in self._files:
            if name := _name_created(file, target):
                return f"{file.name}.{name}"
        for module in list_modules_of(self._sources):
            for name in _list_variables(module, target):
                return f"{module.__name__}.{name}"
        return f"a {type(target).__name__}"

    @cached_property
    def _files(self) -> list[OwnFile]:
        """The files whose code counts.

        These are the sources, the module of the application, and what they import. Other files of the project are
        other programs, and count only if they mention guards, which a scan would bypass.
        """
        modules = list_modules_of(self._sources)
        listed = [source for source in self._sources if isinstance(source, ModuleType)]
        files = {
            file.name: file for file in (*list_own_files(None, modules, listed), *list_source_files(self._sources))
        }
        around = list_own_files(self._home, modules, _list_outermost_packages(modules))
        home = self._home.file if self._home is not None else None
        for file in around:
            if file.name not in files and (file.path == home or _GUARDS.search(file.text)):
                files[file.name] = file
        others = {file.name.rpartition(".")[2] for file in around if file.name not in files}
        imported = list_imported_files(list(files.values()), lambda word: word in others or is_left_out(word))
        return [*files.values(), *imported]


def list_modules_of(sources: Sequence[object]) -> list[ModuleType]:
    """Return the listed and the scanned modules."""
    return [*(source for source in sources if isinstance(source, ModuleType)), *import_scanned(sources)]


def _list_outermost_packages(modules: Sequence[ModuleType]) -> list[ModuleType]:
    names = dict.fromkeys(module.__name__.partition(".")[0] for module in modules)
    return [sys.modules[name] for name in names if name in sys.modules and not is_left_out(name)]


def _list_variables(module: ModuleType | None, target: object) -> list[str]:
    return [name for name, value in list(getattr(module, "__dict__", {}).items()) if value is target]


def _name_created(file: OwnFile, target: object) -> str:
    """Return the variable of a module to which it assigns an object as the result of a call; empty if there is none."""
    names = _list_variables(file.module, target)
    tree = parse_text(file.text) if names else None
    if tree is None:
        return ""
    for node in ast.walk(tree):
        if isinstance(node, ast.Assign | ast.AnnAssign) and isinstance(node.value, ast.Call):
            variable = node.targets[0] if isinstance(node, ast.Assign) else node.target
            if isinstance(variable, ast.Name) and variable.id in names:
                return variable.id
    return ""


def _describe_use(use: Use) -> str:
    place = locate_line(str(use.place.file.path), use.place.line)
    return f"{place.source if use.effect is Effect.UNREADABLE else place} {use.effect.value} it"
