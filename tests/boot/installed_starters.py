"""A folder of installed distributions, to which a test adds starters."""

from __future__ import annotations

import importlib.metadata
import sys
from pathlib import Path

import pytest

from app_framework.boot.starters import Installed, discover_starters


class Site:
    """A folder of installed distributions, as pip would lay it out."""

    def __init__(self, root: Path) -> None:
        self.root = root

    def install(self, name: str, *points: str, version: str = "1.0", requires: str = "") -> None:
        """Install a distribution that announces auto-configurations."""
        folder = self.root / f"{name.replace('-', '_')}-{version}.dist-info"
        folder.mkdir(parents=True)
        requirement = f"Requires-Dist: {requires}\n" if requires else ""
        folder.joinpath("METADATA").write_text(
            f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\nSummary: The {name}\n{requirement}\n"
        )
        lines = "\n".join(points)
        folder.joinpath("entry_points.txt").write_text(f"[app_framework.auto_configuration]\n{lines}\n")

    def module(self, name: str, text: str) -> None:
        """Install a module."""
        self.root.joinpath(f"{name}.py").write_text(text)

    def discover(self) -> Installed:
        """Return what the framework finds there."""
        return discover_starters(importlib.metadata.distributions(path=[str(self.root)]))


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    """Return an empty folder of distributions that can be imported from."""
    monkeypatch.syspath_prepend(str(tmp_path))
    for name in ("acme_starter", "broken_starter", "zeta_starter"):
        monkeypatch.delitem(sys.modules, name, raising=False)
    return Site(tmp_path)


ACME = """
from app_framework import auto_configuration

@auto_configuration()
class AcmeAutoConfiguration:
    "The starter of Acme."
"""
