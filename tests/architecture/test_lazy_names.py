"""Names that are imported on first use still work with type checkers, and are not used before they exist."""

from __future__ import annotations

import ast
import re
import symtable
from collections.abc import Iterator
from pathlib import Path

import pytest

import app_framework
from tests.architecture.source_tree import is_lazy_block

PACKAGE = Path(app_framework.__file__).parent


def test_no_package_shows_type_checkers_a_fallback_that_accepts_every_name() -> None:
    visible = re.compile(r"^(def )?__getattr__", re.MULTILINE)
    assert [file for file in PACKAGE.rglob("__init__.py") if visible.search(file.read_text(encoding="utf-8"))] == []


@pytest.mark.slow
def test_a_module_uses_its_lazy_names_only_in_annotations() -> None:
    """Python does not ask `__getattr__` for a global name, and no type checker would notice the `NameError`."""
    blocks = 0
    for file in PACKAGE.rglob("*.py"):
        source = file.read_text(encoding="utf-8")
        for block in filter(is_lazy_block, ast.parse(source).body if "lazy_exports" in source else ()):
            imports = [each for each in block.body if isinstance(each, ast.ImportFrom)]
            assert imports == block.body, f"{file}: only `from module import name` can be lazy"
            lazy = {alias.asname or alias.name for each in imports for alias in each.names}
            assert lazy & set(_find_used_globals(symtable.symtable(source, str(file), "exec"))) == set(), file
            blocks += 1
    assert blocks


def _find_used_globals(scope: symtable.SymbolTable) -> Iterator[str]:
    yield from (each.get_name() for each in scope.get_symbols() if each.is_global() and each.is_referenced())
    for inner in scope.get_children():
        yield from _find_used_globals(inner)
