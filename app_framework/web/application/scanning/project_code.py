"""The files that decide what a scan serves, and the names that they give to routers and applications."""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Sequence
from functools import cached_property
from types import ModuleType

from app_framework._internal.attributes import read_variables
from app_framework.boot.graph.scanning import Scan, import_scanned, is_left_out
from app_framework.boot.inspection.own_code import Home, OwnFile, list_files_beside, list_own_files, list_source_files
from app_framework.boot.inspection.source_text import list_imported_files, parse_text

_WEB_WORDS = re.compile(r"dependencies\s*=|[Mm]iddleware|FastAPI|Starlette")


class ProjectCode:
    """The source code of an application.

    Args:
        sources: the sources of the application.
        home: the module of the application.
        has_application: whether the project has an application of FastAPI or Starlette, which any file may use.

    Attributes:
        scans: the scans among the sources.
        listed: the modules among the sources.
        modules: the listed and the scanned modules.
    """

    def __init__(self, sources: Sequence[object], home: Home | None, *, has_application: bool) -> None:
        self._sources = sources
        self._home = home
        self._has_application = has_application
        self.scans = [source for source in sources if isinstance(source, Scan)]
        self.listed = [source for source in sources if isinstance(source, ModuleType)]
        self.modules = [*self.listed, *import_scanned(sources)]

    @cached_property
    def files(self) -> list[OwnFile]:
        """The files whose code counts.

        These are the sources, the module of the application, and what they import. Other files of the project are
        other programs. Without an application, they count only if they mention one, or guards.
        """
        inside = (*list_own_files(None, self.modules, self.listed), *list_source_files(self._sources))
        files = {file.name: file for file in inside}
        packages = _list_outermost_packages(self.modules)
        around = list_own_files(self._home, self.modules, packages)
        if self.scans:
            around += list_files_beside(packages)
        home = self._home.file if self._home is not None else None
        for file in around:
            if file.name not in files and (self._has_application or file.path == home or _WEB_WORDS.search(file.text)):
                files[file.name] = file
        others = {file.name.rpartition(".")[2] for file in around if file.name not in files}
        imported = list_imported_files(list(files.values()), lambda word: word in others or is_left_out(word))
        return [*files.values(), *imported]

    def excludes(self, file: OwnFile) -> bool:
        """Return whether `scan_exclude` names a file, and `sources` does not."""
        return any(scan.excludes(file.name) for scan in self.scans) and file.module not in self.listed

    def is_other_program(self, file: OwnFile) -> bool:
        """Return whether a file is beside the outermost packages of the scans, and nothing has imported it."""
        packages = {scan.package.partition(".")[0] for scan in self.scans}
        return file.module is None and file.name.partition(".")[0] not in packages

    def is_excluded(self, target: object) -> bool:
        """Return whether a module of `scan_exclude` creates an object, which a scanned module only imports."""
        if not any(scan.excluded for scan in self.scans):
            return False
        return any(self.excludes(file) and _name_created(file, target) for file in self.files)

    def list_listed_modules(self, target: object) -> list[ModuleType]:
        """Return the modules in `sources` that have an object."""
        return [module for module in self.listed if _list_variables(module, target)]

    def name(self, target: object) -> str:
        """Return the full name of a variable with an object, preferably in the module that creates it."""
        for file in self.files:
            if name := _name_created(file, target):
                return f"{file.name}.{name}"
        for module in self.modules:
            for name in _list_variables(module, target):
                return f"{module.__name__}.{name}"
        return f"a {type(target).__name__}"

    def name_module(self, target: object) -> str:
        """Return the module of that variable."""
        return self.name(target).rpartition(".")[0]


def _list_outermost_packages(modules: Sequence[ModuleType]) -> list[ModuleType]:
    names = dict.fromkeys(module.__name__.partition(".")[0] for module in modules)
    return [sys.modules[name] for name in names if name in sys.modules and not is_left_out(name)]


def _list_variables(module: ModuleType | None, target: object) -> list[str]:
    return [name for name, value in read_variables(module).items() if value is target]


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
