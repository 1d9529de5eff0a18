"""Measures over ClickHouse convert numbers like DuckDB, or are refused. Tables may have any name."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from app_framework.boot import ApplicationContext
from app_framework.olap import Drillthrough, Manager, QueryError
from tests.engines.one_table import asked, over
from tests.engines.rounded_numbers import check_generated_measures, check_measures, write_numbers
from tests.examples import sample

if TYPE_CHECKING:
    from clickhouse_connect.driver.client import Client

pytestmark = pytest.mark.slow
SOURCE = {"engine": "w/exact.numbers"}
DIMENSIONS = {"Id": ["id"], "Text": ["t"]}


@pytest.fixture(scope="module")
def both(client: Client, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[ApplicationContext]]:
    file = write_numbers(tmp_path_factory.mktemp("numbers"))
    client.command(f"CREATE TABLE exact.numbers ORDER BY tuple() AS SELECT * FROM file('{file}')")
    with over({"parquet": str(file)}, DIMENSIONS).run() as here, over(SOURCE, DIMENSIONS).run() as there:
        yield [here, there]


def test_casts_and_decimal_fractions_are_exact(both: list[ApplicationContext]) -> None:
    check_measures(both)


@pytest.mark.parametrize("seed", sample(1, range(10)))
def test_generated_measures_are_equal_or_refused(both: list[ApplicationContext], seed: int) -> None:
    check_generated_measures(both, seed, 40)


@pytest.mark.usefixtures("both")
def test_an_inexact_measure_is_a_warning_and_stops_only_its_queries(caplog: pytest.LogCaptureFixture) -> None:
    with over(SOURCE).properties({"schemas.S.cubes.c.measures.parsed.sum": "cast(t as double)"}).run() as context:
        assert "measure 'parsed' uses `a cast of a text to double`" in caplog.text
        assert asked(context) == [(6,)]
        with pytest.raises(QueryError, match="a cast of a text to double"):
            asked(context, measures=["n", "parsed"])


@pytest.mark.usefixtures("both")
def test_aggregates_are_reported_as_without_effect(caplog: pytest.LogCaptureFixture) -> None:
    with over(SOURCE).properties({"schemas.S.cubes.c.aggregates": [["id"]]}).run() as context:
        assert "cube 'c': `aggregates` has no effect, because its rows are in engine 'w'" in caplog.text
        assert context[Manager].cube("c").aggregates.describe()["aggregates"] == []


def test_texts_are_searched_and_rows_are_paged(both: list[ApplicationContext]) -> None:
    found = []
    for context in both:
        define = {"text": {"max": "t"}}
        request = Drillthrough(columns=["m", "t"], order=[{"by": "v"}], offset=2)
        with context[Manager].cube("c").drillthrough_sync(request) as rows:
            found.append(([*rows], asked(context, measures=["text"], define=define, where={"t": {"contains": "E"}})))
    assert found[0] == found[1]
    assert (len(found[0][0]), found[0][1]) == (4, [("1e1",)])


@pytest.mark.parametrize("name", ["order-lines", "Umsätze 2024", "select"])
def test_a_table_may_have_any_name_on_both_sides(client: Client, name: str) -> None:
    client.command(f"CREATE TABLE exact.`{name}` ORDER BY tuple() AS SELECT 1 AS id, 2 AS v")
    with over({"engine": f"w/exact.{name}"}, table=name).run() as context:
        assert asked(context, measures=["total"], levels=["id"]) == [(1, 2)]
