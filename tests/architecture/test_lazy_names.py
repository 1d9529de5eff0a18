"""Names that are imported on first use still work with type checkers, and are not used before they exist."""

from __future__ import annotations

import ast
import re
import symtable
from collections.abc import Iterator
from pathlib import Path

import pytest

import app_framework
from tests.architecture.source_tree import is_for_type_checkers

PACKAGE = Path(app_framework.__file__).parent


@pytest.fixture(scope="module")
def lazy_modules() -> dict[Path, str]:
    """Return the source of each module that has lazy names."""
    sources = {file: file.read_text(encoding="utf-8") for file in PACKAGE.rglob("*.py")}
    found = {file: source for file, source in sources.items() if "\nlazy_exports(" in source}
    assert found
    return found


def test_no_package_shows_type_checkers_a_fallback_that_accepts_every_name() -> None:
    visible = re.compile(r"^(def )?__getattr__", re.MULTILINE)
    assert [file for file in PACKAGE.rglob("__init__.py") if visible.search(file.read_text(encoding="utf-8"))] == []


@pytest.mark.slow
def test_type_checkers_and_python_see_the_same_lazy_names(lazy_modules: dict[Path, str]) -> None:
    for file, source in lazy_modules.items():
        assert _read_table(source) == _read_imports_for_type_checkers(source), file


@pytest.mark.slow
def test_a_module_uses_its_lazy_names_only_in_annotations(lazy_modules: dict[Path, str]) -> None:
    """Python does not ask `__getattr__` for a global name, and no type checker would notice the `NameError`."""
    for file, source in lazy_modules.items():
        used = set(_find_used_globals(symtable.symtable(source, str(file), "exec")))
        assert used & {name for _, name in _read_table(source)} == set(), file


def _read_table(source: str) -> set[tuple[str, str]]:
    """Return the module and the name of each entry in the call of `lazy_exports`."""
    calls = [node.value for node in ast.parse(source).body if isinstance(node, ast.Expr)]
    [call] = [call for call in calls if isinstance(call, ast.Call) and ast.unparse(call.func) == "lazy_exports"]
    return {(module, name) for module, names in ast.literal_eval(call.args[1]).items() for name in names}


def _read_imports_for_type_checkers(source: str) -> set[tuple[str | None, str]]:
    """Return the module and the name of each import below `if TYPE_CHECKING:`."""
    imported = set()
    for block in filter(is_for_type_checkers, ast.parse(source).body):
        for statement in block.body:
            assert isinstance(statement, ast.ImportFrom), "only `from module import name` can be lazy"
            imported |= {(statement.module, alias.asname or alias.name) for alias in statement.names}
    return imported


def _find_used_globals(scope: symtable.SymbolTable) -> Iterator[str]:
    yield from (each.get_name() for each in scope.get_symbols() if each.is_global() and each.is_referenced())
    for inner in scope.get_children():
        yield from _find_used_globals(inner)
