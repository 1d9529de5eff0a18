"""Finds the files of an application's own code, as opposed to its tests and its libraries."""

from __future__ import annotations

import contextlib
import os
import pkgutil
import re
import sys
import zipimport
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import islice
from pathlib import Path
from types import ModuleType
from typing import Any

from app_framework._internal.attributes import is_unloaded, read_attributes
from app_framework.boot.graph.scanning import Scan, is_left_out, is_test, list_modules

FILES_MAX = 5_000
"""The maximum number of files of one application that are searched for markers."""
_LIBRARIES = frozenset({"site-packages", "dist-packages"})
_WORD = re.compile(r"\w+")


@dataclass(frozen=True)
class Home:
    """The module that has created an `Application`."""

    name: str
    package: str  # empty for a module at the top level
    file: Path | None  # None in a notebook or a shell, and within the framework

    @classmethod
    def of(cls, variables: Mapping[str, Any]) -> Home:
        """Return the module with these global variables."""
        name = variables.get("__name__", "")
        file = variables.get("__file__")
        path = Path(file).resolve() if file and not name.startswith("app_framework.") else None
        return cls(name, variables.get("__package__") or "", path)

    @property
    def is_project(self) -> bool:
        """Whether it stands for all the code around it. An application that a test creates has only some of it."""
        if self.file is None:
            return False
        return not (
            self.file.parent.name in ("test", "tests") or any(map(is_test, (self.file.stem, *self.name.split("."))))
        )


@dataclass(frozen=True)
class OwnFile:
    """A module of the application, which may never have been imported."""

    name: str
    path: Path

    @cached_property
    def module(self) -> ModuleType | None:
        """The module, if it has been imported or is the running script."""
        for module in map(sys.modules.get, (self.name, "__main__")):
            file = read_attributes(module).get("__file__")
            if (
                file
                and not is_unloaded(module)
                and (Path(file) == self.path or Path(file).resolve() == self.path.resolve())
            ):
                return module
        return None

    @cached_property
    def text(self) -> str:
        """Its source code; empty if it cannot be read."""
        try:
            return self.path.read_text(encoding="utf-8-sig", errors="replace")
        except OSError:
            return _read_archived(self.path)

    @property
    def package(self) -> str:
        """The package at which its relative imports start."""
        return self.name if self.path.stem == "__init__" else self.name.rpartition(".")[0]


def read_words(text: str) -> frozenset[str]:
    """Return the names in a text."""
    return frozenset(_WORD.findall(text))


def list_source_files(sources: Iterable[object]) -> list[OwnFile]:
    """Return the listed modules, and the modules of scanned packages, also those that `scan_exclude` names."""
    files: dict[str, OwnFile] = {}
    for source in sources:
        modules: Sequence[ModuleType] = ()
        if isinstance(source, ModuleType):
            modules = [source]
        elif isinstance(source, Scan) and source.modules:
            modules = source.modules
            folders = list(getattr(modules[0], "__path__", ()))
            for name in filter(source.excludes, source.names):
                files.update((file.name, file) for file in _locate(name, source.package, folders))
        for module in modules:
            if path := vars(module).get("__file__"):
                files[module.__name__] = OwnFile(module.__name__, Path(path))
    return list(files.values())


def find_module_file(name: str, beside: OwnFile) -> OwnFile | None:
    """Return the file of a module that has the same root folder as another one, without importing it."""
    depth = beside.name.count(".") + (beside.path.stem == "__init__")
    if depth >= len(beside.path.parents):
        return None
    root = beside.path.parents[depth]
    if root.name in _LIBRARIES and name.partition(".")[0] != beside.name.partition(".")[0]:
        return None
    top = name.partition(".")[0]
    return next(_locate(name, top, [str(root / top)]), None)


