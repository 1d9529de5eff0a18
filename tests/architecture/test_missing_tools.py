"""A missing tool skips only the tests that need it, and fails them only on request."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.architecture.source_tree import ROOT

SKIP = re.compile(r"\b(importorskip|skipif|pytest\.skip|mark\.skip|SkipTest|needs_chromium)\b")
IMPORT = re.compile(r"^\s*(?:from (tests[\w.]*) import (\([^)]*\)|.*)|import (tests[\w.]*))", re.MULTILINE)


def find_imports_of_skipping_tests(root: Path) -> list[str]:
    sources = {
        ".".join(path.relative_to(root).with_suffix("").parts): path.read_text(encoding="utf-8")
        for folder in ("tests", "benchmarks")
        for path in (root / folder).rglob("*.py")
    }
    return [
        f"{name} imports {target}"
        for name, source in sources.items()
        for package, names, module in IMPORT.findall(source)
        for target in (package or module, *(f"{package}.{each}" for each in re.findall(r"\w+", names)))
        if ".test_" in target and SKIP.search(sources.get(target, ""))
    ]


def test_no_test_imports_from_a_test_module_that_can_skip_itself() -> None:
    assert find_imports_of_skipping_tests(ROOT) == [], "move what they share to conftest.py or a support module"


@pytest.mark.parametrize(
    "line", ["from tests.test_a import client", "import tests.test_a as a", "from tests import (\n    test_a,\n)"]
)
def test_every_form_of_such_an_import_is_found(tmp_path: Path, line: str) -> None:
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/test_a.py").write_text('pytest.importorskip("chdb")')
    (tmp_path / "tests/test_b.py").write_text(line)
    assert find_imports_of_skipping_tests(tmp_path) == ["tests.test_b imports tests.test_a"]


@pytest.mark.slow
@pytest.mark.parametrize(("mode", "result"), [("", "1 skipped"), ("required", "1 failed")])
def test_only_our_own_variable_turns_a_skip_into_a_failure(tmp_path: Path, mode: str, result: str) -> None:
    (tmp_path / "test_a.py").write_text('import pytest\ndef test_a(): pytest.skip("needs a tool: install it")')
    (tmp_path / "conftest.py").write_text("from tests.conftest import pytest_runtest_makereport")
    environ = {**os.environ, "CI": "true", "SUITE_TOOLS": mode, "PYTHONPATH": str(ROOT)}
    command = [sys.executable, "-m", "pytest"]
    assert (
        result in subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, check=False).stdout
    )
