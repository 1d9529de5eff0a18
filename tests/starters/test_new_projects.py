"""Each template of `af new` works in the smallest installation that gets it."""

from __future__ import annotations

from pathlib import Path

import httpx
import pytest

from tests.examples import sample
from tests.starters.installation import Installer, build_wheel

pytestmark = pytest.mark.installed

QUIET = ("--server.port=0", "--management.watchdog.enabled=false")
"""The watchdog would warn about a busy machine."""


@pytest.mark.parametrize("starters", sample(2, ["web", "studio+sql", "web+sql", "web+olap", "server"]))
def test_a_new_application_starts_without_a_warning(starters: str, installer: Installer, tmp_path: Path) -> None:
    installation = installer.install(*starters.split("+"))
    installation.run(tmp_path, "af", "new", "shop", *["--sql"] * ("sql" in starters))
    with installation.start(tmp_path / "shop", "main:app", *QUIET) as node:
        assert httpx.get(f"{node.url}/actuator/health").json()["status"] == "UP"
        assert httpx.get(f"{node.url}/cubes").is_success == (starters not in ("web", "web+sql"))
    assert node.warnings() == []


def test_a_new_starter_starts_without_a_warning(installer: Installer, tmp_path: Path) -> None:
    installer.install().run(tmp_path, "af", "new", "--starter", "greeting")
    installation = installer.install(libraries=[str(build_wheel(tmp_path / "greeting", tmp_path))])
    (tmp_path / "application.yml").write_text("greeting: {greeting: welcome}")
    with installation.start(tmp_path, QUIET[1]) as node:
        pass
    assert "greeting-starter" in node.log.read_text()
    assert node.warnings() == []
