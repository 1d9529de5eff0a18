"""A cell of a whole has the value that the part of its measure gives under a filter on that one cell."""

import random
from dataclasses import replace
from datetime import date, timedelta

import pytest

from app_framework.olap import CubeQuery, Manager, QueryError
from tests.distribution.model.generated_budgets import (
    DAYS,
    MEASURES,
    THREE_PERIODS,
    WHOLES,
    draw_query,
    list_measures,
    prepare,
    prepare_whole,
    read_cells,
)
from tests.examples import sample

pytestmark = pytest.mark.slow
QUERIES = 20
AMONG_SHOWN_CELLS = ("shift", "counted window")
"""The kinds that are null in a cell without rows of their own, and read the cells that a query shows."""
ROWS = {"all_members": [], "totals": "none"}
BY_NAME = {whole.name: whole for whole in WHOLES}
GAP = {"gap": {"formula": "coalesce(sold, 0) - coalesce(target, 0)"}}
NULLABLE_GAP = {"nullable": {"formula": "sold - target"}}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with prepare(tmp_path_factory.mktemp("budgets")).run() as context:
        yield context


def read_one_cell(node, cube, query, cell):
    members = {level: member for level, member in zip(query["levels"], cell, strict=False) if member is not None}
    where = query["where"] | members
    return read_cells(node, cube, ["x"], group=query["group"], define=query["define"], where=where)[()][0]


def find_last(cells):
    return max(cell[-1] for cell in cells if cell[-1] is not None)


def compare_with_part(node, chance):
    whole = chance.choice(WHOLES)
    table = chance.choice(["sales", "sales", "calls", "budget", "budget"])
    level = chance.choice(whole.list_levels(table)[1:])
    kinds = list_measures(chance.choice([MEASURES[table][0], *MEASURES[table]]), level, whole.period)
    kind = chance.choice([*kinds])
    query = draw_query(chance, whole) | {"define": kinds[kind]}
    others = [names[0] for other, names in MEASURES.items() if other != table]
    beside = chance.choice([others[:1], others[1:], others])
    own_query = query
    if table == "budget" and "date" in query["levels"]:  # only the totals of the days have a budget
        query = query | {"totals": "all", "all_members": []}
        own_query = query | {"levels": query["levels"][:2]}
    case = whole, kind, beside, query

    in_part = read_cells(node, whole.part(table), ["x"], **own_query)
    in_whole = read_cells(node, whole.name, ["x", *beside], **query)
    size = len(own_query["levels"])
    values = {cell[:size]: found[0] for cell, found in in_whole.items() if not any(cell[size:])}
    if "all_members" in query and not read_cells(node, whole.part(table), MEASURES[table][:1], **own_query | ROWS):
        # A filter without rows is listed to its end, but in the whole only to the last row of any part.
        in_part = {cell: found for cell, found in in_part.items() if cell in values or cell[-1] < find_last(values)}
    for cell, (value,) in in_part.items():
        assert values.get(cell) == value or (cell not in values and not value), (cell, case)

    added = [cell for cell in values if cell not in in_part]
    if kind in AMONG_SHOWN_CELLS:
        assert not any(values[cell] for cell in added if all(cell[:2]) and level in query["levels"] and cell[-1]), case
        return
    if level != "date":  # days keep their members, so a filter on one is another question
        added = [cell for cell in added if not isinstance(cell[-1], date)]
    for cell in {*added[:1], *added[-1:], *chance.sample(added, min(2, len(added)))}:
        assert values[cell] == read_one_cell(node, whole.part(table), own_query, cell), (cell, case)


@pytest.mark.parametrize("seed", sample(2, range(1, 61)))
def test_a_cell_of_the_whole_has_the_value_of_its_part(node, seed):
    for number in range(QUERIES):
        compare_with_part(node, random.Random(f"{seed} {number}"))


