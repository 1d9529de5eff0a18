"""The libraries that importing a package may load, so that commands and starters load only what they use."""

from __future__ import annotations

import importlib.util
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest

from benchmarks.applications.installation import install_starter
from benchmarks.start import SMALL_APPLICATION, SMALL_FILE
from tests.architecture.source_tree import PACKAGE, ROOT, modules

pytestmark = pytest.mark.acceptance  # `make check` runs them, too

ENGINES = {"duckdb", "pyarrow", "numpy", "pandas"}
SERVERS = {"fastapi", "starlette", "uvicorn", "orjson", "jinja2", "prometheus_client"}
CLIENTS = {"httpx", "nats", "prompt_toolkit", "pytest", "hypothesis"}
COMMANDS = {"click"}
WIRING = {"pydantic", "yaml", "dependency_injector"}

MAY_NOT_LOAD: dict[str, set[str]] = {
    "": ENGINES | SERVERS | CLIENTS | COMMANDS | WIRING,
    "errors": ENGINES | SERVERS | CLIENTS | COMMANDS | WIRING,
    "cli": ENGINES | SERVERS | CLIENTS | WIRING,
    "boot": ENGINES | SERVERS | CLIENTS | COMMANDS,
    "security": ENGINES | SERVERS | CLIENTS | COMMANDS,
    "messaging": ENGINES | SERVERS | CLIENTS | COMMANDS | WIRING,
    "database": ENGINES | SERVERS | CLIENTS | COMMANDS | WIRING,
    "files": ENGINES | SERVERS | CLIENTS | COMMANDS | WIRING,
    "cluster": ENGINES | SERVERS | CLIENTS | COMMANDS | WIRING,
    "olap": ENGINES | SERVERS | CLIENTS | COMMANDS | WIRING,
    "distribution": ENGINES | SERVERS | CLIENTS | COMMANDS | WIRING,
    "feeds": ENGINES | SERVERS | CLIENTS | COMMANDS | WIRING,
    "client": ENGINES | SERVERS | CLIENTS | COMMANDS | WIRING,
    "web": ENGINES | CLIENTS | COMMANDS,
    "testing": ENGINES | SERVERS | CLIENTS | COMMANDS,
    "testing.pytest_plugin": ENGINES | SERVERS | COMMANDS | WIRING | (CLIENTS - {"pytest"}),
}
"""The libraries that each module must not load. Other packages may load what their public names need."""

A_START_MAY_NOT_LOAD = {
    *CLIENTS,
    *("dependency_injector", "jinja2", "numpy", "pandas", "prometheus_client", "pyarrow"),
    *(
        f"{PACKAGE}.olap.{name}"
        for name in (
            *("cellset", "execution.arrow", "execution.cellstream", "execution.deletion", "execution.drillthrough"),
            *("planner.cells", "planner.cuboids", "planner.plan", "planner.statement", "planner.windows"),
        )
    ),
    *(
        f"{PACKAGE}.{name}"
        for name in ("backup.node", "documents.database", "documents.databases", "tables.keyed_tables")
    ),
    *(f"{PACKAGE}.files.{name}" for name in ("reading.file_table", "parsing.prepared_file", "parsing.spreadsheet")),
    *(f"{PACKAGE}.web.{name}" for name in ("api_docs.openapi", "pages", "content.http_headers")),
    *(f"{PACKAGE}.{name}.http.routes" for name in ("cluster", "database", "olap")),
    f"{PACKAGE}.studio.pages",
}
"""The modules that only queries, documents, commits, pages and other files than Parquet need, when one comes."""

CONNECTING_FILES_MAY_NOT_LOAD = ENGINES | SERVERS | CLIENTS | COMMANDS
"""Every node imports all `autoconfigure.py` and `properties.py`, also of packages that it does not use."""

BUDGETS = {
    **{f"{PACKAGE}.{name}".rstrip("."): forbidden for name, forbidden in MAY_NOT_LOAD.items()},
    **{
        module.name: CONNECTING_FILES_MAY_NOT_LOAD
        for module in modules()
        if module.name.endswith((".autoconfigure", ".properties"))
    },
}
WRITTEN = sorted(BUDGETS.keys() & {module.name for module in modules()})
SAME_BUDGET = [[name for name in WRITTEN if BUDGETS[name] == budget] for budget in {*map(frozenset, BUDGETS.values())}]


@pytest.mark.parametrize("names", sorted(SAME_BUDGET), ids=lambda names: names[0])
def test_importing_them_stays_within_their_budget(names: list[str]) -> None:
    """In a process of their own, so that nothing else has loaded the libraries before."""
    loaded = loaded_by(names)
    assert [*loaded] == names
    assert {name: found for name in names if (found := loaded[name] & BUDGETS[name])} == {}


def test_every_library_of_a_budget_is_installed() -> None:
    """A misspelt library would never be loaded, and its budget never broken."""
    optional = {"numpy", "pandas"}
    libraries = set().union(*BUDGETS.values()) - optional
    assert {library for library in libraries if importlib.util.find_spec(library) is None} == set()


