"""Fixtures for the tests of the test tools."""

import pytest


@pytest.fixture
def sql_starter(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> None:
    """Announce the starter `sql`, which the development environment does not install."""
    (folder := tmp_path_factory.mktemp("site") / "counter-1.dist-info").mkdir()
    (folder / "METADATA").write_text("Name: counter\nVersion: 1\n")
    (folder / "entry_points.txt").write_text(
        "[app_framework.auto_configuration]\nsql = app_framework.sql.autoconfigure:SqlAutoConfiguration\n"
    )
    monkeypatch.syspath_prepend(folder.parent)
