"""Only `_internal/system` knows the operating system, and no file depends on the defaults of its host."""

from __future__ import annotations

import ast
import re

import pytest

from tests.architecture.source_tree import ROOT

pytestmark = pytest.mark.slow

SOURCES = {
    path.relative_to(ROOT).as_posix(): path.read_text(encoding="utf-8")
    for path in (ROOT / "app_framework").rglob("*.py")
}
OF_ONE_SYSTEM = re.compile(
    r"sys\.platform|os\.(?:name\b|fsync\(|kill\(|gete?uid|sysconf)|import (?:fcntl|mimetypes|msvcrt|resource)\b"
    r"|signal\.SIG(?!INT|TERM|_)\w+|PRAGMA synchronous|pass_fds|preexec_fn"
)


def test_one_package_knows_the_operating_system() -> None:
    found = {name: OF_ONE_SYSTEM.findall(text) for name, text in SOURCES.items() if "/_internal/system/" not in name}
    assert {name: words for name, words in found.items() if words} == {}


def test_text_files_name_their_encoding_and_line_ends() -> None:
    assert [
        (name, node.lineno, missing)
        for name, text in SOURCES.items()
        if re.search(r"\.(read_text|write_text|open)\(", text)
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Call) and (missing := list_missing_arguments(node))
    ] == []


def list_missing_arguments(call: ast.Call) -> list[str]:
    match getattr(call.func, "attr", ""), call.args:
        case ("read_text", []) | ("open", [ast.Constant("r")]):
            needed = ["encoding"]
        case ("write_text", [_]) | ("open", [ast.Constant("w" | "a" | "a+" | "x") | ast.IfExp(body=ast.Constant("w"))]):
            needed = ["encoding", "newline"]
        case _:
            needed = []
    return [name for name in needed if name not in {each.arg for each in call.keywords}]
