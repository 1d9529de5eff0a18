"""A deployment that migrates the tables of events under load, with kills and a restart of the database."""

import importlib.metadata
import os
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from app_framework.testing.application.sql import PostgresServer
from tests.cli.conftest import write_distribution
from tests.outbox.shop import create_tables, query
from tests.outbox.shop_processes import DELIVERING, STORING, Shops, shops  # noqa: F401
from tests.sql.pgbouncer import run_pgbouncer

pytestmark = pytest.mark.acceptance

RELEASE = "7fca3526"  # the last one with version 1 of the tables


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("release")
    command = ["git", "archive", RELEASE, "app_framework", "starters"]
    archive = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, check=False)
    if archive.returncode:
        pytest.skip("needs the history of the repository: git fetch --unshallow")
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    installed = {each.name for each in importlib.metadata.distributions()}
    for project in folder.glob("starters/*/pyproject.toml"):
        name = project.parent.name
        # An optional starter needs its driver. If it is installed, the release must not see its newer version.
        if name not in ("clickhouse", "spark") or f"app-framework-starter-{name}" in installed:
            write_distribution(folder, project)
    return folder


def deploy(running: Shops, released: Path, address: str, direct: str, restart: Callable[[], object]) -> None:
    running.start("old", "shop", DELIVERING[1:2], address, code=released)
    running.wait_for_invoices(direct, direct)
    assert query(direct, "SELECT version FROM af_outbox_versions") == [1]
    running.start("a", "shop", DELIVERING[1:], address)
    running.wait_for_invoices(direct, direct)
    restart()
    running.wait_for_invoices(direct, direct)
    os.killpg((old := running.programs.pop("old")).pid, signal.SIGKILL)
    old.wait()
    running.start("b", "shop", STORING, address)
    running.finish(direct, direct)


@pytest.mark.durability
def test_on_sqlite(shops: Shops, released: Path, sqlite: str) -> None:  # noqa: F811
    deploy(shops, released, sqlite, sqlite, lambda: None)


def test_on_postgresql_behind_pgbouncer(own_server: PostgresServer, shops: Shops, released: Path) -> None:  # noqa: F811
    with run_pgbouncer(direct := create_tables(own_server.address)) as pooled:
        deploy(shops, released, f"{pooled}?pgbouncer=true", direct, lambda: (own_server.stop(), own_server.start()))
