"""A node in a container with 512 MB loads a file that is larger than its memory."""

from __future__ import annotations

import re
from pathlib import Path

import duckdb
import httpx
import pytest

from app_framework._internal.system.machine import NODE_BYTES
from tests.acceptance import processes

CONTAINER_BYTES = 512 << 20
ROWS = 10_000_000
CONFIGURATION = """
app.name: shop
database.tables.sales: {key: [id], source: {csv: sales.csv}}
schemas.Shop: {base: sales, cubes: {shop: {dimensions: {City: [city]}, measures: {pieces: {sum: quantity}}}}}
"""


@pytest.mark.acceptance
def test_a_file_that_is_larger_than_the_container_is_loaded_and_queried(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(processes, "DEADLINE_S", 600.0)
    (tmp_path / "application.yml").write_text(CONFIGURATION)
    duckdb.sql(
        f"""COPY (SELECT i AS id, 'Customer ' || hash(i) AS customer, 'City ' || i % 4 AS city, 'product-' || i % 5000
        AS product, 2 AS quantity FROM range({ROWS}) AS rows(i)) TO '{tmp_path / "sales.csv"}'"""
    )
    assert (tmp_path / "sales.csv").stat().st_size > CONTAINER_BYTES
    default = (CONTAINER_BYTES - NODE_BYTES) * 4 // 5
    with processes.running(tmp_path, f"--database.memory-limit={default}B") as node:
        query = {"measures": ["pieces"], "levels": ["city"]}
        answer = httpx.post(f"{node.url}/cubes/shop/query", json=query, timeout=60).json()
        status = Path(f"/proc/{node.process.pid}/status").read_text()
    assert [row[1] for row in answer["rows"]] == [ROWS // 2] * 4
    assert int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) * 1024 < CONTAINER_BYTES
