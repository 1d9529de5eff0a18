"""The first lines that an analyst types: they work, or say what to write instead."""

from __future__ import annotations

import copy
import io
import pickle
import warnings
from collections.abc import Iterator
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
from python_calamine import CalamineWorkbook

from app_framework.client import Answer, AnswerWarning, Client, Cube, ProblemError
from app_framework.client.description import cube_html, cube_text, cubes_text, levels_of
from app_framework.client.query_document import json_value
from app_framework.client.topology import TopologyCache
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

MODEL = """
server: {port: 0}
database:
  tables:
    rides: {source: {csv: rides.csv}, columns: {price: "decimal(12,2)"}}
schemas:
  Bikes:
    base: rides
    cubes:
      rides:
        caption: Rented bikes
        dimensions:
          Station: [station]
          Size: {levels: {size: {column: size, order: [small, medium, large]}}}
          Date:
            hierarchies: {Calendar: {levels: {year: "year(day)", day: day}}, Months: {levels: {month: "month(day)"}}}
        measures:
          count: {count: "*"}
          revenue: {sum: price, caption: "Revenue in <b>EUR</b>"}
          minutes: {sum: minutes}
"""
ROWS = """day,station,size,minutes,price
2025-01-01,harbour,medium,12,2.40
2025-01-01,museum,large,35,9.80
2025-02-02,harbour,small,,1.60
2025-03-02,,small,21,4.20
2025-03-05,museum,medium,16,3.20
"""


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Client]:
    folder: Path = tmp_path_factory.mktemp("bikes")
    (folder / "rides.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    auto = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration]
    with (
        ContextRunner(auto).directory(folder).run() as context,
        Client(context.addresses["http"], cache=TopologyCache(folder)) as client,
    ):
        yield client


@pytest.fixture
def rides(client: Client) -> Cube:
    return client.cubes["rides"]


def test_one_name_needs_no_list(rides: Cube) -> None:
    short = rides.query("count", "station", order="-count", where={"month": 3})
    long = rides.query(["count"], levels=["station"], order=[{"by": "count", "descending": True}], where={"month": 3})
    assert short.rows == long.rows == (("museum", 1), (None, 1))
    assert rides.query("count", ["year", "month"], order=["-month", "year"])["month"] == [3, 2, 1]
    assert rides.explain("count", "station")["plan"].startswith("Output station, count")
    assert rides.drillthrough({"month": 2}, columns="price").rows == ((Decimal("1.60"),),)


def test_an_answer_can_be_a_workbook(rides: Cube) -> None:
    sheet = CalamineWorkbook.from_filelike(io.BytesIO(rides.query_xlsx("count", "size"))).get_sheet_by_index(
        0, load_merged_cells=False
    )
    assert sheet.to_python()[1:] == [["small", 2.0], ["medium", 2.0], ["large", 1.0]]


def test_a_query_may_define_measures_and_filter_by_them(rides: Cube) -> None:
    """All fields of a query are arguments, with values of NumPy as everywhere."""
    defined = {"define": {"part": {"share": "count"}}, "having": {"count": {"above": np.int64(1)}}}
    assert rides.query("part", "station", **defined).rows == (("harbour", 0.4), ("museum", 0.4))
    shown = rides.query("count", "station", where={"month": 2}, all_members="station")
    assert shown["station"] == ["harbour", "museum", None]
    months = [{"month": np.array([1, 2])}, {"station": None}]
    assert rides.query("count", any=months).rows == ((4,),)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({}, "name at least one measure of cube 'rides': count, revenue, minutes"),
        ({"measures": "count", "by": "station"}, "Did you mean: levels?"),
        ({"measures": "count", "sort": "count"}, "Did you mean: order?"),
        ({"measures": "count", "where": "month=3"}, "maps levels to members, such as {'month': 3}"),
        ({"measures": "count", "where": {"month": pd.DataFrame({"month": [3]})}}, "take one of its columns"),
        ({"measures": "count", "where": {"month": object()}}, "a request cannot contain <object"),
    ],
)
def test_what_does_not_work_says_what_does(rides: Cube, arguments: dict[str, Any], message: str) -> None:
    with pytest.raises((TypeError, ValueError)) as raised:
        rides.query(**arguments)
    assert message in str(raised.value)


