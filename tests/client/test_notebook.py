"""Pivot tables and charts of answers. `tests/studio/test_charts.py` compares the charts with those of the Studio."""

from __future__ import annotations

import pickle
from collections.abc import Iterator
from itertools import permutations
from typing import Any, get_args
from unittest.mock import AsyncMock

import pandas as pd
import pytest

from app_framework.client import AnswerWarning, AsyncCube, Client, Cube, ProblemError
from app_framework.client.charts import ChartKind
from app_framework.client.topology import TopologyCache
from tests.studio.store import SALES, run_store

FACTS = pd.DataFrame(SALES).assign(year=[sale.day.year for sale in SALES]).dropna()
KNOWN = {"channel": {"not": [None]}}


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Client]:
    folder = tmp_path_factory.mktemp("store")
    with run_store(folder) as url, Client(url, cache=TopologyCache(folder)) as client:
        yield client


@pytest.fixture
def sales(client: Client) -> Cube:
    return client.cubes["sales"]


@pytest.mark.slow
@pytest.mark.parametrize("totals", ["all", "grand"])
@pytest.mark.parametrize("levels", [["channel", "year"], ["year", "channel"]])
def test_a_pivot_table_has_the_totals_of_pandas(sales: Cube, levels: list[str], totals: str) -> None:
    found = sales.query("customers", levels, where=KNOWN, totals=totals).pivot("year")
    expected = FACTS.pivot_table("customer", "channel", "year", "nunique", margins=True, margins_name="(all)")
    assert (found.to_dict(), [*found], [*found.index]) == (expected.to_dict(), [*expected], [*expected.index])


@pytest.mark.slow
@pytest.mark.parametrize("levels", [*permutations(["year", "channel", "item"])][::2])
def test_every_total_of_three_levels_is_computed_from_the_rows(sales: Cube, levels: tuple[str, ...]) -> None:
    where = {**KNOWN, "year": [2024, 2025]}
    found = sales.query("margin", levels, where=where, totals="all").pivot("year")
    for members, row in found.iterrows():
        for year, margin in row.items():
            kept = FACTS[FACTS.year < 2026]
            for level, member in [*zip(found.index.names, members, strict=True), ("year", year)]:
                kept = kept if member == "(all)" else kept[kept[level] == member]
            assert margin == pytest.approx(kept.profit.sum() / kept.amount.sum())


def test_totals_add_no_rows_to_an_answer_with_a_limit(client: Client) -> None:
    question = {"cube": "sales", "measures": "amount", "levels": ["channel", "year"], "where": KNOWN}
    answer: Any = client.cubes.query_all([{**question, "totals": "grand", "limit": 2}])[0]
    found = answer.pivot("year")
    assert ([*found.index], [*found]) == (["partner", "(all)"], [2024, 2025, "(all)"])
    assert found[2024]["(all)"] == FACTS[FACTS.year == 2024].amount.sum()


@pytest.mark.slow
def test_an_answer_without_its_node_says_that_totals_are_missing(sales: Cube) -> None:
    answer = pickle.loads(pickle.dumps(sales.query("amount", ["channel", "year"], totals="all")))
    with pytest.warns(AnswerWarning, match="some totals of the pivot table are missing"):
        assert pd.isna(answer.pivot("year")[2024]["(all)"])
    assert len(answer.plot().data) == 4


@pytest.mark.slow
@pytest.mark.parametrize("kind", get_args(ChartKind))
def test_every_kind_of_chart_is_a_valid_figure_without_totals(sales: Cube, kind: ChartKind) -> None:
    figure = sales.query(["amount", "profit"], ["item", "channel"], totals="all").plot(kind)
    written = figure.to_json()
    assert figure.data
    assert "u003ca href" not in written
    assert str(sum(sale.amount for sale in SALES)) not in written


@pytest.mark.slow
@pytest.mark.parametrize("is_older_node", [False, True])
def test_only_sums_and_counts_are_stacked(sales: Cube, monkeypatch: pytest.MonkeyPatch, is_older_node: bool) -> None:
    """An older node does not list the traits of its aggregations."""
    description = sales.discovery()
    if is_older_node:
        del description["aggregations"]
    monkeypatch.setattr(AsyncCube, "discovery", AsyncMock(return_value=description))
    measures = ["amount", "customers", "margin"]
    figures = [sales.query(measure, ["item", "channel"]).plot("stacked") for measure in measures]
    assert ["so it is not stacked" in figure.to_json() for figure in figures] == [False, True, True]


@pytest.mark.slow
def test_a_chart_says_what_its_query_leaves_out(sales: Cube) -> None:
    figure = sales.query("amount", "item", where={"channel": ["web", None]}, order="-amount", limit=2).plot()
    note = "The query keeps only 2 rows. Others are not shown."
    assert figure.layout.title.subtitle.text == f"channel: web, N/A<br>{note}"


def test_errors_are_reported_in_a_sentence(sales: Cube) -> None:
    with pytest.raises(ProblemError) as raised:
        sales.query("amont")
    (line,) = raised.value._render_traceback_()
    assert line.endswith("Did you mean: amount?")
    with pytest.raises(ValueError, match="there is no chart 'pie'; the kinds are bar, "):
        sales.query("amount", "item").plot("pie")  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="a scatter plot needs two measures"):
        sales.query("amount", "item").plot("scatter")


def test_a_cube_links_to_its_pivot_table(client: Client, sales: Cube) -> None:
    assert f'href="{client.url}/studio/cubes/sales"' in sales._repr_html_()