def test_a_start_loads_nothing_that_only_queries_need() -> None:
    """The sample with every starter, until its server listens."""
    loaded = loaded_by_a_start()
    assert sorted(loaded & A_START_MAY_NOT_LOAD) == []
    assert {f"{PACKAGE}.olap.cube", f"{PACKAGE}.web.serving.server"} <= loaded


def test_every_module_of_the_budget_of_a_start_is_there() -> None:
    """A module that was renamed would never be loaded."""
    ours = {name for name in A_START_MAY_NOT_LOAD if name.startswith(PACKAGE)}
    assert ours <= {module.name for module in modules()}


START = """
import asyncio, sys, tempfile
from sample_app.main import app

async def start(folder):
    async with app.context(properties={"server.port": 0, "app.data-dir": folder}):
        print(*sys.modules)

with tempfile.TemporaryDirectory() as folder:
    asyncio.run(start(folder))
"""


WITHOUT_OWN_ROUTES = """
import asyncio, sys, urllib.request
from app_framework import Application

def status(url):
    with urllib.request.urlopen(url) as answer:
        return answer.status

async def start():
    async with Application("small").context(properties={"server.port": 0}) as context:
        url = context.addresses["http"]
        assert await asyncio.to_thread(status, f"{url}/actuator/health/readiness") == 200
        print(*sys.modules)

asyncio.run(start())
"""

UNUSED_BY_A_SMALL_NODE = ("cluster.view", "documents.errors", "messaging.nats_bus", "sql_endpoint.protocol.server")
"""Modules that type hints of components name whose conditions do not match."""


def test_health_checks_of_a_node_without_own_routes_load_no_fastapi() -> None:
    """It is a tenth of the time and of the memory of such a start."""
    loaded = set(run(WITHOUT_OWN_ROUTES).split())
    assert "starlette" in loaded
    assert "fastapi" not in loaded
    assert {f"{PACKAGE}.{name}" for name in UNUSED_BY_A_SMALL_NODE} & loaded == set()


WEB_START_PACKAGES = {"_internal", "boot", "errors", "security", "web"}
WEB_START_OTHERS = {
    *("backup", "backup.autoconfigure", "backup.http", "backup.http.autoconfigure", "backup.properties"),
    *("backup.source", "cluster", "cluster.http", "cluster.http.autoconfigure", "login", "login.autoconfigure"),
}
"""The auto-configurations that `web` includes."""


def test_a_start_with_only_the_starter_web_stays_within_its_budget(tmp_path: Path) -> None:
    script = START.replace("sample_app.main", "benchmarks.subjects.wired_route")
    loaded = set(run(script, python=install_starter("web", tmp_path)).split())
    ours = {name.removeprefix(f"{PACKAGE}.") for name in loaded if name.startswith(f"{PACKAGE}.")}
    assert "web.serving.uvicorn_server" in ours
    assert {name for name in ours if name.partition(".")[0] not in WEB_START_PACKAGES} <= WEB_START_OTHERS
    assert (
        loaded & {*A_START_MAY_NOT_LOAD, *ENGINES, "cryptography", "sqlalchemy", "sqlite3", "websockets", "yaml"}
        == set()
    )


FIRST_ANSWER = """
import asyncio, os, sys, urllib.request
from app_framework import Application

async def start():
    os.chdir(sys.argv[1])
    async with Application("small").context(properties={"server.port": 0}) as context:
        url = f"{context.addresses['http']}/cubes/sales/query?measures=amount&levels=store"
        (await asyncio.to_thread(urllib.request.urlopen, url)).close()
        print(len(context.definitions))

asyncio.run(start())
"""
COMPONENTS_MAX = 140
"""Each component adds to the time of a start. Before raising this, run the benchmark `start`."""


def test_a_small_node_gives_its_first_response_within_its_budget(tmp_path: Path) -> None:
    (tmp_path / "sales.csv").write_text(SMALL_FILE)
    (tmp_path / "application.yml").write_text(SMALL_APPLICATION)
    printed = run(FIRST_ANSWER, str(tmp_path), python=install_starter("server", tmp_path / "environment"))
    components = int(printed.splitlines()[-1])
    assert components <= COMPONENTS_MAX


def loaded_by_a_start() -> set[str]:
    return set(run(START).split())


IMPORTS = """
import importlib, sys

before = set()
for name in sys.argv[1:]:
    importlib.import_module(name)
    now = {module.partition(".")[0] for module in sys.modules}
    print(name, *now - before)
    before = now
"""


def loaded_by(names: Sequence[str]) -> dict[str, set[str]]:
    """Return the libraries that each module loads beside those that the modules before it have loaded."""
    lines = [line.split() for line in run(IMPORTS, *names).splitlines()]
    return {name: set(libraries) for name, *libraries in lines}


def run(script: str, *arguments: str, python: str = sys.executable) -> str:
    done = subprocess.run(
        [python, "-c", script, *arguments], cwd=ROOT, capture_output=True, text=True, check=False, timeout=300
    )
    assert done.returncode == 0, done.stderr
    return done.stdout
