"""The plans for the arguments of handlers, with the oldest and the newest FastAPI that the framework allows."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.examples import sample
from tests.starters.installation import ROOT, Installation, Installer

pytestmark = pytest.mark.installed


@pytest.mark.parametrize("resolution", sample(1, ["highest", "lowest-direct"]))
def test_generated_requests_get_the_bytes_of_plain_fastapi(
    installer: Installer, tmp_path: Path, resolution: str
) -> None:
    (allowed,) = re.findall(r'"(fastapi>=[^"]+)"', (ROOT / "pyproject.toml").read_text("utf-8"))
    installation = Installation(tmp_path / "environment")
    installation.add(str(installer.framework), str(installer.starters["web"]), str(installer.starters["test"]))
    no_lock = tmp_path / "empty.lock"
    no_lock.touch()
    installation.add(allowed, f"--resolution={resolution}", "--upgrade-package=fastapi", lock=no_lock)
    version = installation.run(tmp_path, "python", "-c", "import fastapi; print(fastapi.__version__)")
    oldest = allowed.removeprefix("fastapi>=").partition(",")[0]
    assert resolution == "highest" or version.startswith(oldest), version
    script = ROOT / "tests" / "web" / "request_scope" / "generated_routes.py"
    planned = installation.run(tmp_path, "python", str(script), "2").splitlines()[-1]
    assert int(planned) > 200
