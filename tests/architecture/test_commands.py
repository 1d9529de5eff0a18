"""The commands that the README and CONTRIBUTING promise exist, and say what they do."""

from __future__ import annotations

import re
import shutil
import subprocess

import pytest
import yaml

from tests.architecture.source_tree import ROOT


@pytest.fixture(scope="module")
def help_page() -> str:
    if shutil.which("make") is None:
        pytest.skip("needs make: apt-get install make")
    return subprocess.run(["make", "help"], cwd=ROOT, capture_output=True, text=True, check=True, timeout=300).stdout


def test_every_make_command_in_the_pages_exists(help_page: str) -> None:
    pages = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", *(ROOT / "docs").rglob("*.md")]
    text = "\n".join(page.read_text(encoding="utf-8") for page in pages)
    assert set(re.findall(r"`make ([a-z-]+)", text)) <= set(re.findall(r"^  make (\S+)", help_page, re.MULTILINE))


def test_the_workflow_has_a_job_for_each_part_of_ci() -> None:
    workflow = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text(encoding="utf-8"))
    script = (ROOT / ".ci/run").read_text(encoding="utf-8")
    (parts,) = re.findall(r"^parts=\((.*)\)", script, re.MULTILINE)
    handled = re.findall(r"^([a-z-]+)\)$", script, re.MULTILINE)
    assert workflow["jobs"]["run"]["strategy"]["matrix"]["part"] == parts.split() == handled
