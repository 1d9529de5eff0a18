"""The starters of 0.3 load on this version of the framework, also beside new ones."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import httpx
import pytest

from tests.starters.installation import ROOT, Installation, Installer, build_wheel

pytestmark = pytest.mark.installed

RELEASE = "22e24a60"


def test_released_starters_configure_the_same_as_new_ones(installer: Installer, tmp_path: Path) -> None:
    archive = subprocess.run(["git", "archive", RELEASE, "starters"], cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip("needs the history of the repository: git fetch --unshallow")
    subprocess.run(["tar", "-x", "-C", str(tmp_path)], input=archive.stdout, check=True)
    released = {each.name: build_wheel(each, tmp_path / "wheels") for each in (tmp_path / "starters").iterdir()}
    installation = Installation(tmp_path / "environment")
    installation.add(f"{installer.framework}[server,sql]")

    def install_and_list(*wheels: Path) -> dict[str, list[str]]:
        installation.add("--no-deps", *map(str, wheels))
        listed = json.loads(installation.run(tmp_path, "af", "starters", "-o", "json"))
        return {each["name"]: each["autoConfigurations"] for each in listed}

    new = install_and_list(*(installer.starters[name] for name in released))
    assert new["app-framework-starter-web"] == ["company-login", "login", "security", "web"]
    assert install_and_list(*released.values()) == new
    assert install_and_list(installer.starters["studio"]) == new
    with installation.start(tmp_path, "--server.port=0", "--sql-endpoint.port=0") as node:
        assert httpx.get(f"{node.url}/studio/cubes").is_success
