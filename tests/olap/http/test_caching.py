"""Cached responses equal computed ones, also while data changes, and are computed once for many clients."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings, strategies as st

from app_framework.boot import ApplicationContext
from app_framework.database import Database, Insert
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap import CellSet, CubeQuery, Manager
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.olap.http.answer_cache import AnswerCache
from app_framework.olap.http.workbook import XLSX
from app_framework.testing import AsyncClient, Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.examples import examples

pytestmark = pytest.mark.slow

MODEL = """
database:
  tables: {sales: {columns: {id: bigint, city: varchar, amount: bigint}, key: [id]}, visits: {columns: {n: int}}}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        dimensions: {Place: [city]}
        measures: {lines: {count: "*"}, amount: {sum: amount}}
"""
ARROW = "application/vnd.apache.arrow.stream"


@pytest.fixture
def context(tmp_path: Path) -> Iterator[ApplicationContext]:
    (tmp_path / "application.yml").write_text(MODEL)
    auto = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration]
    with ContextRunner(auto).directory(tmp_path).properties({"server.enabled": False}).run() as context:
        yield context


QUESTIONS: list[dict[str, Any]] = [
    {"measures": ["lines"]},
    {"measures": ["amount", "lines"], "levels": ["city"], "totals": "grand"},
    {"measures": ["amount"], "levels": ["city"], "where": {"city": ["Oslo", None]}},
]
ROWS = st.fixed_dictionaries(
    {"id": st.integers(0, 5), "city": st.sampled_from(["Oslo", "Rome", None]), "amount": st.integers(-9, 9)}
)
STEPS = st.lists(st.one_of(st.integers(0, len(QUESTIONS) - 1), st.lists(ROWS, min_size=1, unique_by=lambda r: r["id"])))


@settings(max_examples=examples(15), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(STEPS)
def test_a_kept_answer_is_that_of_the_newest_data(context: ApplicationContext, steps: list[Any]) -> None:
    """Commits and queries in any order, against the cube itself, which keeps nothing."""
    database, manager = context[Database], context[Manager]
    with Client(context) as client:
        for step in steps:
            if isinstance(step, list):
                database.commit([Insert("sales", step)])
                continue
            made = manager.query_sync("sales", CubeQuery.parse(QUESTIONS[step]))
            for _ in range(2):
                answer = client.post("/cubes/sales/query", json=QUESTIONS[step]).json()
                assert [tuple(row) for row in answer["rows"]] == made.rows
                assert answer["versions"] == made.versions == {"test": database.version}


def test_polling_a_changing_table_does_not_fill_the_cache(context: ApplicationContext) -> None:
    with Client(context) as client:
        versions = []
        for number in range(3):
            versions.append(context[Database].commit([Insert("sales", [{"id": number}])]).version)
            assert client.post("/cubes/sales/query", json=QUESTIONS[0]).json()["rows"] == [[number + 1]]
        assert len(context[AnswerCache]) == 1
        assert client.post("/cubes/sales/query", json={**QUESTIONS[0], "version": versions[0]}).json()["rows"] == [[1]]


@pytest.mark.parametrize("accept", ["application/json", "text/csv", ARROW])
def test_the_second_response_is_the_first_one_to_the_letter(context: ApplicationContext, accept: str) -> None:
    with Client(context) as client:
        first, second = (
            client.post("/cubes/sales/query", json=QUESTIONS[1], headers={"Accept": accept}) for _ in range(2)
        )
        assert first.content == second.content
        assert first.headers["etag"] == second.headers["etag"]
        assert (first.status_code, context[AnswerCache].misses <= 1, context[AnswerCache].hits) == (200, True, 1)


@pytest.mark.parametrize("accept", ["application/json", "application/json; numbers=text", "text/csv", ARROW])
def test_a_response_outlives_commits_to_other_tables(context: ApplicationContext, accept: str) -> None:
    database, cache = context[Database], context[AnswerCache]
    old = database.commit([Insert("sales", [{"id": 1, "city": '"versions":{}', "amount": 3}])]).version
    with Client(context) as client:
        first = client.post("/cubes/sales/query", json=QUESTIONS[1], headers={"Accept": accept})
        new = database.commit([Insert("visits", [{"n": 1}])]).version
        second = client.post("/cubes/sales/query", json=QUESTIONS[1], headers={"Accept": accept})
        assert (cache.hits, len(cache)) == (1, 1)
        assert second.content == first.content.replace(b"%d" % old, b"%d" % new)
        assert str(new) in (second.headers.get("x-versions") or second.text)
        known = {"Accept": accept, "If-None-Match": second.headers["etag"]}
        assert client.post("/cubes/sales/query", json=QUESTIONS[1], headers=known).status_code == 304


def test_a_query_asked_by_many_at_once_is_run_once(context: ApplicationContext) -> None:
    async def ask() -> None:
        async with AsyncClient(context) as client:
            answers = await asyncio.gather(*(client.post("/cubes/sales/query", json=QUESTIONS[0]) for _ in range(20)))
            assert {answer.json()["rows"][0][0] for answer in answers} == {0}

    cache = context[AnswerCache]
    asyncio.run(ask())
    assert (cache.misses, cache.hits) == (1, 19)


def test_an_error_is_reported_each_time(context: ApplicationContext) -> None:
    with Client(context) as client:
        told = [client.post("/cubes/sales/query", json={"measures": ["lnes"]}) for _ in range(2)]
        assert [each.status_code for each in told] == [400, 400]
        assert len(context[AnswerCache]) == 0


@pytest.mark.parametrize("accept", ["application/json", "text/csv", XLSX])
def test_a_response_without_some_nodes_is_not_cached(
    context: ApplicationContext, monkeypatch: pytest.MonkeyPatch, accept: str
) -> None:
    """Also if the nodes were there when the request came, so that it has the key of a whole response."""
    cube = type(context[Manager].cube("sales"))
    whole = cube.query

    async def partial(*arguments: Any) -> CellSet:
        cells = await whole(*arguments)
        cells.partial, cells.missing = True, [{"node": "b", "members": {}}]
        return cells

    with Client(context) as client:

        def ask() -> tuple[bytes, str | None]:
            answer = client.post("/cubes/sales/query", json=QUESTIONS[0], headers={"Accept": accept})
            return answer.content, answer.headers.get("X-Partial")

        with monkeypatch.context() as away:
            away.setattr(cube, "query", partial)
            away.setattr(cube, "query_in_bulk", partial)
            part = ask()
        assert len(context[AnswerCache]) == 0
        assert ask() != part


def test_a_response_of_a_model_that_changed_meanwhile_is_not_cached(
    context: ApplicationContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It belongs neither to the old model nor to the new one."""
    cube = context[Manager].cube("sales")
    answer = cube.query

    async def change_and_answer(query: CubeQuery) -> CellSet:
        monkeypatch.setattr(type(cube), "fingerprint", "new")
        return await answer(query)

    monkeypatch.setattr(cube, "query", change_and_answer)
    with Client(context) as client:
        assert client.post("/cubes/sales/query", json=QUESTIONS[0]).status_code == 200
    assert len(context[AnswerCache]) == 0
