"""Only its owner can enter the data folder, whichever component writes there first."""

import os
import stat
import sys

import pytest

from app_framework._internal.files.disk import hold_data_folder
from app_framework.boot import Environment, bean
from app_framework.boot.config.app_properties import AppProperties
from app_framework.cli.schema_file import DEFAULT_PLACE, write_schema
from app_framework.testing import ContextRunner

pytestmark = [pytest.mark.promise, pytest.mark.skipif(sys.platform == "win32", reason="Windows has no modes")]


@pytest.fixture(autouse=True)
def usual_umask():
    before = os.umask(0o022)
    yield
    os.umask(before)


def read_mode(path):
    return stat.S_IMODE(path.stat().st_mode)


class Notes: ...


@bean
def notes(environment: Environment) -> Notes:
    (environment.bind(AppProperties).data_dir / "notes").mkdir(parents=True)
    return Notes()


def test_the_folder_is_private_before_a_component_writes_there(tmp_path):
    folder = tmp_path / "nodes" / "shop"
    with ContextRunner(sources=[notes]).properties({"app.data-dir": str(folder)}).run():
        pass
    assert (read_mode(folder), read_mode(folder.parent)) == (0o700, 0o755)


def test_a_node_that_stores_nothing_leaves_nothing(tmp_path):
    with ContextRunner().properties({"app.data-dir": str(tmp_path / ".app" / "shop")}).run():
        assert read_mode(tmp_path / ".app") == 0o700
    assert not any(tmp_path.iterdir())


def test_an_empty_folder_stays_while_another_worker_runs(tmp_path):
    first = hold_data_folder(tmp_path / "shop")
    first.__enter__()
    with hold_data_folder(tmp_path / "shop"):
        first.__exit__(None, None, None)
        assert read_mode(tmp_path / "shop") == 0o700


def test_a_folder_that_exists_is_left_as_it_is(tmp_path):
    (tmp_path / "volume").mkdir(mode=0o750)
    with hold_data_folder(tmp_path / "volume"):
        pass
    assert read_mode(tmp_path / "volume") == 0o750


def test_the_schema_of_a_new_project_does_not_open_the_folder_of_its_database(tmp_path):
    write_schema(ContextRunner().prepare().environment, tmp_path / DEFAULT_PLACE)
    assert read_mode(tmp_path / ".app") == 0o700


def test_a_new_folder_of_the_analytic_database_is_private(tmp_path):
    settings = {
        "database.path": str(tmp_path / "cubes" / "shop.duckdb"),
        "database.tables.sales.columns": {"id": "int"},
    }
    with ContextRunner().only("database").properties(settings).run():
        assert read_mode(tmp_path / "cubes") == 0o700
