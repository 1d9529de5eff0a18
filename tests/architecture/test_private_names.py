"""The private names that files use: few of the framework's own, and those of libraries with upper bounds."""

import json
import re
import subprocess
import sys
import tomllib
from importlib import import_module
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from tests.architecture.source_tree import PACKAGE, ROOT, modules

EXEMPTIONS_MAX = 150
EXTENDING_LIBRARIES = ("app_framework/messaging/nats_client.py", "app_framework/testing/simulation")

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


@pytest.mark.slow
def test_few_uses_of_private_members_are_exempt_from_the_linter() -> None:
    options = ["--select=SLF001", "--ignore-noqa", "--config=lint.per-file-ignores={}", "--output-format=json"]
    command = [sys.executable, "-m", "ruff", "check", "--exit-zero", "--no-cache", *options, PACKAGE]
    command.append(f"--extend-exclude={','.join(EXTENDING_LIBRARIES)}")
    uses = json.loads(subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout)
    assert 0 < len(uses) <= EXEMPTIONS_MAX


@pytest.mark.slow
def test_no_module_imports_a_private_name_of_another() -> None:
    """The rule of ruff for this is a preview, and overlooks imports within one package."""
    imports = re.compile(rf"^ *from {PACKAGE}\S* import (\([^)]*\)|.*)", re.MULTILINE)
    private = re.compile(r"(?<!as )\b_[A-Za-z]\w*")
    found = [
        f"{module.name}: {name}"
        for module in modules()
        for names in imports.findall(module.path.read_text(encoding="utf-8"))
        for name in private.findall(names)
    ]
    assert found == []
