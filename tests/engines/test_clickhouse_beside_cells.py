"""Lookups and levels from measures over ClickHouse."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from clickhouse_connect.driver.client import Client

from app_framework.boot import ApplicationContext
from tests.engines import shop
from tests.engines.one_table import ADDRESS
from tests.examples import sample

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def both(client: Client, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[ApplicationContext]]:
    files = shop.write_tables(tmp_path_factory.mktemp("shop"))
    for name, file in files.items():
        client.command(f"CREATE TABLE exact.{name} ENGINE = MergeTree ORDER BY () AS SELECT * FROM file('{file}')")
    with (
        shop.configure(files).run() as here,
        shop.configure({name: f"w/exact.{name}" for name in files}, w=ADDRESS).run() as there,
    ):
        yield [here, there]


@pytest.mark.parametrize("seed", sample(1, range(5)))
def test_generated_queries_are_equal(both: list[ApplicationContext], seed: int) -> None:
    shop.check_queries(both, seed, 15)
