"""Names that are imported on first use still work with type checkers and in zip files."""

from __future__ import annotations

import re
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

import app_framework

PACKAGE = Path(app_framework.__file__).parent


def test_no_package_shows_type_checkers_a_fallback_that_accepts_every_name() -> None:
    visible = re.compile(r"^(def )?__getattr__", re.MULTILINE)
    assert [file for file in PACKAGE.rglob("__init__.py") if visible.search(file.read_text(encoding="utf-8"))] == []


@pytest.mark.processes
def test_the_client_is_imported_from_a_zip_file_with_the_line_ends_of_windows(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "all.zip", "w") as archive:
        for file in PACKAGE.rglob("*.py"):
            archive.writestr(
                file.relative_to(PACKAGE.parent).as_posix(), file.read_text(encoding="utf-8").replace("\n", "\r\n")
            )
    code = "import sys; sys.path.insert(0, 'all.zip')\n"
    code += "from app_framework.client import connect; print(connect.__code__)"
    assert "all.zip" in subprocess.check_output([sys.executable, "-c", code], cwd=tmp_path, text=True)
