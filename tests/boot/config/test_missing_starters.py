"""Settings whose starter is missing name it, wherever they are written. `tests/starters` has real installations."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from app_framework import ConfigProperties, auto_configuration
from app_framework.boot import Environment
from app_framework.boot.starters import Installed, auto_configuration_of
from app_framework.testing import ContextRunner

LENIENT = "app.config.unknown: warn\n"


def load(folder: Path, **sources: Any) -> Environment:
    environment = Environment.load(directory=folder, **sources)
    environment.claim(())
    return environment


@pytest.mark.parametrize(
    "sources",
    [
        {"inline": LENIENT + "security.users.ana.password: secret"},
        {"inline": LENIENT, "arguments": ["--security.users.ana.password=secret"]},
        {"environ": {"APP_SECURITY_USERS_ANA_PASSWORD": "secret"}},
    ],
)
def test_security_without_its_starter_is_always_refused(sources: dict[str, Any], tmp_path: Path) -> None:
    (problem,) = load(tmp_path, **sources).problems
    assert "app-framework-starter-web" in problem.message
    assert "pip install" in problem.action


@pytest.mark.parametrize(
    ("name", "starter"),
    [("APP_SQL_URL", "sql"), ("APP_SQL_ENDPOINT_PORT", "sql-endpoint"), ("APP_SECURITY_LEVEL", "web")],
)
def test_a_variable_without_its_starter_is_a_warning(name: str, starter: str, tmp_path: Path) -> None:
    environment = load(tmp_path, environ={name: "1"})
    (warning,) = environment.warnings
    assert f"app-framework-starter-{starter}," in warning.message
    assert environment.problems == ()


class ArchiveProperties(ConfigProperties, prefix="documents"):
    folder: str = ""


@auto_configuration(properties=[ArchiveProperties], defaults={"management.endpoints.web.base-path": "/manage"})
class ArchiveAutoConfiguration:
    """A starter of others."""


def test_sections_and_defaults_of_other_starters_need_none_of_ours(monkeypatch: pytest.MonkeyPatch) -> None:
    installed = Installed((), (auto_configuration_of(ArchiveAutoConfiguration),))
    monkeypatch.setattr("app_framework.boot.context.discover_starters", lambda: installed)
    runner = ContextRunner().installed().yaml("documents.folder: here\nmanagement.endpoint.prometheus.access: none")
    assert [each.key for each in runner.prepare().environment.warnings] == ["management.endpoint.prometheus"]
