"""The real installations that the tests of this folder share."""

from __future__ import annotations

import pytest

from tests.starters.installation import Installer


@pytest.fixture(scope="session")
def installer(tmp_path_factory: pytest.TempPathFactory) -> Installer:
    return Installer(tmp_path_factory.mktemp("installations"))
