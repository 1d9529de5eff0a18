"""Projects of several files, which a test writes, imports and prepares."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from textwrap import dedent
from typing import Any

import pytest

from app_framework.boot.graph import import_changes
from app_framework.testing import ContextRunner

HEADER = "from app_framework import *\n"
"""The first line of each module, so that the text of a test begins at line 2."""


@dataclass
class Project:
    """The working folder, whose modules can be imported."""

    folder: Path

    def write(self, files: Mapping[str, str]) -> None:
        """Write files by their relative paths."""
        for name, text in files.items():
            path = self.folder / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(HEADER * name.endswith(".py") + dedent(text).lstrip("\n"), encoding="utf-8")
        importlib.invalidate_caches()

    def load(self, module: str = "main") -> Any:
        """Import a module."""
        return importlib.import_module(module)

    def runner(self, module: str = "main") -> ContextRunner:
        """Return a runner for the `app` of a module, without starters."""
        return ContextRunner.of(self.load(module).app).auto()

    def web_runner(self) -> ContextRunner:
        """Return a runner for `main:app` with routes, but without a port."""
        return ContextRunner.of(self.load().app).only("web").properties({"server.enabled": False})


def open_project(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Project]:
    """Yield an empty project for a fixture, and forget its modules afterwards."""
    monkeypatch.chdir(folder)
    monkeypatch.syspath_prepend(folder)
    # A scan looks for routers in every module that is no library, and the hundreds of this suite are not the project's.
    monkeypatch.setattr(import_changes, "_LIBRARIES", (*import_changes._LIBRARIES, str(Path(__file__).parents[1])))
    yield Project(folder)
    own = {path.stem for path in folder.iterdir()} - {"tests"}
    for name in [name for name in sys.modules if name.partition(".")[0] in own]:
        del sys.modules[name]