@pytest.mark.parametrize("whole", WHOLES, ids=lambda whole: f"{whole.calendar} by {whole.period}")
@pytest.mark.parametrize("seed", sample(1, range(1, 7)))
def test_a_window_over_a_difference_of_two_parts_is_the_difference_of_their_windows(node, whole, seed):
    chance = random.Random(f"{seed} {whole.name}")
    periods = list(dict.fromkeys(map(whole.find_members, DAYS)))
    for options in ({"window": THREE_PERIODS[whole.period]}, chance.choice([{}, {"partition": "year"}])):
        window = options | {"level": whole.period}
        query = draw_query(chance, whole) | {"all_members": []}
        define = GAP | NULLABLE_GAP | {"x": window | {"cumulative": "gap"}, "y": window | {"cumulative": "nullable"}}
        found = read_cells(node, whole.name, ["x", "y"], **query, define=define)

        # A longer cell is read at its last period with rows in either part, in whichever shop.
        on_time = {name: body for name, body in query["where"].items() if name != "shop"}
        with_rows = read_cells(
            node, whole.name, ["gap"], ["year", whole.period], query["group"], define=GAP, where=on_time
        )
        cells = [cell for cell in found if not isinstance(cell[-1], date)]
        for cell in {*cells[-2:], *chance.sample(cells, min(2, len(cells)))}:
            members = {level: member for level, member in zip(query["levels"], cell, strict=True) if member}
            inside = [
                one for one in with_rows if (members.get("year", one[0]), members.get(whole.period, one[1])) == one
            ]
            year, member = max(inside, key=periods.index)
            where = query["where"] | members | {"year": year, whole.period: member}
            sold, target = (
                read_one_cell(
                    node, whole.part(table), query | {"where": where, "define": {"x": window | {"cumulative": of}}}, ()
                )
                for table, of in (("sales", "sold"), ("budget", "target"))
            )
            assert found[cell][0] == (sold or 0) - (target or 0), (cell, window, query)
            assert found[cell][1] == (None if None in (sold, target) else sold - target), (cell, window, query)


@pytest.mark.parametrize("whole", WHOLES, ids=lambda whole: f"{whole.calendar} by {whole.period}")
def test_the_period_before_the_first_row_of_a_part_reads_the_next_one(node, whole):
    table, other = ("sales", "budget") if whole.extent == "long budget" else ("budget", "sales")
    of, beside = MEASURES[table][0], MEASURES[other][0]
    periods = list(dict.fromkeys(map(whole.find_members, DAYS)))
    levels = ["year", whole.period]
    own = read_cells(node, whole.part(table), [of], levels)
    first = min(own, key=periods.index)
    cell = periods[periods.index(first) - 1]
    where = dict(zip(levels, cell, strict=True))
    for level in whole.list_levels(table)[1:]:
        define = list_measures(of, level, whole.period)["period after"]
        assert read_cells(node, whole.part(table), ["x"], where=where, define=define)[()] == own[first], level
        assert read_cells(node, whole.name, ["x", beside], where=where, define=define)[()][:1] == own[first], level
        assert read_cells(node, whole.name, ["x", beside], levels, define=define)[cell][:1] == own[first], level


@pytest.mark.parametrize(
    ("name", "table", "level", "beside", "first"),
    [("a", "sales", "date", "target", 4), ("g", "budget", "month", "sold", 9)],
)
def test_a_cell_after_the_last_row_has_no_next_balance(node, name, table, level, beside, first):
    define = list_measures(MEASURES[table][0], level, "month")["next balance"]
    where = {"year": 2025, "month": first}
    assert read_cells(node, BY_NAME[name].part(table), ["x"], where=where, define=define) == {(): (None,)}
    where = {"year": 2025, "month": {"from": first}}
    cells = read_cells(node, name, ["x", beside], ["year", "month"], where=where, define=define)
    assert [found[0] for found in cells.values()] == [None] * (13 - first)


@pytest.mark.parametrize("whole", WHOLES, ids=lambda whole: f"{whole.calendar} by {whole.period}")
def test_windows_and_shifts_of_a_budget_count_the_periods_without_rows(node, whole):
    periods = list(dict.fromkeys(map(whole.find_members, DAYS)))
    kinds = list_measures("target", whole.period, whole.period)
    define = {"x": kinds["window"]["x"], "y": kinds["period before"]["x"], "z": kinds["running total"]["x"]}
    for cube, beside in ((whole.part("budget"), []), (whole.name, ["sold"])):
        cells = read_cells(node, cube, ["target", "x", "y", "z", *beside], ["year", whole.period], define=define)
        targets = [cells.get(period, (None,))[0] for period in periods]
        for cell, (_, window, before, so_far, *_) in cells.items():
            place = periods.index(cell)
            assert window == (sum(filter(None, targets[place - 2 : place + 1])) or None), cell
            assert before == targets[place - 1], cell
            assert so_far == (sum(filter(None, targets[: place + 1])) or None), cell


@pytest.mark.parametrize("name", ["d", "f", "g"])
@pytest.mark.parametrize(
    ("words", "first", "last"),
    [
        ("this year as of 2025-02-10", date(2025, 1, 1), date(2025, 12, 31)),
        ("last quarter as of 2025-02-10", date(2024, 10, 1), date(2024, 12, 31)),
        ("year to date as of 2025-01-31", date(2025, 1, 1), date(2025, 1, 31)),
        ("this fiscal year as of 2025-02-10", date(2024, 7, 1), date(2025, 6, 30)),
    ],
)
def test_a_relative_period_of_whole_members_filters_by_them(node, name, words, first, last):
    whole = BY_NAME[name]
    if "fiscal" in words and not whole.is_fiscal:
        words = f"{first} to {last}"
    paths = {whole.find_members(first + timedelta(number)) for number in range((last - first).days + 1)}
    expected = read_cells(node, name, ["sold", "target"], where={"Time": {"path": [*paths]}})
    period = {"date": {"relative": words}}
    assert None not in expected[()]
    assert read_cells(node, name, ["sold", "target"], where=period) == expected
    filtered = {"x": {"filter": "sold", "where": period}, "y": {"filter": "target", "where": period}}
    assert read_cells(node, name, ["x", "y"], define=filtered) == expected