def test_names_are_attributes_and_completed(client: Client, rides: Cube) -> None:
    """A measure may be called like a method of lists. Wrong names are reported with similar ones."""
    measures, levels = rides.measures, rides.levels
    assert (measures.count, measures.revenue, levels.month, levels["month"]) == ("count", "revenue", "month", "int64")
    assert {"revenue", "count"} <= {*dir(measures)}
    assert {"month", "station"} <= {*dir(levels)}
    assert client.cubes.rides.name == "rides"
    assert "rides" in dir(client.cubes)
    for owner, wrong, message in (
        (measures, "revenu", "cube 'rides' has no measure 'revenu'. Did you mean: revenue?"),
        (levels, "mnth", "cube 'rides' has no level 'mnth'. Did you mean: month?"),
        (client.cubes, "ride", "There is no cube 'ride'. Did you mean: rides?"),
    ):
        with pytest.raises(AttributeError) as raised:
            getattr(owner, wrong)
        assert str(raised.value) == message
    with pytest.raises(KeyError, match="Did you mean: month"):
        levels["mnth"]
    assert pickle.loads(pickle.dumps(measures)) == copy.deepcopy(measures) == ["count", "revenue", "minutes"]
    assert copy.copy(levels) == levels


def test_a_cube_that_does_not_exist_names_similar_ones(client: Client) -> None:
    wrong = client.cubes["ride"]
    assert "There is no cube 'ride'. Did you mean: rides?" in repr(wrong)
    with pytest.raises(ProblemError, match=r"^There is no cube 'ride'\. Did you mean: rides\?$"):
        wrong.query("count")


def test_an_interactive_shell_shows_what_there_is(client: Client, rides: Cube) -> None:
    assert repr(rides).splitlines() == [
        "rides: Rented bikes",
        "  Measures",
        "    count    int64",
        "    revenue  decimal(38,2)  Revenue in <b>EUR</b>",
        "    minutes  int64",
        "  Dimension Station",
        "    station  string",
        "  Dimension Size",
        "    size     string",
        "  Dimension Date.Calendar",
        "    year     int64",
        "    day      date",
        "  Dimension Date.Months",
        "    month    int64",
    ]
    listed = ["CUBE   MEASURES  LEVELS  DESCRIPTION", "rides         3       5  Rented bikes"]
    assert repr(client.cubes).splitlines() == listed
    assert repr(client).splitlines() == [f"Node {client.url}", "", *listed]


def test_a_notebook_shows_trees_and_escapes_their_texts(client: Client, rides: Cube) -> None:
    html = rides._repr_html_()
    assert "<code>revenue</code> <small>decimal(38,2)</small> Revenue in &lt;b&gt;EUR&lt;/b&gt;" in html
    assert "<summary>Dimension Date.Calendar</summary><ul><li><code>year</code>" in html
    assert html.count("<details") == html.count("</details>") == 6
    assert "<b>rides: Rented bikes</b>" in client.cubes._repr_html_()
    assert client.url in client._repr_html_()


def test_levels_of_one_name_are_told_apart_and_long_lists_are_cut() -> None:
    years = [
        {"name": hierarchy, "levels": [{"name": "year", "full_name": f"Date.{hierarchy}.year", "type": "int64"}]}
        for hierarchy in ("Calendar", "Fiscal")
    ]
    measures = [{"name": f"m{i}", "type": "int64", "visible": i != 1} for i in range(300)]
    cube = {"name": "c", "measures": measures, "dimensions": [{"name": "Date", "hierarchies": years}]}
    assert [each.name for each in levels_of(cube)] == ["Calendar.year", "Fiscal.year"]
    assert "… 99 more" in cube_text(cube)
    assert "m1 " not in cube_text(cube)
    assert "<li>… 99 more</li>" in cube_html(cube)


def test_cubes_of_a_cluster_say_whose_rows_they_count() -> None:
    def cube(name: str, **more: Any) -> dict[str, Any]:
        return {"name": name, "measures": [], "dimensions": [], **more}

    data_cubes = [{"node": f"n{i}"} for i in range(7)]
    cubes = [
        cube("here", kind="data cube", caption="Flights"),
        cube("all", kind="query cube", applications=[{"data_cubes": data_cubes}]),
        cube("plain", kind="cube"),
    ]
    assert cubes_text(cubes).splitlines() == [
        "CUBE   MEASURES  LEVELS  DESCRIPTION",
        "here          0       0  Flights. Rows of this node only",
        "all           0       0  Rows of n0, n1, n2, n3, n4 and 2 more",
        "plain         0       0",
    ]


