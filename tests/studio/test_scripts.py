"""The logic of the scripts in `pivot/model` and `pivot/query`, and of time axes, without a browser or a node."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import replace
from decimal import ROUND_HALF_UP, Decimal
from itertools import product
from typing import Any

import pytest

from app_framework.olap.model.aggregation import AGGREGATIONS, describe_aggregations
from tests._internal.text.number_formats import REFUSED_FORMATS, SPREADSHEET_FORMATS
from tests.studio.scripts import Evaluate, ScriptError, run_scripts

pytestmark = pytest.mark.slow

MODULES = [f"pivot/model/{name}" for name in ("derived", "fields", "filter", "format", "formula", "layout")]
MODULES += [*(f"pivot/query/{name}" for name in ("flat_query", "grid", "queries", "scope")), "charts/time_axis"]
LEVELS = {"city": "string", "item": "string", "id": "int64", "day": "date", "version": "string"}
CUBE = {
    "aggregations": describe_aggregations(AGGREGATIONS, {"measures": []}),
    "dimensions": [
        {
            "caption": name,
            "hierarchies": [
                {"id": name, "slicing": name == "version", "levels": [{"name": name, "caption": name, "type": kind}]}
            ],
        }
        for name, kind in LEVELS.items()
    ],
    "measures": [
        {"name": name, "caption": name, "type": "int64", "additive": name != "most"}
        for name in ("amount", "cost", "most")
    ],
    "dates": [{"name": "day", "names": ["day", "Time.day"], "unit": "day", "day": "day"}],
}
BY_AMOUNT = {"by": "amount", "at": [], "descending": True}


@pytest.fixture(scope="module")
def js() -> Iterator[Evaluate]:
    with run_scripts(*MODULES) as evaluate:
        yield evaluate


def with_layout(js: Evaluate, code: str, **parts: object) -> Any:
    """Evaluate an expression over a `layout` and its `cube`."""
    start = 'const layout = { ...EMPTY, values: ["amount"], ...parts }, cube = cubeFor(model, layout);'
    return js(f"{{ {start} return {code}; }}", model=CUBE, parts=parts)


def test_an_address_keeps_every_name(js: Evaluate) -> None:
    choice = random.Random(1)
    for _ in range(100):
        name = "".join(choice.choices('a ,&=#+%2C/:"\\\u00e4\U0001f600', k=6))
        layout = js("EMPTY") | {"rows": [name], "where": {name: [name, None]}, "view": name, "base": "x1", "top": 5}
        assert js("fromHash(toHash(layout))", layout=layout) == layout


@pytest.mark.parametrize("address", ["#top=x", "#where=[]", "#rows=%", '#period={"compare":"x"}', "#other=1"])
def test_a_damaged_address_is_refused(js: Evaluate, address: str) -> None:
    with pytest.raises(ScriptError, match="fromHash"):
        js("fromHash(address)", address=address)


@pytest.mark.parametrize(
    ("change", "by"),
    [
        ('remove(put(layout, "cost", "values"), "amount")', "cost"),
        ('put(remove(layout, "amount"), "cost", "values")', "cost"),
        ('remove(layout, "item")', "amount"),
        ('withFilter(layout, "item", ["cup"])', "amount"),
        ("withRanking({ ...layout, sort: null })", "amount"),
    ],
)
def test_a_top_five_follows_its_measure(js: Evaluate, change: str, by: str) -> None:
    layout = with_layout(js, change, rows=["city"], columns=["item"], top=5, sort=BY_AMOUNT | {"at": ["tea"]})
    assert layout["sort"] == BY_AMOUNT | {"by": by}


def test_a_value_goes_with_the_level_that_it_needs(js: Evaluate) -> None:
    values = ["amount", "amount~previous:day", "amount~row"]
    assert with_layout(js, 'remove(layout, "day").values', columns=["day"], values=values) == ["amount"]


def test_two_filters_keep_what_both_keep(js: Evaluate) -> None:
    def keep(members: Any) -> set[object]:
        if isinstance(members, dict):
            return {1, 2, 3, None} - keep(members["not"])
        return {*members} if isinstance(members, list) else {members}

    filters: list[object] = [1, None, [], [1, 2], [2, None], {"not": 1}, {"not": [2, None]}]
    for one, other in product(filters, repeat=2):
        assert keep(js("both(one, other)", one=one, other=other)) == keep(one) & keep(other)


def test_a_format_means_what_it_means_in_a_spreadsheet(js: Evaluate) -> None:
    for pattern, value, text, _ in SPREADSHEET_FORMATS:
        assert js('writerOf({ type: "double", format })(value)', format=pattern, value=value) == text
    assert js("formats.filter(numberFormat)", formats=REFUSED_FORMATS) == []


def test_a_typed_number_is_scaled_only_by_the_unit_that_it_has(js: Evaluate) -> None:
    for typed, pattern, value in [("1.5k", '0,"k"', 1500), ("1,500", '0,"k"', 1500), ("5%", '0"%"', 5)]:
        assert js('readNumber(typed, { type: "int64", format })', typed=typed, format=pattern) == value
    assert js("editable(5, { format })", format='0"%"') == "5"


def test_a_time_within_a_filtered_day_passes_both_filters(js: Evaluate) -> None:
    times = ["2025-03-31T16:40:00", "2025-04-01T00:00:00"]
    assert js('[both("2025-03-31", times), both(times, "2025-03-31")]', times=times) == [times[:1]] * 2
    assert js('both({ not: "2025-03-31" }, times)', times=times) == times[1:]


def test_numbers_are_subtracted_compared_and_rounded_as_decimals(js: Evaluate) -> None:
    choice = random.Random(2)
    code = '[String(subtract(a, b)), compare(a, b, true), writerOf({ type: "double", format: "#,##0.00" })(a)]'
    for _ in range(200):
        a = Decimal(choice.randint(-(10**20), 10**20)).scaleb(-choice.randrange(5))
        b = a + Decimal(choice.randint(-9, 9)).scaleb(choice.randint(-4, 9))
        difference, order, text = js(code, a=f"{a:f}", b=f"{b:f}")
        assert (Decimal(difference), Decimal(order).compare(0)) == (a - b, a.compare(b))
        assert text == f"{a.quantize(Decimal('0.01'), ROUND_HALF_UP):,}"


@pytest.mark.parametrize(
    ("formula", "adds_up"),
    [("2 * (amount - cost)", True), ("amount / cost", False), ("amount + 1", False), ("-most", False)],
)
def test_only_linear_formulas_of_sums_add_up(js: Evaluate, formula: str, adds_up: bool) -> None:
    assert bool(with_layout(js, 'cube.fields.get("own").additive', define={"own": {"formula": formula}})) == adds_up


def test_the_page_reads_formulas_with_the_aggregations_of_the_node() -> None:
    norm = replace(AGGREGATIONS["avg"], name="norm")
    cube = {**CUBE, "open_columns": [{"path": ["shops", "area"], "family": "integer"}]}
    cube["aggregations"] = describe_aggregations(AGGREGATIONS.plus(norm), {"measures": []})
    changed = ["sum(area)", "MEAN (area)", "median(area)", "count(area)", "norm(area)"]
    unchanged = ["max(area)", "count( DISTINCT area)", "count_distinct(area)"]
    code = """formulas.map((formula) => {
      cubeFor(model, { define: { own: { formula } } });
      return [isOverRows(formula), isChangedByRepetition(aggregationOf(formula))];
    })"""
    with run_scripts("pivot/model/fields", "pivot/model/formula", "pivot/model/aggregations") as js:
        found = js(code, model=cube, formulas=[*changed, *unchanged, "abs(area)", "constructor(area)"])
    assert found == [[True, True]] * 5 + [[True, False]] * 3 + [[False, False]] * 2


def test_a_query_defines_only_the_formulas_that_it_needs(js: Evaluate) -> None:
    define = {"a": {"formula": "b * 2"}, "b": {"formula": "cost"}, "c": {"formula": "a"}}
    assert [*with_layout(js, "scopeOf(layout, cube).define", values=["a"], define=define)] == ["a", "b"]


def test_a_period_leaves_a_filter_by_its_date_in_place(js: Evaluate) -> None:
    where = with_layout(js, "scopeOf(layout, cube).where", where={"day": {"not": None}}, period={"range": "ytd"})
    assert where == {"day": {"not": None}, "Time.day": {"relative": "ytd"}}


def test_columns_have_totals_unless_they_slice(js: Evaluate) -> None:
    code = "queriesOf(layout, cube).map(({ query }) => query.levels)"
    assert with_layout(js, code, rows=["city"], columns=["item"]) == [["city"], ["item", "city"]]
    assert with_layout(js, code, rows=["city"], columns=["version"]) == [
        ["city", "version"],
        ["version", "city"],
        ["version"],
    ]


def test_the_node_cuts_a_top_five_and_a_link_has_no_spare_row(js: Evaluate) -> None:
    code = "[queriesOf(layout, cube)[0].query, rowsQuery(layout, cube, [{ isMore: true, row: { depth: 0 } }])]"
    table, link = with_layout(js, code, rows=["city"], top=5, sort=BY_AMOUNT)
    assert (table["limit"], link["limit"]) == (6, 5)
    assert table["order"][0] == link["order"][0] == {"by": "amount", "descending": True}


def test_long_numbers_are_sent_as_numbers_and_texts_as_texts(js: Evaluate) -> None:
    text = with_layout(js, "toJson(scopeOf(layout, cube), cube)", where={"id": ["9007199254740993"], "city": "12"})
    assert text == '{"where":{"id":[9007199254740993],"city":"12"}}'


@pytest.mark.parametrize(("descending", "order"), [(True, [None, "b", "a"]), (False, ["b", None, "a"])])
def test_a_grid_distinguishes_a_missing_member_from_the_total_and_sorts_empty_cells_last(
    js: Evaluate, descending: bool, order: list[str | None]
) -> None:
    answer = '{ rows: [["a", null], ["b", 9], [null, 10], [null, 19]], grouping: [0, 0, 0, 1] }'
    grid = f"new Grid(layout, queriesOf(layout, cube), [{answer}], measuresOf(layout, cube), cube.fields)"
    code = f"{grid}.shownRows(layout).map(({{ row }}) => row.path)"
    paths = with_layout(js, code, rows=["city"], sort=BY_AMOUNT | {"descending": descending})
    assert paths == [[], *([member] for member in order)]


@pytest.mark.parametrize(
    ("days", "level", "gaps"),
    [
        ("01-01 01-02 01-06", {}, "01-03 01-05"),
        ("01-01 01-08 01-22", {}, "01-15"),
        ("01-31 02-29 04-30", {}, "03-31"),
        ("01-01 04-01", {}, ""),
        ("01-01 04-01", {"grain": "month"}, "02-01 03-01"),
    ],
)
def test_a_line_has_a_gap_for_periods_without_rows(js: Evaluate, days: str, level: object, gaps: str) -> None:
    code = "findGaps(days.map((day) => Date.parse(`2024-${day}`)), level).map((date) => toAxisDate(date).slice(5))"
    assert js(code, days=days.split(), level=level) == gaps.split()
