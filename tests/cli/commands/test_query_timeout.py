"""`af query` leaves the timeout to the node, unless it is given one."""

from __future__ import annotations

import threading

import pytest

from app_framework.database import Database
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.cli.conftest import Af

MODEL = """
server: {port: 0}
database: {pool-size: 1, query-timeout: 1ms, tables: {sales: {columns: {city: text}}}}
schemas: {Shop: {base: sales, cubes: {sales: {dimensions: {Place: [city]}, measures: {n: {count: "*"}}}}}}
"""


@pytest.mark.slow
def test_the_timeout_is_that_of_the_node_or_of_the_option(af: Af) -> None:
    with (
        ContextRunner([WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration])
        .yaml(MODEL)
        .run() as node
    ):
        is_done = threading.Event()
        running = node[Database].submit_job(lambda _: is_done.wait(600), 600)
        query = ("query", "sales", "--measure", "n", "--url", node.addresses["http"])
        default, given = af(*query).output, af(*query, "--timeout", "0.5").output
        is_done.set()
        running.result()
    assert "stopped after 0.001 s" in default
    assert "0.5 s" in given
