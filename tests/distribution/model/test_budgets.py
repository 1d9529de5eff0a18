"""A monthly budget beside daily sales, and labels and `each` beside running totals, SQL and charts."""

from contextlib import contextmanager

import httpx
import pytest

from app_framework.boot.lifecycle import ComponentCreationError
from app_framework.client import Client
from tests.distribution.model.budgets import prepare
from tests.examples import sample

pytestmark = pytest.mark.slow
MANAGERS = "join (values ('drink', 'Ann'), ('food', 'Bo')) m(family, manager) on m.family = s.family"


@contextmanager
def serve(folder, *arguments, **more):
    with (
        prepare(folder, *arguments, **more).run() as context,
        httpx.Client(base_url=context.addresses["http"], trust_env=False) as http,
    ):
        yield http


@pytest.fixture(scope="module")
def http(tmp_path_factory):
    with serve(tmp_path_factory.mktemp("shop")) as http:
        yield http


def ask(http, measures, levels=(), **more):
    return http.post("/cubes/shop/query", json={"measures": measures, "levels": levels, **more}).json()


@pytest.mark.parametrize("level", ["year", "date", "Time"])
@pytest.mark.parametrize(
    ("words", "row"),
    [
        ("this year as of 2025-02-10", [95, 110]),
        ("this quarter as of latest data", [95, 110]),
        ("last month as of 2025-02-10", [70, 85]),
        ("2025-02-01 to 2025-03-31", [25, 25]),
        ("2025-01-01 to 2025-02-05", [90, None]),
    ],
)
def test_a_period_of_whole_months_has_a_budget(http, level, words, row):
    answer = ask(http, ["sold", "target"], where={level: {"relative": words}})
    assert answer["rows"] == [row]
    assert ("hints" in answer) == (None in row)


@pytest.mark.parametrize(
    "definition",
    [
        {"cumulative": "plans", "level": "date"},
        {"cumulative": "target", "level": "date", "window": "P7D"},
        {"closing": "target", "level": "date"},
        {"date_shift": "target", "level": "date", "by": "P1M"},
        {"max_member": "target", "level": "date"},
    ],
)
def test_a_measure_along_a_level_that_the_budget_lacks_is_null_with_a_hint(http, definition):
    answer = ask(http, ["sold", "x"], ["year", "month"], define={"x": definition})
    assert answer["rows"] == [[2025, 1, 70, None], [2025, 2, 25, None]]
    assert "'x' has no level 'date'" in answer["hints"][0]


@pytest.mark.parametrize(
    "filters",
    [
        {"any": [{"family": "drink"}, {"item": "milk"}]},
        {"where": {"Product": {"path": [["drink"], ["food", "milk"]]}}},
        {"where": {"short": True}, "define": {"short": {"expression": "length(item) < 5"}}},
    ],
)
def test_one_alternative_on_a_lacked_level_leaves_no_budget(http, filters):
    answer = ask(http, ["sold", "target", "plans"], **filters)
    assert answer["rows"] == [[75, None, None]]
    assert "no level 'item'" in answer["hints"][0]


DAILY_MEASURES = [
    {"share": "sold", "ignore": ["date"]},
    {"share": "sold", "ignore": ["year"]},
    {"total": "sold", "hierarchy": "Time", "ignore": ["date"]},
    {"total": "sold", "hierarchy": "Time", "ignore": ["Time"]},
    *({"cumulative": "sold", "level": level} for level in ("year", "month", "date")),
    *({"closing": "sold", "level": level} for level in ("month", "date")),
    *({"date_shift": "sold", "level": "date", "by": by} for by in ("P1M", "P1Y")),
    *({"shift": "sold", "level": level, "offset": 1} for level in ("year", "month")),
]


@pytest.mark.parametrize("definition", DAILY_MEASURES, ids=str)
@pytest.mark.parametrize(
    "days", sample(1, ["2025-02-01 to 2025-04-30", "2026-01-01 to 2026-03-31", "2025-01-01 to 2026-12-31"])
)
def test_a_period_of_months_gives_daily_measures_the_values_of_its_days(http, definition, days):
    def read(measures, filter_, shown):
        answer = ask(http, measures, where={"date": filter_}, define={"x": definition}, **shown)
        place = len(shown["levels"])
        if "needs levels" in answer.get("detail", ""):
            return None
        return [row[: place + 1] for row in answer["rows"] if row[place] is not None]

    months = ["year", "month"]
    for shown in (
        {"levels": ["family"]},
        {"levels": ["year"]},
        {"levels": months},
        {"levels": months, "all-members": months},
    ):
        expected = read(["x"], dict(zip(("from", "to"), days.split(" to "), strict=True)), shown)
        assert read(["x"], {"relative": days}, shown) == expected, shown
        assert read(["x", "target"], {"relative": days}, shown) == expected, shown