@pytest.mark.parametrize("name", ["a", "g"])
def test_in_the_middle_of_a_month_there_is_no_budget_and_a_hint_names_both_exact_queries(node, name):
    query = CubeQuery(["sold", "target"], where={"date": {"relative": "year to date as of 2025-02-10"}})
    cells = node[Manager].cubes[name].query_sync(query)
    assert cells.rows[0][0] > 0
    assert cells.rows[0][1] is None
    assert "end it on the last day of the 'month' before" in cells.hints[0]
    assert "running total along 'month'" in cells.hints[0]


@pytest.mark.parametrize(
    ("name", "definition"),
    [
        ("f", {"siblings": "target", "hierarchy": "Time", "aggregate": "sum", "window": "P3M"}),
        ("f", {"cumulative": "target", "level": "month", "window": "P45D"}),
        ("h", {"date_shift": "target", "level": "quarter", "by": "P1M"}),
        ("c", {"cumulative": "target", "level": "week", "window": "P1M"}),
    ],
)
def test_the_whole_refuses_what_the_part_refuses(node, name, definition):
    whole = BY_NAME[name]
    for cube in (whole.part("budget"), name):
        with pytest.raises(QueryError):
            read_cells(node, cube, ["x"], ["year", whole.period], define={"x": definition})


@pytest.mark.parametrize("name", ["a", "c", "d", "f", "h"])
def test_siblings_in_a_window_are_the_periods_that_begin_within_it(node, name):
    whole = BY_NAME[name]
    window = THREE_PERIODS[whole.period]
    define = {
        "x": {"siblings": "sold", "hierarchy": "Time", "aggregate": "sum", "window": window},
        "y": {"cumulative": "sold", "level": whole.period, "window": window},
    }
    for cube, beside in ((whole.part("sales"), []), (name, ["target"])):
        cells = read_cells(node, cube, ["x", "y", "sold", *beside], ["year", whole.period], define=define, totals="all")
        assert all(x == (y if cell[1] else sold) for cell, (x, y, sold, *_) in cells.items())


def test_under_a_rule_an_undeclared_calendar_reaches_added_cells_only_by_parts_of_the_date(tmp_path):
    wholes = [replace(BY_NAME[name], is_declared=False) for name in ("f", "h")]
    define = {"x": {"cumulative": "orders", "level": "date"}}
    with prepare(tmp_path, wholes).run() as node:
        (orders,) = read_cells(node, "f", ["orders"], group="south")[()]
        assert read_cells(node, "f", ["x", "target"], ["year", "month"], "south", define=define)[2026, 2][0] == orders
        assert read_cells(node, "h", ["x"], ["year", "quarter"], "south", define=define)
        with pytest.raises(QueryError, match="name it in `calendars`"):
            read_cells(node, "h", ["x", "target"], ["year", "quarter"], "south", define=define)


OTHER_FILES = {
    "sales": "ts,y,m,plan,amount\n2024-02-20 10:00,2024,2,a,1\n2024-03-05 10:00,2024,3,a,2\n"
    "2025-02-10 09:00,2025,2,a,4\n2025-03-20 09:00,2025,3,b,8\n",
    "budget": "ts,y,m,plan,amount\n" + "".join(f"2025-{month:02}-01 00:00,2025,{month},a,10\n" for month in (2, 3, 5)),
}
PERIODS = {"year": "year(ts)", "month": "month(ts)"}
STORED = {"year": "y", "month": "m"}
SLICED = {"Plan": {"levels": ["plan"], "slicing": True, "default": "a"}}


@pytest.mark.parametrize(
    ("periods", "below", "more"),
    [
        (PERIODS, {"date": "CAST(ts AS DATE)", "time": "ts"}, {}),
        (PERIODS, {"date": "CAST(ts AS DATE)"}, SLICED),
        (STORED, {"date": "CAST(ts AS DATE)"}, {}),
    ],
    ids=["timestamps", "slicing", "stored columns"],
)
def test_other_kinds_of_levels_have_the_values_of_their_part(tmp_path, periods, below, more):
    parts = {
        name: {"base": name, "dimensions": {"Time": {"levels": levels}, **more}, "measures": {of: {"sum": "amount"}}}
        for name, levels, of in (("sales", periods | below, "sold"), ("budget", periods, "target"))
    }
    with prepare_whole(tmp_path, OTHER_FILES, parts).run() as node:
        kinds = list_measures("sold", "date", "month")
        for kind in ("year to date", "closing", "year before", "last year to date"):
            query = {
                "levels": ["year", "month", *map(str.lower, more)],
                "where": {},
                "group": "staff",
                "define": kinds[kind],
            }
            cells = read_cells(node, "shop", ["x", "target"], **query)
            assert len(cells) > 4
            for cell, (value, _) in cells.items():
                assert value == read_one_cell(node, "sales", query, cell), (kind, cell)


