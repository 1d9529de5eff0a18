"""Finds and imports the modules of the packages that `Application(scan=…)` names."""

from __future__ import annotations

import importlib
import os
import pkgutil
import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from types import ModuleType

from app_framework.boot.autowiring.diagnosis import advise_on_route
from app_framework.boot.failure import describe_error
from app_framework.errors import UserError, did_you_mean, near_matches

_TESTS = re.compile(r"tests?|conftest|test_.*|.*_test")
_NO_COMPONENTS = frozenset({"__main__", "__pycache__", "migrations", "node_modules", "site-packages"})


@dataclass(frozen=True)
class Scan:
    """A source that stands for a package with all its modules.

    They are imported when the application is prepared, so that they can import the module that creates it.
    """

    package: str

    @cached_property
    def modules(self) -> tuple[ModuleType, ...]:
        """The package and its modules, ordered by name.

        Raises:
            ScanError: when one of them cannot be imported.
        """
        _adopt_running_script(self.package)
        package = self._import(self.package)
        names = list_modules(self.package, getattr(package, "__path__", ()))
        return (package, *map(self._import, names))

    def _import(self, name: str) -> ModuleType:
        try:
            return importlib.import_module(name)
        except (Exception, SystemExit) as error:  # a module may fail in any way, and a script may exit
            if isinstance(error, ModuleNotFoundError) and f"{self.package}.".startswith(f"{error.name}."):
                raise ScanError(f"scan={self.package!r} names no package. {_suggest_package(self.package)}") from None
            reason = str(error) if isinstance(error, SyntaxError) else describe_error(error)
            if isinstance(error, SystemExit):
                reason += '\nPut the code of a script under `if __name__ == "__main__":`.'
            reason = f"{reason}\n{advise_on_route(error)}".rstrip()
            raise ScanError(f"scan={self.package!r} cannot import the module {name}: {reason}") from error


class ScanError(UserError):
    """Raised when a package cannot be scanned."""


def read_scans(scan: object, caller: str) -> list[Scan]:
    """Return the sources for the argument ``scan``.

    Args:
        scan: packages or their names.
        caller: the package of the calling module, at which a name with a leading dot starts.

    Raises:
        ScanError: when a name cannot be that of a package.
    """
    names: list[str] = []
    for each in scan if isinstance(scan, Iterable) and not isinstance(scan, str) else [scan]:
        name = each.__name__ if isinstance(each, ModuleType) else each
        if isinstance(name, str) and name.startswith("."):
            name = f"{caller}{name}".strip(".")
        if not isinstance(name, str) or not all(part.isidentifier() for part in name.split(".")):
            raise ScanError(
                f'scan={each!r} is not the name of a package. Write it as in an import: scan="shop" for the folder '
                "`shop`. Single components belong in `sources`."
            )
        names.append(name)
    return [Scan(name) for name in dict.fromkeys(names)]


def import_scanned(sources: Iterable[object]) -> list[ModuleType]:
    """Import the packages that some sources scan, and return each of their modules once."""
    return list(dict.fromkeys(module for each in sources if isinstance(each, Scan) for module in each.modules))


def list_modules(package: str, folders: Iterable[str], above: frozenset[str] = frozenset()) -> Iterator[str]:
    """Yield the names of the modules below a package, without importing any. Tests and migrations are left out.

    Args:
        package: the name of the package.
        folders: its folders. A package without `__init__.py` can have several.
        above: the real paths of the folders around it, to which a link may lead back.
    """
    folders = [each for each in folders if os.path.realpath(each) not in above]
    above |= set(map(os.path.realpath, folders))
    is_package = {each.name: each.ispkg for each in pkgutil.iter_modules(folders)}
    for name in sorted({*is_package, *_list_folders(folders)}):
        if is_left_out(name):
            continue
        inner = [str(Path(each, name)) for each in folders] if is_package.get(name, True) else []
        if any(_is_foreign(each) or os.path.realpath(each) in above for each in inner):
            continue
        if name in is_package:
            yield f"{package}.{name}"
        yield from list_modules(f"{package}.{name}", inner, above)


def is_test(name: str) -> bool:
    """Return whether a module or a folder has the name of tests."""
    return _TESTS.fullmatch(name) is not None


def is_left_out(name: str) -> bool:
    """Return whether a scan leaves out a module or a folder because of its name."""
    return "." in name or name in _NO_COMPONENTS or is_test(name)


def _list_folders(folders: Sequence[str]) -> Iterator[str]:
    for folder in folders:
        try:
            with os.scandir(folder) as entries:
                yield from [each.name for each in entries if each.is_dir()]
        except OSError:  # it is in an archive, or only another folder of the package has it
            continue


def _is_foreign(folder: str) -> bool:
    """Return whether a folder is a virtual environment, or has the migrations of Alembic under another name."""
    exists = os.path.exists  # unlike that of `Path`, it raises nothing for a folder that may not be read
    is_alembic = exists(Path(folder, "env.py")) and exists(Path(folder, "versions"))
    return is_alembic or exists(Path(folder, "pyvenv.cfg"))


def _adopt_running_script(package: str) -> None:
    """Let imports find `__main__` if it is a module of a package. They would define its classes a second time."""
    script = sys.modules.get("__main__")
    if script is None or not (file := getattr(script, "__file__", None)):
        return
    path = Path(file).resolve().with_suffix("")
    for root in (Path(each).resolve() for each in sys.path):
        name = ".".join(path.relative_to(root).parts) if path.is_relative_to(root) else ""
        if f"{name}.".startswith(f"{package}.") and not is_left_out(path.name):
            sys.modules.setdefault(name, script)


def _suggest_package(name: str) -> str:
    parent = name.rpartition(".")[0]
    folders = list(getattr(sys.modules.get(parent), "__path__", ())) if parent else [str(Path.cwd())]
    known = [f"{parent}.{each}".lstrip(".") for each in _list_folders(folders)]
    hint = did_you_mean(near_matches(name, [each for each in known if each != name]))
    return hint or "Start the application in the folder that contains it, or install it."
