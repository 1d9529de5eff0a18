"""What the tests of starts and stops share."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from app_framework.boot import lifecycle
from app_framework.testing.virtual_time import run_virtually
from tests.boot.projects import Project, open_project


@pytest.fixture
def virtual_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """Start applications in virtual time. Their time limits then mean the same on a slow machine."""
    monkeypatch.setattr(asyncio, "run", lambda main: run_virtually(lambda: main))
    clock = SimpleNamespace(monotonic=lambda: asyncio.get_running_loop().time())
    monkeypatch.setattr(lifecycle, "time", clock)


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Project]:
    """An empty project, whose modules are forgotten after the test."""
    yield from open_project(tmp_path, monkeypatch)
