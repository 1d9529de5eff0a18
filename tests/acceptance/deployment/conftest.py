"""One builder for all tests, so that the libraries of an image are installed once."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.acceptance.deployment.images import Builder, open_builder
from tests.acceptance.deployment.programs import run_program


@pytest.fixture(scope="session")
def builder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Builder]:
    with open_builder(tmp_path_factory.mktemp("buildah")) as found:
        yield found


@pytest.fixture(scope="session")
def new_project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The project `shop`, as `af new` writes it. Tests change only copies of it."""
    folder = tmp_path_factory.mktemp("new")
    run_program(sys.executable, "-m", "app_framework", "new", "shop", folder=folder)
    return folder / "shop"


@pytest.fixture
def project(new_project: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(new_project, tmp_path / "shop"))