def test_a_level_computed_from_days_has_the_budget_only_in_totals(http):
    define = {"odd": {"expression": "coalesce(day(date) % 2 = 1, false)"}}
    answer = ask(http, ["sold", "target"], ["family", "odd"], define=define, totals="all")
    details = [["drink", False, 45, None], ["food", False, 30, None], ["food", True, 20, None]]
    assert answer["rows"] == [*details, ["drink", None, 45, 50], ["food", None, 50, 60], [None, None, 95, 110]]


def test_the_description_says_along_which_levels_cells_add_up(http):
    described = {one["name"]: one["adds_up"] for one in http.get("/cubes/shop").json()["measures"]}
    exceptions = {name: {full.split(".")[-1] for full in own["except"]} for name, own in described.items()}
    assert exceptions["sold"] == {"name", "value"}
    assert exceptions["weights"] == {"name", "value", "year", "month", "date"}
    assert exceptions["target"] == exceptions["variance"] == {"name", "value", "item", "date"}


def test_a_running_total_of_each_counts_a_row_once_or_is_refused(http):
    def run(**options):
        return ask(http, ["x"], ["date"], define={"x": {"cumulative": "weights", "level": "date", **options}})

    assert [row[1] for row in run()["rows"]] == [1, 3, 7, 7]
    assert [row[1] for row in run(window="P20D")["rows"]] == [1, 3, 6, 7]
    assert [row[1] for row in run(aggregate="sum")["rows"]] == [1, 3, 7, 8]
    assert "`aggregate: sum`" in run(window=[-1, 0])["detail"]


@pytest.mark.parametrize(
    ("per", "options", "is_refused"), [("item", {}, True), ("item", {"aggregate": "sum"}, False), ("date", {}, False)]
)
def test_a_running_total_of_a_plain_per_is_refused_unless_it_adds_up(http, per, options, is_refused):
    define = {"root": {"formula": "sqrt(sold)"}, "roots": {"per": [per], "aggregate": "sum", "of": "root"}}
    answer = ask(http, ["x"], ["date"], define=define | {"x": {"cumulative": "roots", "level": "date", **options}})
    assert ("`aggregate: sum`" in answer.get("detail", ""), "rows" in answer) == (is_refused, not is_refused)


def test_not_on_a_label_has_a_hint_that_names_none(http):
    loose, strict = (ask(http, ["sold"], where={"value": {key: ["fine"]}}) for key in ("not", "none"))
    assert (loose["rows"], strict["rows"]) == ([[95]], [[20]])
    assert "`none`" in loose["hints"][0]
    assert "hints" not in strict


def test_the_levels_of_a_bridge_match_in_one_row_and_subtotals_count_a_fact_once(http):
    assert ask(http, ["sold"], where={"name": "origin", "value": "fine"})["rows"] == [[None]]
    answer = ask(http, ["sold", "target"], ["value", "name"], where={"family": "drink"}, totals="all")
    assert [row[2:] for row in answer["rows"]] == [[45, None]] * 4 + [[45, 50]]


@pytest.mark.parametrize(
    "sql",
    [
        f"select value, sum(sold) from selling s {MANAGERS} group by rollup (value)",
        f"select sum(sold), count(distinct value) from selling s {MANAGERS}",
        f"select count(*) from selling s {MANAGERS} and s.value in ('fine', 'india')",
        "select sum(sold) from selling s left join (values ('fine')) v(word) on v.word = s.value",
        "select sum(sold), mode() within group (order by value) from selling",
    ],
)
def test_sql_that_adds_cells_across_labels_is_refused(http, sql):
    assert "across 'value'" in http.post("/sql", json={"sql": sql}).json()["detail"]


@pytest.mark.parametrize(
    ("sql", "rows"),
    [
        (f"select value, sum(sold) from selling s {MANAGERS} group by 1 order by 2 desc limit 1", [["fine", 75]]),
        (f"select sum(sold) from selling s {MANAGERS} where value in ('fine', 'india')", [[75]]),
        (f"select sum(sold) from selling s {MANAGERS} and s.value = 'fine'", [[75]]),
        (f"select count(distinct value) from selling s {MANAGERS}", [[4]]),
        ("select mode() within group (order by value) from selling", [["fine"]]),
        (
            "select v.word, sum(sold) from selling s join (values ('fine')) v(word) on v.word = s.value group by 1",
            [["fine", 75]],
        ),
    ],
)
def test_sql_that_counts_each_fact_once_has_a_result(http, sql, rows):
    assert http.post("/sql", json={"sql": sql}).json()["rows"] == rows


