"""Requests read cubes only through a manager that knows the rules for their user."""

from __future__ import annotations

import ast

import pytest

from tests.architecture.source_tree import ROOT

pytestmark = pytest.mark.slow

KNOWN = {"_find_whole", "_naming_cube_route", "cube_lineage", "delete_rows"}
"""The functions that take the manager from the context.

Callers of the first one ask it for the cubes of each user. The others read only names of cubes, tables and columns.
"""


def test_routes_take_the_manager_from_the_request() -> None:
    """`Autowired[Manager]` gives a handler the cubes that the sender of a request may read."""
    found = set()
    source = ROOT / "app_framework"
    for file in (*source.glob("*/http/*.py"), *source.glob("studio/*.py")):
        for function in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
            if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
                found |= {function.name for node in ast.walk(function) if _takes_manager(node)}
    assert found == KNOWN


def _takes_manager(node: ast.AST) -> bool:
    """Return whether code looks the manager up, as ``context[Manager]`` or ``context.get(Manager)`` do."""
    if isinstance(node, ast.Subscript):
        return "context" in ast.unparse(node.value) and "anager" in ast.unparse(node.slice)
    return (
        isinstance(node, ast.Call)
        and "context." in ast.unparse(node.func)
        and any("anager" in ast.unparse(argument) for argument in node.args)
    )
