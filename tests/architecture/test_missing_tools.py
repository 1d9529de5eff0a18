"""A missing tool skips only the tests that need it, and fails them only on request."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.architecture.source_tree import ROOT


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