COLUMN = pd.Series(["harbour", None, "harbour"])
MOMENT = datetime.fromisoformat("2025-01-01T05:30")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("value", "member"),
    [
        (np.int64(3), 3),
        (np.bool_(True), True),
        (np.float64("nan"), None),
        (np.array([3, 1, 3]), [3, 1]),
        (np.array(3), 3),
        (np.datetime64("2025-01-01"), "2025-01-01"),
        (np.array(["2025-01-01T05:30", "NaT"], dtype="datetime64[ns]"), ["2025-01-01T05:30:00", None]),
        (pd.Timestamp("2025-01-01"), "2025-01-01T00:00:00"),
        (pd.Timestamp(MOMENT, tz="UTC"), "2025-01-01T05:30:00+00:00"),
        (pd.NaT, None),
        (pd.NA, None),
        (COLUMN, ["harbour", None]),
        (COLUMN.unique(), ["harbour", None]),
        (pd.Series([1, None]), [1.0, None]),
        (pd.Series([1, 1], dtype="Int64"), [1]),
        (pd.Index([1, 2]), [1, 2]),
        (pd.Categorical(["a", "b"]), ["a", "b"]),
        (pl.Series([date(2025, 1, 1)]), ["2025-01-01"]),
        (pa.array([1, None]), [1, None]),
        (pa.scalar("a"), "a"),
        (range(1, 4), [1, 2, 3]),
        ({"not": COLUMN}, {"not": ["harbour", None]}),
        ({"from": MOMENT}, {"from": "2025-01-01T05:30:00"}),
        ({2, 1}, [1, 2]),
        ([[2025, MOMENT.date()]], [[2025, "2025-01-01"]]),
        (Decimal("1.50"), "1.50"),
    ],
    ids=lambda value: type(value).__name__,
)
def test_values_of_data_frames_are_members(value: object, member: object) -> None:
    found = json_value(value)
    assert (found, type(found)) == (member, type(member))


@pytest.mark.parametrize(
    "value", [pd.Timestamp(1), np.datetime64(1, "ns"), np.timedelta64(1, "D"), np.ones((2, 2)), b"x", pl.DataFrame([1])]
)
def test_a_value_that_would_change_is_refused(value: object) -> None:
    with pytest.raises(TypeError, match="a request cannot contain"):
        json_value(value)


def test_a_frame_filters_the_next_query(rides: Cube) -> None:
    """Every level that a data frame has, also with missing members."""
    frame = rides.query("count", ["station", "day", "month"]).to_pandas()
    for level in ("station", "day", "month"):
        assert rides.query("count", where={level: frame[level]}).rows == ((5,),)
    assert rides.query("count", where={"day": {"from": frame.day.max()}}).rows == ((1,),)


def test_a_frame_is_ready_to_plot(rides: Cube) -> None:
    """Numbers are numbers, dates are times, and no column is there for the totals that were not requested."""
    answer = rides.query(["count", "revenue", "minutes"], "day")
    frame = answer.to_pandas()
    assert [*frame] == ["day", "count", "revenue", "minutes"]
    assert [kind.kind for kind in frame.dtypes] == ["M", "i", "f", "f"]
    assert frame.revenue.tolist() == [12.2, 1.6, 4.2, 3.2]
    exact = answer.to_pandas(exact=True)
    assert (exact.revenue[0], exact.day[0], exact.minutes[1]) == (Decimal("12.20"), date(2025, 1, 1), None)
    assert [*answer.to_polars().columns] == [*frame]
    for library in (pd.DataFrame(answer), pl.DataFrame(answer), pa.table(answer).to_pandas()):
        assert [*library.columns] == [*frame]
    assert answer[0].count == 2
    assert pickle.loads(pickle.dumps(answer)).rows == answer.rows


def test_levels_can_be_the_index(rides: Cube) -> None:
    """Totals have a label there; without the index, a column marks them."""
    answer = rides.query("count", ["station", "month"], totals="all")
    assert [*answer.to_pandas()] == ["station", "month", "count", "grouping"]
    frame = answer.to_pandas(index=True)
    assert [*frame] == ["count"]
    months = {("harbour", 1): 1, ("harbour", 2): 1, ("museum", 1): 1, ("museum", 3): 1, (np.nan, 3): 1}
    totals = {("harbour", "(all)"): 2, ("museum", "(all)"): 2, (np.nan, "(all)"): 1, ("(all)", "(all)"): 5}
    assert frame["count"].to_dict() == months | totals
    assert rides.query("count").to_pandas(index=True)["count"].tolist() == [5]