@pytest.mark.parametrize(
    ("sql", "has_notice"),
    [
        ("select sum(own) from (select value, sum(sold) own from selling group by 1) t", True),
        ("select value, sum(sum(sold)) over () from selling group by 1", True),
        ("select max(own) from (select value, sum(sold) own from selling group by 1) t", False),
        ("select sum(own) from (select item, sum(sold) own from selling group by 1) t", False),
        ("select value, sum(sold) from selling group by rollup (1)", False),
    ],
)
def test_sql_that_adds_up_the_groups_of_labels_has_a_notice(http, sql, has_notice):
    answer = http.post("/sql", json={"sql": sql}).json()
    assert answer["rows"]
    assert ("may count the row again" in str(answer.get("notices"))) == has_notice


@pytest.mark.parametrize(
    "source", ["selling", "shop", "(select * from selling) t", "(select * from selling limit 9) t"]
)
def test_a_preview_shows_labels_as_null_with_a_notice(http, source):
    answer = http.post("/sql", json={"sql": f"select * from {source} limit 3"}).json()
    labels = [at for at, column in enumerate(answer["columns"]) if column["name"] in ("name", "value")]
    assert [[row[at] for at in labels] for row in answer["rows"]] == [[None, None]] * 3
    assert any("levels are null in single rows" in notice and "name, value" in notice for notice in answer["notices"])


@pytest.mark.parametrize(
    "sql",
    [
        "select value from selling",
        "select * from selling order by value",
        "select item, upper(value) from selling",
        "select * from (select * from selling limit 9) t where value = 'fine'",
        "select count(value) from (select * from selling limit 9) t",
    ],
)
def test_single_rows_cannot_use_a_label(http, sql):
    assert "several members" in http.post("/sql", json={"sql": sql}).json()["detail"]


@pytest.mark.parametrize(("levels", "is_stacked"), [(["month", "family"], True), (["family", "month"], False)])
def test_a_chart_stacks_each_only_along_levels_that_its_rows_decide(http, levels, is_stacked):
    with Client(str(http.base_url)) as client:
        figure = client.cubes["selling"].query(["weights"], levels).plot("stacked").to_dict()
    assert ("does not add up along" not in str(figure)) == is_stacked


def share_a_measure(shop, **more):
    shop["parts"]["selling"]["measures"]["plans"] = {"count": "*"}
    shop.update(more)


def read_refusal(tmp_path, change):
    with pytest.raises(ComponentCreationError) as raised, prepare(tmp_path, change).run():
        pass
    return " ".join(str(raised.value.__cause__).split())


@pytest.mark.promise
def test_a_measure_of_two_parts_is_refused(tmp_path):
    refusal = read_refusal(tmp_path, share_a_measure)
    assert "the parts 'planning' and 'selling' have the measure 'plans'" in refusal
    assert "`shared-measures: [plans]`" in refusal


def test_a_shared_measure_is_added_up(tmp_path):
    with serve(tmp_path, lambda shop: share_a_measure(shop, **{"shared-measures": ["plans"]})) as http:
        assert ask(http, ["plans"])["rows"] == [[7]]
        of_sales = ask(http, ["plans"], where={"item": "tea"})
        assert of_sales["rows"] == [[2]]
        assert "no level 'item'" in of_sales["hints"][0]


def test_a_shared_measure_that_only_one_part_has_is_refused(tmp_path):
    assert "no two parts" in read_refusal(tmp_path, lambda shop: shop.update({"shared-measures": ["sold"]}))


def add_labels(first, second):
    def change(shop):
        shop["parts"]["selling"]["dimensions"] = {
            name: {"through": "labels", "levels": {f"{name}_{column}": column for column in columns}}
            for name, columns in {"a": first, "b": second}.items()
        }

    return change


@pytest.mark.promise
def test_two_hierarchies_over_other_columns_of_a_bridge_are_refused(tmp_path):
    assert "levels: [name, value]" in read_refusal(tmp_path, add_labels(["name"], ["value"]))


def test_two_hierarchies_with_all_columns_of_a_bridge_combine_different_rows(tmp_path):
    with serve(tmp_path, add_labels(["name", "value"], ["value", "name"])) as http:
        same_row, any_rows = (ask(http, ["sold"], ["a_name", value])["rows"] for value in ("a_value", "b_value"))
    assert {(*row[:2],) for row in same_row} < {(*row[:2],) for row in any_rows}


