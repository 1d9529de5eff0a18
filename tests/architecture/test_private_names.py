"""The private names of libraries that the framework uses. Their versions have upper bounds in pyproject.toml."""

import re
import tomllib
from importlib import import_module
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from tests.architecture.source_tree import ROOT

# Many are attributes of instances, so the test looks for them in the source of their modules.
PRIVATE_NAMES = {
    "aiosqlite": {"aiosqlite.core": "_conn _connection _connection_worker_thread _STOP_RUNNING_SENTINEL"},
    "alembic": {
        "alembic.runtime.migration": "_transaction",
        "alembic.script.base": "_upgrade_revs",
        "alembic.script.revision": "_all_down_revisions",
    },
    "asyncpg": {"asyncpg.connection": "_cancel _transport"},
    "dependency-injector": {"dependency_injector.wiring": "_patched_registry _callables"},
    "pymysql": {"pymysql.cursors": "_result"},
    "sqlalchemy": {
        "sqlalchemy.orm.session": "_flushing",
        "sqlalchemy.pool.impl": "_do_return_conn _dec_overflow",
        "sqlalchemy.sql.schema": "_create_rule _creation_order _ddl_if _type_bound",
        "sqlalchemy.sql.type_api": "_variant_mapping",
    },
}


@pytest.mark.parametrize("library", PRIVATE_NAMES)
def test_a_library_still_has_its_private_names(library: str) -> None:
    for module, names in PRIVATE_NAMES[library].items():
        source = Path(import_module(module).__file__).read_text(encoding="utf-8")
        assert set(names.split()) - set(re.findall(r"\b_\w+", source)) == set(), module


def test_these_libraries_have_upper_bounds() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    requirements = map(Requirement, [*project["dependencies"], *project["optional-dependencies"]["sql"]])
    capped = {each.name for each in requirements if any(bound.operator == "<" for bound in each.specifier)}
    assert set(PRIVATE_NAMES) - capped == {"asyncpg"}  # which no starter installs
