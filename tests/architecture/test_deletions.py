"""Only `delete_data` deletes data files. Every other deletion, move or overwrite is listed with its reason."""

from __future__ import annotations

import ast
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.architecture.source_tree import modules

LISTED = Path(__file__).with_name("deletions.txt")
ALWAYS = {"unlink", "rmtree", "truncate", "ftruncate", "delete_dir", "delete_dir_contents", "delete_file", "O_TRUNC"}
OF_MODULES = {"os": {"remove", "replace", "rename", "renames"}, "shutil": {"move", "copy", "copy2", "copyfile"}}
MOVES = {"replace", "rename"}
WRITES = {"write_bytes", "write_text", "replace_file", "rename_over"}
STORING = {"storage", "documents", "tables", "cluster", "backup", "feeds", "database", "files", "_internal"}
"""The packages with data files. There, overwriting counts, too, and so do methods that only look like moves."""
SUSPECT = re.compile("|".join([*ALWAYS, "shutil", r"os\.re", "from os "]).encode())


def find_deletions(parent: ast.AST, *, is_storing: bool, function: str = "") -> Iterator[str]:
    """Yield the function around each place that may delete, replace or empty a file."""
    for node in ast.iter_child_nodes(parent):
        if deletes(node) or (is_storing and overwrites(node)):
            yield function
        is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        yield from find_deletions(node, is_storing=is_storing, function=function or (node.name if is_function else ""))


def deletes(node: ast.AST) -> bool:
    if isinstance(node, ast.ImportFrom) and node.module in OF_MODULES:
        return any(each.name in ALWAYS | OF_MODULES[node.module] for each in node.names)
    if isinstance(node, ast.Attribute):
        return node.attr in ALWAYS or node.attr in OF_MODULES.get(getattr(node.value, "id", ""), ())
    return False


def overwrites(node: ast.AST) -> bool:
    if not isinstance(node, ast.Call):
        return name_of(node) in WRITES
    if name_of(node.func) == "open":
        given = [*node.args, *(each.value for each in node.keywords)]
        return any(isinstance(each, ast.Constant) and each.value in ("w", "wb", "w+", "w+b", "wb+") for each in given)
    called, *arguments = node.args if name_of(node.func) in ("to_thread", "partial") else [node.func, *node.args]
    return isinstance(called, ast.Attribute) and called.attr in MOVES and len(arguments) == 1  # `str.replace` has two


def name_of(node: ast.AST) -> str:
    return getattr(node, "attr", "") or getattr(node, "id", "")


def count_places() -> Counter[str]:
    return Counter(
        f"{module.local_name}:{function}"
        for module in modules()
        if module.package in STORING or (module.package != "testing" and SUSPECT.search(module.path.read_bytes()))
        for function in find_deletions(ast.parse(module.path.read_bytes()), is_storing=module.package in STORING)
    )


@pytest.mark.slow
def test_no_other_place_deletes_replaces_or_empties_a_data_file() -> None:
    lines = (line.split() for line in LISTED.read_text().splitlines() if line and not line.startswith("#"))
    listed, found = Counter({place: int(count) for place, count in lines}), count_places()
    assert not found - listed, f"use delete_data, or list the place in {LISTED.name} if its file has no stored data"
    assert not listed - found, f"remove the place from {LISTED.name}"


@pytest.mark.parametrize(
    "code",
    [
        "path.unlink()",
        "to_thread(shutil.rmtree, folder)",
        "os.remove(path)",
        "from os import remove",
        "new.replace(path)",
        "to_thread(new.rename, path)",
        "path.write_bytes(b'')",
        "open(path, mode='wb')",
    ],
)
def test_each_way_to_lose_a_file_is_found(code: str) -> None:
    assert [*find_deletions(ast.parse(f"def tidy(): {code}"), is_storing=True)] == ["tidy"]
