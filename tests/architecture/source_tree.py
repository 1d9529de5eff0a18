"""The modules of the framework and their imports, read from the source without importing them."""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache, cached_property
from pathlib import Path
from typing import Literal, TypeGuard

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = "app_framework"
CONNECTING_FILES = frozenset({"properties", "health", "autoconfigure"})

When = Literal["at once", "later", "never"]


@dataclass(frozen=True, slots=True)
class Import:
    """One imported module.

    Args:
        target: its full dotted name.
        line: where the import is written.
        when: `at once` when the importing module is, `later` in a function, `never` but for a type checker
            or for whoever uses a lazy name.
    """

    target: str
    line: int
    when: When


@dataclass(frozen=True)
class Module:
    """One Python file of the package."""

    name: str
    path: Path

    @cached_property
    def imports(self) -> tuple[Import, ...]:
        """Everything it imports."""
        return _imports(self.name, self.path)

    @property
    def package(self) -> str:
        """The first name below the package: `olap` for `app_framework.olap.query`; empty for the package."""
        return self.name.partition(".")[2].partition(".")[0]

    @property
    def local_name(self) -> str:
        """The name below the package: `olap.query`."""
        return self.name.partition(".")[2]

    @property
    def connects_to_boot(self) -> bool:
        """Whether it is one of the three modules that connect a package to `boot`."""
        return self.name.rpartition(".")[2] in CONNECTING_FILES

    def at(self, line: int) -> str:
        """Return a line of the module in a form that editors can open."""
        return f"{self.path.relative_to(ROOT).as_posix()}:{line}"


@cache
def modules() -> tuple[Module, ...]:
    """Return all modules in the order of their names."""
    return tuple(Module(name, path) for name, path in sorted(_paths().items()))


@cache
def packages() -> tuple[str, ...]:
    """Return the names of the packages and modules directly below `app_framework` that have content."""
    written = {module.package for module in modules() if module.path.read_text(encoding="utf-8").strip()}
    return tuple(sorted(written - {""}))


@cache
def _paths() -> dict[str, Path]:
    return {_name(path): path for path in (ROOT / PACKAGE).rglob("*.py")}


def _name(path: Path) -> str:
    parts = path.relative_to(ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


def _imports(name: str, path: Path) -> tuple[Import, ...]:
    tree = ast.parse(path.read_text(encoding="utf-8"), filename=str(path))
    nodes = list(_import_nodes(tree, "at once"))
    if (stub := path.with_suffix(".pyi")).exists():
        nodes += _import_nodes(ast.parse(stub.read_text(encoding="utf-8")), "never")
    package = name if path.name == "__init__.py" else name.rpartition(".")[0]
    return tuple(
        Import(target, node.lineno, when) for node, when in nodes for target in _targets(node, package, _paths())
    )


def _import_nodes(parent: ast.AST, when: When) -> Iterator[tuple[ast.Import | ast.ImportFrom, When]]:
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, ast.expr):  # most nodes; they contain no statements
            continue
        if isinstance(node, ast.Import | ast.ImportFrom):
            yield node, when
        elif is_for_type_checkers(node):
            yield from _import_nodes(node, "never")
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield from _import_nodes(node, "later")
        else:
            yield from _import_nodes(node, when)


def is_for_type_checkers(node: ast.AST) -> TypeGuard[ast.If]:
    """Return whether a statement is `if TYPE_CHECKING:`."""
    return isinstance(node, ast.If) and ast.unparse(node.test) in ("TYPE_CHECKING", "typing.TYPE_CHECKING")


def _targets(node: ast.Import | ast.ImportFrom, package: str, known: dict[str, Path]) -> list[str]:
    """Return the imported modules: `.query` for both `from .query import X` and `from . import query`."""
    if isinstance(node, ast.Import):
        return [alias.name for alias in node.names]
    base = node.module or ""
    if node.level:
        above = package.split(".")[: len(package.split(".")) - node.level + 1]
        base = ".".join([*above, *([node.module] if node.module else [])])
    return sorted({full if (full := f"{base}.{alias.name}") in known else base for alias in node.names})


def is_ours(target: str) -> bool:
    """Whether an imported module belongs to the package."""
    return target == PACKAGE or target.startswith(f"{PACKAGE}.")


def is_third_party(target: str) -> bool:
    """Whether an imported module comes from another distribution."""
    return not is_ours(target) and target.partition(".")[0] not in sys.stdlib_module_names
