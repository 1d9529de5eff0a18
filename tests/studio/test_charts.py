"""Charts of the pivot table in Chromium. `window` fails a test if the content security policy forbids anything."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, Route, expect

from app_framework.client import Client
from app_framework.client.charts import ChartKind
from app_framework.client.topology import TopologyCache
from tests.chromium import needs_chromium, window
from tests.studio.actions.charts import draw, export, exported_text
from tests.studio.pivot_page import Pivot
from tests.studio.store import MARKUP, SALES, run_store

pytestmark = [pytest.mark.browser, needs_chromium]


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with run_store(tmp_path_factory.mktemp("store")) as url:
        yield url


@pytest.fixture(scope="module")
def page(chromium: Browser, url: str) -> Iterator[Page]:
    with window(chromium, viewport={"width": 1400, "height": 900}) as page:
        yield page


def test_the_table_does_not_wait_for_the_chart_library(page: Page, url: str) -> None:
    held: list[Route] = []
    page.route("**/plotly.min.js", lambda route: held.append(route))
    page.goto("about:blank")
    with page.expect_request("**/plotly.min.js"):
        pivot = Pivot(page, url).open(rows=["year"], values=["customers"], chart="bar")
    expect(pivot.table.locator("tbody tr")).to_have_count(4)
    held[0].continue_()
    page.unroute("**/plotly.min.js")
    expect(page.get_by_test_id("chart").locator(".point")).to_have_count(3)


@pytest.mark.parametrize("chart", ["line", "bar"])
def test_a_time_axis_has_every_day_in_its_order_whatever_the_table_sorts_by(page: Page, url: str, chart: str) -> None:
    amounts: Counter[str] = Counter()
    for sale in SALES:
        amounts[sale.day.isoformat()] += sale.amount
    figure = draw(page, url, rows=["day"], values=["amount"], chart=chart, sort={"by": "amount", "descending": True})
    (trace,) = figure["data"]
    assert figure["layout"]["xaxis"]["type"] == "date"
    gap = dict.fromkeys(["2024-06-01", "2024-06-30"] if chart == "line" else [])
    assert list(zip(trace["x"], trace["y"], strict=True)) == sorted({**amounts, **gap}.items())


@pytest.mark.slow
def test_a_member_keeps_its_colour_when_others_are_filtered_out(page: Page, url: str) -> None:
    def colours(**layout: object) -> dict[str, str]:
        figure = draw(page, url, columns=["channel"], values=["amount"], **layout)
        return {trace["name"]: trace["marker"]["color"] for trace in figure["data"]}

    every = colours(rows=["item"], chart="bar")
    page.goto("about:blank")
    assert len(set(every.values())) == 4
    some = colours(rows=["day"], chart="line", where={"channel": ["web", "shop"]})
    assert some == {name: every[name] for name in ("shop", "web")}


def test_measures_of_different_scale_have_panels_of_their_own(page: Page, url: str) -> None:
    figure = draw(page, url, rows=["item"], values=["amount", "customers", "cost", "margin"], chart="bar")
    assert {trace["name"]: trace["yaxis"] for trace in figure["data"]} == {
        "amount": "y",
        "cost": "y",
        "customers": "y2",
        "margin": "y3",
    }


@pytest.mark.parametrize(("measure", "stacks"), [("amount", 1), ("cost", 1), ("customers", 4), ("margin", 4)])
def test_only_what_adds_up_is_stacked(page: Page, url: str, measure: str, stacks: int) -> None:
    figure = draw(page, url, rows=["item"], columns=["channel"], values=[measure], chart="stacked")
    assert len({trace["offsetgroup"] for trace in figure["data"]}) == stacks
    assert ("does not add up" in page.get_by_test_id("chart").inner_text()) == (stacks > 1)


def test_members_may_be_called_like_the_properties_of_objects(page: Page, url: str) -> None:
    draw(page, url, rows=["item"], columns=["channel"], values=["profit"], chart="heat")
    drawn = page.evaluate("""async () => {
      const { buildFigure } = await import("/assets/charts/figure.js");
      const names = Object.getOwnPropertyNames(Object.prototype), values = names.map((_, at) => at + 1);
      const field = { name: "points", caption: "Points", type: "int64" };
      const series = names.map((name) => ({ name, field, values, exact: values, incomplete: [] }));
      const { data, layout } = buildFigure("heat", { names, series, levels: [], notes: [] }, 2400, 600);
      return (await Plotly.newPlot(document.createElement("div"), data, layout)).calcdata[0][0].z;
    }""")
    assert drawn == [[number] * 12 for number in range(1, 13)]


def test_a_heat_map_has_a_scale_with_zero_in_its_middle_if_there_are_losses(page: Page, url: str) -> None:
    (trace,) = draw(page, url, rows=["item"], columns=["channel"], values=["profit"], chart="heat")["data"]
    assert trace["zmin"] == -trace["zmax"] == -max(abs(value) for row in trace["z"] for value in row)
    expect(page.locator(".colorbar")).to_be_visible()


@pytest.mark.parametrize(
    ("chart", "marks"), [("bar", 12), ("horizontal", 12), ("stacked", 12), ("line", 12), ("scatter", 4)]
)
def test_a_chart_has_a_mark_for_each_cell_and_none_for_a_total(page: Page, url: str, chart: str, marks: int) -> None:
    draw(
        page,
        url,
        rows=["item"],
        columns=["channel"],
        values=["amount"],
        where={"channel": {"not": [None]}},
        chart=chart,
    )
    expect(page.get_by_test_id("chart").locator(".point")).to_have_count(marks)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("chart", "rows", "columns", "values"),
    [
        ("line", ["year", "month"], ["item"], ["amount"]),
        ("area", ["day"], [], ["amount", "cost", "margin"]),
        ("stacked", ["year"], ["channel"], ["amount", "customers"]),
        ("horizontal", ["item"], [], ["profit"]),
        ("scatter", ["customer"], ["channel"], ["amount", "profit"]),
        ("heat", ["item"], ["year"], ["profit"]),
    ],
)
def test_a_notebook_has_the_same_chart(
    page: Page, url: str, tmp_path: Path, chart: ChartKind, rows: list[str], columns: list[str], values: list[str]
) -> None:
    def essence(traces: Sequence[Mapping[str, Any]]) -> list[object]:
        keys = ("type", "name", "x", "y", "z", "yaxis", "offsetgroup")
        return [[trace.get("marker", {}).get("color"), *map(trace.get, keys)] for trace in traces]

    drawn: list[Any] = []
    for trace in draw(page, url, rows=rows, columns=columns, values=values, chart=chart)["data"]:
        if "dash" in trace.get("line", {}):  # only the Studio knows which periods are incomplete
            drawn[-1]["y"] = [b if a is None else a for a, b in zip(drawn[-1]["y"], trace["y"], strict=True)]
        elif trace.get("mode") != "none":  # the outline of an area
            drawn.append(trace)
    with Client(url, cache=TopologyCache(tmp_path)) as client:
        figure = client.cubes["sales"].query(values, [*rows, *columns]).plot(chart, columns=columns)
    assert essence(json.loads(figure.to_json())["data"]) == essence(drawn)


def test_an_earlier_period_is_dotted_in_the_panel_of_its_measure(page: Page, url: str) -> None:
    period = {"range": {"from": "2025-02-01", "to": "2025-02-03"}, "compare": "year"}
    now, before = draw(page, url, rows=["day"], values=["amount"], chart="line", period=period)["data"]
    assert (before["x"], before["yaxis"], before["line"]["dash"]) == (now["x"], now["yaxis"], "dot")
    assert sum(before["y"]) == sum(sale.amount for sale in SALES if "2024-02-01" <= str(sale.day) <= "2024-02-03")


def test_a_histogram_has_the_value_of_each_row(page: Page, url: str) -> None:
    (trace,) = draw(page, url, rows=["customer"], values=["amount"], chart="histogram")["data"]
    assert (len(trace["x"]), sum(trace["x"])) == (40, sum(sale.amount for sale in SALES))


def test_a_member_is_text_on_the_page_and_in_a_picture(page: Page, url: str) -> None:
    for layout in ({"rows": ["item"], "chart": "horizontal"}, {"rows": ["year"], "columns": ["item"], "chart": "bar"}):
        draw(page, url, values=["amount"], **layout)
        expect(page.get_by_test_id("chart").get_by_text(MARKUP, exact=True)).to_be_visible()
        assert MARKUP in exported_text(page)
    page.locator(".bars .point").first.hover(force=True)
    expect(page.locator(".hoverlayer")).to_contain_text(MARKUP)
    expect(page.get_by_test_id("chart").locator("a")).to_have_count(0)


@pytest.mark.slow
def test_a_picture_says_what_it_leaves_out(page: Page, url: str) -> None:
    amounts: Counter[str] = Counter()
    for sale in SALES:
        amounts[sale.item] += sale.amount if sale.channel == "web" else 0
    others = sum(amount for _, amount in amounts.most_common()[2:])
    top = {"top": 2, "sort": {"by": "amount", "descending": True}}
    draw(page, url, rows=["item"], values=["amount"], where={"channel": "web"}, chart="bar", **top)
    text = exported_text(page)
    for part in ("amount by item", "channel: web", f"Top 2 by amount. Others (amount: {others:,}) are not shown."):
        assert part in text
    assert export(page, "PNG").startswith(b"\x89PNG")
    draw(page, url, rows=["day"], columns=["customer"], values=["amount"], chart="line")
    assert "Showing the 12 largest of 40 values of customer." in exported_text(page)
