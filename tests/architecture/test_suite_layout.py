"""The tests can be found from the source, and each file can be read and run alone."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.architecture.source_tree import ROOT

pytestmark = pytest.mark.slow

IMPORT = re.compile(r"^\s*(?:from (tests[\w.]*) import (\([^)]*\)|.*)|import (tests[\w.]*))", re.MULTILINE)
CODE = re.compile(r"\b[AFJQRS]A\d+\b|\btest_[a-z]{1,2}\d+[a-z]?_")
OF_THE_WHOLE_PROJECT = {
    *("acceptance", "architecture", "benchmarks", "compatibility", "docs", "javascript", "platforms", "sample_app"),
    *("starters", "typing", "acceptance/deployment", "olap/matrix", "sql_endpoint/differential"),
}
"""The folders whose tests belong to no single package."""


def find_imports_of_tests(root: Path) -> list[str]:
    return [
        f"{path.relative_to(root).as_posix()} imports {target}"
        for folder in ("tests", "benchmarks")
        for path in (root / folder).rglob("*.py")
        for package, names, module in IMPORT.findall(path.read_text(encoding="utf-8"))
        for target in (package or module, *(f"{package}.{each}" for each in re.findall(r"\w+", names)))
        if target.rpartition(".")[2].startswith("test_")
    ]


def test_no_test_file_is_imported() -> None:
    assert find_imports_of_tests(ROOT) == [], "move what they share to conftest.py or a support module"


@pytest.mark.parametrize(
    "line", ["from tests.test_a import client", "import tests.test_a as a", "from tests import (\n    test_a,\n)"]
)
def test_every_form_of_such_an_import_is_found(tmp_path: Path, line: str) -> None:
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/test_b.py").write_text(line)
    assert find_imports_of_tests(tmp_path) == ["tests/test_b.py imports tests.test_a"]


def test_each_folder_of_tests_mirrors_a_package() -> None:
    folders = {path.parent.relative_to(ROOT / "tests").as_posix() for path in (ROOT / "tests").rglob("test_*.py")}
    assert {each for each in folders - OF_THE_WHOLE_PROJECT if not (ROOT / "app_framework" / each).is_dir()} == set()


def test_no_test_cites_a_code_instead_of_its_claim() -> None:
    files = [*(ROOT / "tests").rglob("*.py"), *(ROOT / "sample_app").rglob("test_*.py")]
    cited = {path.name: codes for path in files if (codes := CODE.findall(path.read_text(encoding="utf-8")))}
    assert cited == {}
