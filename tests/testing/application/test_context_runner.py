"""`ContextRunner`: applications in tests, alone or shared, whole or in part."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

import pytest

from app_framework import Application, component
from app_framework.boot.config.app_properties import AppProperties
from app_framework.errors import FrameworkError
from app_framework.olap import Manager
from app_framework.testing import ContextRunner
from app_framework.testing.application import runner as runner_module
from app_framework.web import WebApp

pytestmark = pytest.mark.slow


@component
class Stock:
    """Counts its instances, so that a test sees how many applications were started."""

    created = 0

    def __init__(self) -> None:
        type(self).created += 1
        self.items = 0

    async def add(self, items: int) -> int:
        await asyncio.sleep(0)
        self.items += items
        return self.items


@pytest.fixture(autouse=True)
def count(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Stock, "created", 0)


def shop(**properties: object) -> ContextRunner:
    return ContextRunner(sources=[Stock]).properties({"app.name": "cached", **properties})


def test_equal_configurations_share_one_application() -> None:
    first = shop().cached()
    assert shop().cached() is first
    assert shop(debug=True).cached() is not first
    assert Stock.created == 2
    shop().discard()  # this test has changed its state
    assert shop().cached() is not first
    assert Stock.created == 3
    runner_module.close_cached()
    with pytest.raises(FrameworkError, match="does not exist"):
        first[Stock]


def test_the_number_of_shared_applications_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner_module, "CACHED_MAX", 2)
    runner_module.close_cached()
    a, b, names = shop().cached(), shop(debug=True).cached(), []
    assert shop().cached() is a  # b is now the one that was not used for the longest time
    c = shop(**{"app.version": "3"}).cached()
    for context in (a, b, c):
        try:
            names.append(context[Stock].items)
        except FrameworkError:
            names.append(-1)
    assert names == [0, -1, 0]
    runner_module.close_cached()


def test_a_plain_test_calls_coroutines_of_the_application() -> None:
    with shop().run() as context:
        assert context.call(context[Stock].add(3)) == 3

        async def nested() -> None:
            context.call(context[Stock].add(1))

        with pytest.raises(FrameworkError, match="write `await` instead"):
            context.call(nested())
    with pytest.raises(FrameworkError, match="not running"):
        context.call(asyncio.sleep(0))


def test_a_part_of_the_installed_starters_is_enough() -> None:
    runner = ContextRunner(sources=[Stock]).only("web", "security").yaml("database: {path: ':memory:'}")
    with runner.properties({"server.enabled": False}).run() as context:
        assert context.all(WebApp)
        assert context.all(Manager) == []
    with pytest.raises(ValueError, match=r"no auto-configuration 'wbe' is installed. Did you mean: web"):
        ContextRunner().only("wbe")


def test_the_config_folder_beside_the_module_is_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """As `af run` does, with its profiles."""
    (tmp_path / "config").mkdir()
    (tmp_path / "application.yml").write_text("info: {where: here, port: 1}")
    (tmp_path / "config" / "application-prod.yml").write_text("info: {where: prod}")
    (tmp_path / "cellar.py").write_text("from app_framework import Application\napp = Application('cellar')")
    monkeypatch.syspath_prepend(tmp_path)
    import cellar  # type: ignore[import-not-found]

    monkeypatch.delitem(sys.modules, "cellar")
    application: Application = cellar.app
    environment = ContextRunner.of(application).profiles("prod").prepare().environment
    assert environment.get("info") == {"where": "prod", "port": 1}


def test_the_real_application_has_the_files_of_the_current_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Those that `af run` reads, and none of its data."""
    (tmp_path / "application.yml").write_text("app: {version: 1}")
    (tmp_path / "config").mkdir()
    (tmp_path / "config" / "application-eu.yml").write_text("app: {version: 2}")
    packaged = tmp_path / "shop"
    packaged.mkdir()
    (packaged / "application.yml").write_text("app: {name: shop, version: 0}")
    monkeypatch.chdir(tmp_path)
    runner = ContextRunner.of(Application(directory=packaged)).properties({"server.enabled": False})
    for profiles, version in (((), 1), (("eu",), 2)):
        with runner.profiles(*profiles).run() as context:
            assert (context.application_name, context.environment.get("app.version")) == ("shop", version)
            assert not context.environment.bind(AppProperties).data_dir.is_relative_to(tmp_path)
    assert not (tmp_path / ".app").exists()
