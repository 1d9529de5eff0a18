"""A result that lacks rows is refused while a first copy is unfinished, and for a continuous query."""

import pytest

from app_framework import Application
from app_framework.olap import CubeQuery, Manager
from app_framework.olap.continuous.service import AnswerMessage, ContinuousQueries
from app_framework.olap.errors import IncompleteAnswerError
from tests.distribution.checks.shop import SHOP

pytestmark = pytest.mark.slow


def sell(node, region, amount):
    node.client.post("/database/tables/sales/rows", json=[{"region": region, "amount": amount}]).raise_for_status()


def test_a_total_is_refused_until_a_node_has_its_first_copy(distribution):
    source = {"database.tables.sales.source.documents": "Late/Sales"}
    first, _ = distribution.cluster(Application("shop"), nodes={"a": {}, "b": source}, properties=SHOP)
    sell(first, "north", 1)
    distribution.advance("10s")

    def ask(**more):
        return first.client.post("/cubes/world/query", json={"measures": ["total"], **more}).json()

    assert ask().get("status") == 503
    partial = ask(unavailable="partial")
    assert (partial["rows"], [each["node"] for each in partial["missing"]]) == ([[1]], ["b"])
    first.client.post("/databases", json={"name": "Late"}).raise_for_status()
    distribution.until(lambda: ask().get("rows") == [[1]])


def test_a_continuous_query_is_refused_while_rows_are_misplaced(distribution):
    first, second = distribution.cluster(Application("shop"), nodes=2, properties=SHOP)
    sell(first, "north", 1)
    told = []

    async def start_following():
        queries = ContinuousQueries(first[Manager])
        return queries, queries.follow("world", CubeQuery(["total"]), told.append)

    async def read_last():
        follower.delivered()
        return told and (told[-1].cells.rows if isinstance(told[-1], AnswerMessage) else told[-1].error)

    queries, follower = first.run(start_following())
    distribution.until(lambda: first.run(read_last()) == [(1,)])
    sell(second, "north", 10)
    distribution.until(lambda: isinstance(first.run(read_last()), IncompleteAnswerError))
    second.client.post("/database/tables/sales/delete", json={"where": {"region": "north"}}).raise_for_status()
    distribution.until(lambda: first.run(read_last()) == [(1,)])
    first.run(queries.close())