def test_a_pivot_keeps_the_order_of_the_model(rides: Cube) -> None:
    """Sizes are not in alphabetical order, and no month has all of them."""
    wide = rides.query("count", ["month", "size"]).pivot("size")
    assert ([*wide], wide.columns.name, [*wide.index]) == (["small", "medium", "large"], "size", [1, 2, 3])
    assert wide.fillna(0).to_numpy().tolist() == [[0, 1, 1], [1, 0, 0], [1, 1, 0]]
    sums = rides.query(["count", "minutes"], ["size", "month"], totals="all").pivot("month")
    assert [*sums.columns] == [(m, month) for m in ("count", "minutes") for month in (1, 2, 3, "(all)")]
    assert sums["count"]["(all)"].to_dict() == {"small": 2, "medium": 2, "large": 1, "(all)": 5}
    assert rides.query("count", ["month", "size"]).pivot(["month", "size"]).to_numpy().tolist() == [[1, 1, 1, 1, 1]]
    with pytest.raises(ValueError, match="the columns are levels of the answer: month"):
        rides.query("count", "month").pivot("size")


def cells(rows: list[list[Any]], *types: str, **more: Any) -> Answer:
    """Return an answer with a level `a` and measures."""
    columns = [{"name": name, "role": "measure", "type": kind} for name, kind in zip("bcd", types, strict=False)]
    columns = [{"name": "a", "role": "level", "type": "string"}, *columns]
    return Answer({"cube": "c", "columns": columns, "rows": rows, "grouping": [0] * len(rows)} | more)


def test_a_partial_answer_says_so_wherever_it_is_shown() -> None:
    missing = [{"node": "d2", "members": {"a": ["<i>", None]}}]
    answer = cells([["x", 1]], "int64", partial=True, missing=missing)
    note = "Partial result: node d2 does not respond for a <i>, N/A."
    assert answer.note == note
    assert repr(answer).splitlines()[-1] == note
    assert "d2 does not respond for a &lt;i&gt;, N/A." in answer._repr_html_()
    for convert in (answer.to_pandas, answer.to_polars, lambda: answer.pivot("a")):
        with pytest.warns(AnswerWarning, match="d2 does not respond") as caught:
            convert()
        assert [each.filename for each in caught] == [__file__]


def test_numbers_that_lose_digits_are_reported() -> None:
    """Decimals with more digits than a float, and large integers beside missing ones."""
    for value, kind in ((Decimal("12345678901234567.89"), "decimal(38,2)"), (2**60 + 1, "int64")):
        answer = cells([["x", value], ["y", None]], kind)
        with pytest.warns(AnswerWarning, match="'b' has numbers with more digits"):
            answer.to_pandas()
        assert answer.to_pandas(exact=True).b[0] == value
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        assert cells([["x", 2**60 + 1]], "int64").to_pandas().b[0] == 2**60 + 1


def test_a_member_that_is_called_like_a_total_is_not_mistaken_for_one() -> None:
    answer = cells([["(all)", 1], [None, 1]], "int64", grouping=[0, 1])
    with pytest.raises(ValueError, match="is called '\\(all\\)' like the totals"):
        answer.to_pandas(index=True)


def test_a_column_has_values_and_other_names_have_advice() -> None:
    answer = cells([["x", 1], ["y", 2]], "int64")
    assert answer["b"] == [1, 2]
    with pytest.raises(KeyError, match="There are a, b"):
        answer["zzz"]
    with pytest.raises(AttributeError, match=r"to_pandas\(\)"):
        answer.head()
    assert not hasattr(answer, "_repr_png_")


def test_texts_cannot_control_the_terminal() -> None:
    answer = cells([["a\x1b[31m\nb", 1], ["東京", 2]], "int64")
    assert repr(answer).splitlines() == ["a             b", "a\\x1b[31m\\nb  1", "東京          2"]


def test_times_with_zones_remain_moments(rides: Cube) -> None:
    assert json_value(datetime(2025, 1, 1, tzinfo=UTC)) == "2025-01-01T00:00:00+00:00"
