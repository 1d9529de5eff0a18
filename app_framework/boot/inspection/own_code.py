"""Finds the files of an application's own code, as opposed to its tests and its libraries."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import islice
from pathlib import Path
from types import ModuleType
from typing import Any

from app_framework.boot.graph.scanning import is_left_out, is_test, list_modules

FILES_MAX = 5_000
"""The most files of one application that are searched for marks."""
_LIBRARIES = frozenset({"site-packages", "dist-packages"})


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
            file = getattr(module, "__file__", None)
            if file and (Path(file) == self.path or Path(file).resolve() == self.path.resolve()):
                return module
        return None

    @cached_property
    def text(self) -> str:
        """Its source code; empty if it cannot be read."""
        try:
            return self.path.read_text(encoding="utf-8-sig", errors="replace")
        except OSError:
            return ""


def list_own_files(home: Home, read: Sequence[ModuleType], listed: Sequence[ModuleType]) -> list[OwnFile]:
    """Return the modules of listed packages, and in a project those around the module of the application.

    Args:
        home: the module of the application.
        read: the modules that are scanned or listed.
        listed: those that are listed. A package among them may leave out modules.
    """
    packages = {each.__name__: list(each.__path__) for each in listed if hasattr(each, "__path__")}
    files: list[OwnFile] = []
    if home.file is not None and home.is_project:
        if home.package:
            files += _list_around(home.package, packages, read)
        elif _LIBRARIES.isdisjoint(home.file.parts):
            files += _list_top_level(home.file.parent, packages, read)
        else:
            files.append(OwnFile(home.file.stem, home.file))
    below = (each for name, folders in packages.items() for each in _list_package(name, folders))
    return list({each.name: each for each in (*files, *islice(below, FILES_MAX))}.values())[:FILES_MAX]


def _list_around(package: str, packages: dict[str, list[str]], read: Sequence[ModuleType]) -> Iterator[OwnFile]:
    """Yield the imported modules of the outermost package, and add those parts of it to `packages` that are in use.

    Its other parts may belong to other programs, as may a package without `__init__.py` around it.
    """
    outermost = package
    while getattr(sys.modules.get(parent := outermost.rpartition(".")[0]), "__file__", None):
        outermost = parent
    used = {package, *(each.__name__.rpartition(".")[0] for each in read)}
    for name, module in sorted(each for each in sys.modules.copy().items() if _is_within(each[0], outermost)):
        if name in used and not any(_is_within(name, each) for each in packages):
            packages[name] = list(getattr(module, "__path__", ()))
        if (file := getattr(module, "__file__", None)) and not any(map(is_left_out, name.split("."))):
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
    for name in sorted({*names, *(each.__name__.partition(".")[0] for each in read)} & sys.modules.keys()):
        paths = [Path(each).resolve() for each in vars(sys.modules[name]).get("__path__", ())]
        own = [str(each) for each in paths if each.is_relative_to(folder) and _LIBRARIES.isdisjoint(each.parts)]
        if own and not is_left_out(name):
            packages[name] = own


def _list_package(package: str, folders: list[str]) -> Iterator[OwnFile]:
    for name in islice(list_modules(package, folders), FILES_MAX):
        yield from _locate(name, package, folders)
    yield from _locate(package, package, folders)


def _locate(name: str, package: str, folders: list[str]) -> Iterator[OwnFile]:
    places = (Path(each, *name.removeprefix(package).split(".")) for each in folders)
    paths = (path for each in places for path in (each / "__init__.py", each.with_name(f"{each.name}.py")))
    return islice((OwnFile(name, each) for each in paths if os.path.isfile(each)), 1)  # noqa: PTH113 - never raises