def list_own_files(home: Home | None, read: Sequence[ModuleType], listed: Sequence[ModuleType]) -> list[OwnFile]:
    """Return the modules of listed packages, and in a project those around the module of the application.

    The search gives up after more than `FILES_MAX` files.

    Args:
        home: the module of the application.
        read: the modules that are scanned or listed.
        listed: those that are listed. A package among them may leave out modules.
    """
    packages = {module.__name__: list(module.__path__) for module in listed if hasattr(module, "__path__")}
    files: list[OwnFile] = []
    if home is not None and home.file is not None and home.is_project:
        if home.package:
            files += _list_around(home.package, packages, read)
        elif _LIBRARIES.isdisjoint(home.file.parts):
            files += _list_top_level(home.file.parent, packages, read)
        else:
            files.append(OwnFile(home.file.stem, home.file))
    below = (file for name, folders in packages.items() for file in _list_package(name, folders))
    return list({file.name: file for file in (*files, *islice(below, FILES_MAX + 1))}.values())[: FILES_MAX + 1]


def _list_around(package: str, packages: dict[str, list[str]], read: Sequence[ModuleType]) -> Iterator[OwnFile]:
    """Yield the imported modules of the outermost package, and add those parts of it to `packages` that are in use.

    Its other parts may belong to other programs, as may a package without `__init__.py` around it.
    """
    outermost = package
    while read_attributes(sys.modules.get(parent := outermost.rpartition(".")[0])).get("__file__"):
        outermost = parent
    used = {package, *(module.__name__.rpartition(".")[0] for module in read)}
    for name, module in sorted(item for item in sys.modules.copy().items() if _is_within(item[0], outermost)):
        if name in used and not any(_is_within(name, listed_package) for listed_package in packages):
            packages[name] = list(read_attributes(module).get("__path__", ()))
        if (file := read_attributes(module).get("__file__")) and not any(map(is_left_out, name.split("."))):
            yield OwnFile(name, Path(file))


def _is_within(name: str, package: str) -> bool:
    return f"{name}.".startswith(f"{package}.")


def _list_top_level(folder: Path, packages: dict[str, list[str]], read: Iterable[ModuleType]) -> Iterator[OwnFile]:
    """Yield the modules in the folder of a project, and add its packages to `packages`."""
    names: list[str] = []
    with contextlib.suppress(OSError):
        names = sorted(os.listdir(folder))  # noqa: PTH208 - most of them need no `Path`
    for name in names:
        if name.endswith(".py") and not is_left_out(name.removesuffix(".py")):
            yield OwnFile(name.removesuffix(".py"), folder / name)
        elif not is_left_out(name) and os.path.exists(folder / name / "__init__.py"):  # noqa: PTH110 - never raises
            packages[name] = [str(folder / name)]
    # Other folders, such as `scripts` and `examples`, count only if the application uses them.
    for name in sorted({*names, *(module.__name__.partition(".")[0] for module in read)} & sys.modules.keys()):
        paths = [Path(entry).resolve() for entry in read_attributes(sys.modules[name]).get("__path__", ())]
        own = [str(path) for path in paths if path.is_relative_to(folder) and _LIBRARIES.isdisjoint(path.parts)]
        if own and not is_left_out(name):
            packages[name] = own


def _list_package(package: str, folders: list[str]) -> Iterator[OwnFile]:
    for name in list_modules(package, folders):
        yield from _locate(name, package, folders)
    yield from _locate(package, package, folders)


def _locate(name: str, package: str, folders: list[str]) -> Iterator[OwnFile]:
    places = (Path(folder, *name.removeprefix(package).split(".")) for folder in folders)
    paths = (path for place in places for path in (place / "__init__.py", place.with_name(f"{place.name}.py")))
    return islice((OwnFile(name, path) for path in paths if _is_file(path)), 1)


def _is_file(path: Path) -> bool:
    if os.path.isdir(path.parent):  # noqa: PTH112 - never raises
        return os.path.isfile(path)  # noqa: PTH113
    return bool(_read_archived(path))


def _read_archived(path: Path) -> str:
    """Return the text of a file in a ZIP archive; empty if there is none."""
    archive = next((parent for parent in path.parents if os.path.exists(parent)), path)  # noqa: PTH110 - never raises
    importer = pkgutil.get_importer(str(archive)) if os.path.isfile(archive) else None  # noqa: PTH113
    if isinstance(importer, zipimport.zipimporter):
        with contextlib.suppress(OSError):
            return importer.get_data(str(path)).decode("utf-8-sig", errors="replace")
    return ""