@pytest.fixture(scope="module")
def small(tmp_path_factory):
    files = {
        "sales": "day,amount\n2025-02-10,1\n2025-04-10,2\n",
        "budget": "day,amount\n2025-01-01,10\n2025-02-01,20\n2025-03-01,40\n2025-05-01,80\n",
    }
    parts = {
        name: {
            "base": name,
            "dimensions": {"Time": {"date": "day", "levels": ["year", "month", *below]}},
            "measures": {of: {"sum": "amount"}, count: {"count": "*"}},
        }
        for name, below, of, count in (("sales", ["date"], "sold", "orders"), ("budget", [], "target", "plans"))
    }
    with prepare_whole(tmp_path_factory.mktemp("small"), files, parts).run() as context:
        yield context


@pytest.mark.parametrize(
    ("define", "total"),
    [
        ({"y": {"formula": "sold - target"}}, -147),
        ({"y": {"formula": "sold / target"}}, 0.02),
        ({"y": {"formula": "sold - plans"}}, -1),
        ({"z": {"formula": "sold - target"}, "y": {"formula": "2 * z"}}, -294),
        ({"z": {"formula": "sold - target"}, "y": {"filter": "z", "where": {"month": {"to": 4}}}}, -67),
    ],
    ids=str,
)
def test_a_running_total_of_two_parts_ends_with_the_last_month_of_either(small, define, total):
    define = define | {"x": {"cumulative": "y", "level": "month", "partition": "year"}}
    cells = read_cells(small, "shop", ["x"], ["year", "month"], define=define, totals="all")
    assert cells[2025, 5] == cells[2025, None] == cells[None, None] == (total,)


def test_a_strict_shift_counts_the_members_of_the_whole_with_a_hint(small):
    def ask(cube, levels=("year", "month"), **options):
        define = {"x": {"shift": "sold", "level": "month", **options}}
        return small[Manager].cubes[cube].query_sync(CubeQuery(["x"], levels, define=define))

    in_part, in_whole = ask("sales", strict=True), ask("shop", strict=True)
    assert (in_part.rows[-1], in_whole.rows[-1]) == ((2025, 4, 1), (2025, 4, None))
    assert "'month' that only other fact tables have" in in_whole.hints[0]
    assert not in_part.hints
    assert not ask("shop").hints
    assert not ask("shop", ["year"], strict=True).hints
    assert not ask("shop", ["date"], level="date", strict=True).hints


@pytest.mark.parametrize("finer", [{}, {"date": "day"}], ids=["monthly sales", "daily sales"])
@pytest.mark.parametrize(
    "month",
    sample(
        2,
        [
            "strftime(day, '%Y-%m')",
            "last_day(day)",
            "year(day) * 100 + month(day)",
            "date_trunc('month', day)",
            "CAST(date_trunc('month', day) AS DATE)",
        ],
    ),
)
def test_a_single_level_of_months_has_those_without_rows(tmp_path, month, finer):
    files = {"budget": "day,amount\n2024-01-01,1\n2024-03-01,10\n2024-06-01,100", "sales": "day,amount\n2024-01-05,7"}
    parts = {
        f"shop_{name}": {"base": name, "dimensions": {"Time": {"levels": levels}}, "measures": {of: {"sum": "amount"}}}
        for name, levels, of in (("budget", {"month": month}, "target"), ("sales", {"month": month} | finer, "sold"))
    }
    define = {
        "before": {"date_shift": "target", "level": "month", "by": "P1M"},
        "so_far": {"cumulative": "before", "level": "month"},
        "balance": {"closing": "target", "level": "month"},
        "balance_before": {"date_shift": "balance", "level": "month", "by": "P1M"},
    }
    expected = [(None, None, None), (1, 1, 1), (None, 1, 1), (10, 11, 10), (None, 11, 10), (None, 11, 10)]
    with prepare_whole(tmp_path, files, parts).run() as node:
        for cube, beside in (("shop_budget", []), ("shop", ["sold"])):
            query = ["before", "so_far", "balance_before", *beside], ["month"]
            cells = read_cells(node, cube, *query, define=define, totals="grand")
            assert [found[:3] for found in cells.values()] == [*expected[:4], expected[5], (11, 11, 10)]
            cells = read_cells(node, cube, *query, define=define, all_members=["month"])
            assert [found[:3] for found in cells.values()] == expected, cube
