"""An application in several workers of uvicorn, and two processes with one data folder."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from app_framework import Application
from app_framework.testing.virtual_time import until

pytestmark = pytest.mark.slow

MAIN = """
import os
from pathlib import Path

from fastapi import APIRouter

from app_framework import Application, component, scheduled
from app_framework.web.asgi import asgi_app

router = APIRouter()


@router.get("/worker")
async def read_worker() -> int:
    return os.getpid()


@component
class Reports:
    @scheduled(every="1s")
    def send(self) -> None:
        Path(f"sent-{os.getpid()}").touch()


asgi = asgi_app(Application("shop", sources=[router, Reports]))
"""


@contextmanager
def two_workers(folder: Path, settings: str, main: str = MAIN) -> Iterator[Path]:
    """Start uvicorn, and return its log when both workers have started or failed."""
    (folder / "main.py").write_text(main)
    (folder / "application.yml").write_text(settings)
    log = folder / "log.txt"
    command = [
        sys.executable,
        "-m",
        "uvicorn",
        "main:asgi",
        "--workers=2",
        "--port=0",
        "--timeout-worker-healthcheck=60",
    ]
    with log.open("w") as output, subprocess.Popen(command, cwd=folder, stdout=output, stderr=output) as server:
        try:
            asyncio.run(until(lambda: log.read_text().count("Application startup") == 2, timeout_s=120))
            yield log
        finally:
            server.terminate()


@pytest.mark.processes
def test_each_worker_responds_and_runs_the_schedules(tmp_path: Path) -> None:
    with two_workers(tmp_path, "app.name: shop") as log:
        url = re.search(r"http://[\d.:]+", log.read_text())[0]
        asyncio.run(until(lambda: len([*tmp_path.glob("sent-*")]) == 2, timeout_s=60))
        assert (tmp_path / f"sent-{httpx.get(f'{url}/worker').json()}").exists()


@pytest.mark.processes
def test_workers_that_cannot_share_a_task_refuse_to_start(tmp_path: Path) -> None:
    with two_workers(tmp_path, "app.name: shop", MAIN.replace('"1s"', '"1s", once_per_cluster=True')) as log:
        assert re.search(r"every worker .* would run reports\.send.*Set sql\.url", " ".join(log.read_text().split()))
    assert not [*tmp_path.glob("sent-*")]


@pytest.mark.processes
def test_workers_serve_their_sources_and_refuse_what_they_would_lose(tmp_path: Path) -> None:
    (tmp_path / "orders.csv").write_text("id\n1\n")
    cubes = "schemas: {Shop: {base: orders, cubes: {shop: {measures: {total: {sum: id}}}}}}"
    with two_workers(tmp_path, f"database: {{tables: {{orders: {{source: {{csv: orders.csv}}}}}}}}\n{cubes}") as log:
        assert log.read_text().count("startup complete") == 2
        url = re.search(r"http://[\d.:]+", log.read_text())[0]
        for path, body in (("/database/tables/orders/rows", [{"id": 2}]), ("/cubes/shop/branches", {"name": "plan"})):
            refused = httpx.post(url + path, json=body)
            assert (refused.status_code, "Run a single process" in refused.text) == (409, True)
        assert httpx.get(f"{url}/cubes/shop/query?measures=total").json()["rows"] == [[1]]


@pytest.mark.processes
def test_a_second_worker_is_refused_a_database_file(tmp_path: Path) -> None:
    with two_workers(tmp_path, "database: {path: shop.duckdb, tables: {orders: {columns: {id: integer}}}}") as log:
        assert re.search(r"shop\.duckdb.*in use by", " ".join(log.read_text().split()))


@pytest.mark.parametrize("settings", [{"tables.prices.copies": 1}, {"documents.databases.Shop.replication-factor": 1}])
def test_stored_data_has_one_writer_without_a_cluster(tmp_path: Path, settings: dict[str, int]) -> None:
    def context():
        properties = {"server.enabled": False, "app.data-dir": str(tmp_path / "data"), **settings}
        return Application("shop").context(directory=tmp_path, environ={}, properties=properties)

    async def main() -> None:
        async with context():
            second = context()
            with pytest.raises(Exception, match=r"could not be started|in use") as caught:
                await second.__aenter__()
            assert "in use by another node" in " ".join(second.failure(caught.value).to_text().split())
        async with context():  # the first one has released the folder
            pass

    asyncio.run(main())