def test_a_running_total_of_a_repeated_budget_is_refused(tmp_path):
    with serve(tmp_path, lambda shop: shop.update(replication="always")) as http:
        query = {"measures": ["x"], "levels": ["date"], "define": {"x": {"cumulative": "variance", "level": "date"}}}
        assert "repeats one value" in http.post("/cubes/shop/query", json=query).json()["detail"]
        assert ask(http, ["target"], where={"date": {"relative": "last month as of 2025-02-10"}})["rows"] == [[85]]


def test_a_description_names_no_hidden_level(tmp_path):
    token = "reader-0123456789abcdef"
    security = {
        "tokens": {"ann": {"token": token, "roles": ["reader"], "groups": ["shops"]}},
        "cube-rules": [{"cube": "shop", "groups": ["shops"], "hide": ["Label"]}],
    }
    with serve(tmp_path, security=security) as http:
        for path in ("/cubes/shop", "/cubes/selling", "/studio/cubes/shop"):
            response = http.get(path, headers={"Authorization": f"Bearer {token}"}).raise_for_status()
            assert "Label.Label" not in response.text


@pytest.fixture(scope="module")
def timed(tmp_path_factory):
    def use_timestamps(shop):
        del shop["dimensions"]["Time"]
        levels = {"year": "year(ts)", "month": "month(ts)", "date": "cast(ts as date)", "ts": "ts"}
        shop["parts"]["selling"]["dimensions"]["Time"] = {"levels": levels}

    folder = tmp_path_factory.mktemp("timed")
    runner = prepare(folder, use_timestamps)
    rows = ["tea,2025-01-10 08:00:00,40", "milk,2025-01-31 23:59:59.5,30", "bread,2025-02-01 00:00:00,20"]
    (folder / "sales.csv").write_text("\n".join(["item,ts,amount", *rows]))
    with runner.run() as context, httpx.Client(base_url=context.addresses["http"], trust_env=False) as http:
        yield http


@pytest.mark.parametrize(
    ("condition", "row"),
    [
        ("ts >= '2025-01-01' and ts < '2025-02-01'", [70, 85]),
        ("ts >= timestamptz '2025-01-01 01:00+01' and ts < timestamp '2025-02-01 00:00:00.000'", [70, 85]),
        ("ts between '2025-01-01' and '2025-01-31 23:59:59.999999'", [70, 85]),
        ("ts between '2025-01-01' and '2025-01-31 23:59:59'", [40, None]),
        ("ts <= '2025-02-01'", [90, None]),
        ("ts >= '2024-12-15' and ts >= '2025-02-01' and ts > '2025-01-31'", [20, 25]),
        ("ts <= '2025-02-01' and ts < '2025-02-01' and ts < '2025-03-04'", [70, 85]),
        ("ts >= '2025-02-01' and ts > '2025-02-01'", [None, None]),
        ("ts::date between '2025-01-01' and '2025-01-31'", [70, 85]),
        ("not cast(ts as date) <= date '2025-01-31'", [20, 25]),
        ("ts::date < timestamp '2025-01-31 12:00'", [70, 85]),
        ("date <= timestamp '2025-01-31 23:59:59'", [70, 85]),
        ("date >= timestamp '2025-01-31 00:00:01'", [20, 25]),
    ],
)
def test_a_range_of_whole_months_in_sql_has_a_budget(timed, condition, row):
    filtered = f"sum(sold) filter (where {condition}), sum(target) filter (where {condition})"
    for sql in (f"select sum(sold), sum(target) from shop where {condition}", f"select {filtered} from shop"):
        assert timed.post("/sql", json={"sql": sql}).json()["rows"] == [row]


def test_the_cached_budget_of_a_fiscal_range_in_the_model_follows_commits(tmp_path):
    def use_fiscal_months(shop):
        del shop["dimensions"]["Time"]
        for part, column, more in [("selling", "day", {"date": "day"}), ("planning", "month", {})]:
            levels = {name: f"{name}({column} + INTERVAL 6 MONTH)" for name in ("year", "month")}
            shop["parts"][part]["dimensions"]["Time"] = {"levels": levels | more}
        shop["measures"]["later"] = {"filter": "target", "where": {"date": {"from": "2025-02-01"}}}

    with serve(tmp_path, use_fiscal_months) as http:
        assert ask(http, ["later"])["rows"] == ask(http, ["later"])["rows"] == [[25]]
        row = {"family": "food", "month": "2027-03-01", "target": 100}
        http.post("/database/tables/budget/rows", json=[row]).raise_for_status()
        assert ask(http, ["later"])["rows"] == [[125]]
