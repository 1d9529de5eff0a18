"""A total is the cell of the query without its level. A cell without rows counts where a measure has a value."""

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, QueryError
from app_framework.olap.planner.cuboids import Cuboid
from app_framework.olap.planner.derivations.shifted_cells import _list_filterable

pytestmark = pytest.mark.promise
TABLES = [
    Table("sales", columns={"shop": "int", "day": "date", "x": "int", "pnl": "double[]", "curve": "double[]"}),
    Table("shops", columns={"id": "int", "region": "text", "name": "text"}, key=["id"]),
    Table("shop_tags", columns={"shop": "int", "tag": "text"}),
]
SALES = [(1, 1, 1), (1, 2, 2), (2, 1, 4), (3, 2, 8), (3, 4, 16), (1, 4, 32)]
"""Shop, month and amount. Shop `b` stops after January, `d` never sells, and nobody does in March."""
SHOPS = [(1, "north", "a"), (2, "north", "b"), (3, "south", "c"), (4, "south", "d")]
DIMENSIONS = {
    "Shop": ["shops.region", "shops.name"],
    "Time": {"levels": {"year": "year(day)", "month": "month(day)", "day": "day"}},
    "Tag": {"through": "shop_tags", "levels": ["tag"]},
}
MEASURES = {
    "x": {"sum": "x"},
    "n": {"count": "*"},
    "sellers": {"count_distinct": "shop"},
    "pnl": {"sum": "pnl"},
    "early_pnl": {"filter": "pnl", "where": {"month": 1}},
    "curve": {"sum": "curve"},
    "x_share": {"share": "x", "hierarchy": "Shop"},
    "of_all_times": {"total": "x", "ignore": ["Time"]},
    "risk": {"array_sum": "pnl"},
    "risk_share": {"share": "risk", "hierarchy": "Shop"},
    "best": {"per": ["month"], "of": "x", "aggregate": "max"},
    "before": {"date_shift": "x", "level": "day", "by": "P1M"},
    "rows_before": {"date_shift": "n", "level": "day", "by": "P1M"},
    "growth": {"formula": "coalesce(x, 0) - coalesce(before, 0)"},
    "active": {"per": ["name"], "of": "growth", "aggregate": "count"},
    "running": {"cumulative": "before", "level": "month"},
    "to_date": {"cumulative": "x", "level": "day"},
    "best_before": {"per": ["month"], "of": "before", "aggregate": "max"},
    "overall_rank": {"rank": "x"},
    "month_rank": {"rank": "x", "hierarchy": "Time"},
    "previous": {"shift": "x", "level": "month"},
    "so_far": {"cumulative": "x", "level": "month"},
    "rank": {"rank": "before", "hierarchy": "Shop"},
    "rank_of_growth": {"rank": "growth", "hierarchy": "Shop", "ascending": True},
    "rank_of_rows": {"rank": "rows_before", "hierarchy": "Shop", "ascending": True},
    "part": {"share": "before", "hierarchy": "Shop"},
    "all_months": {"siblings": "x", "hierarchy": "Time", "aggregate": "sum"},
}


@pytest.fixture(scope="module")
def cube():
    references = ["sales.shop -> shops.id", "shop_tags.shop -> shops.id"]
    with Database.open(tables=TABLES, references=references) as database:
        sales = [{"shop": shop, "day": f"2024-0{month}-10", "x": x, "pnl": [x, 1]} for shop, month, x in SALES]
        sales = [sale | {"curve": [1] * (2 if sale["shop"] == 3 else 1)} for sale in sales]
        shops = [{"id": id_, "region": region, "name": name} for id_, region, name in SHOPS]
        tags = [{"shop": shop, "tag": tag} for shop, tag in [(1, "big"), (1, "new"), (2, "big"), (3, "new")]]
        database.commit([Insert("sales", sales), Insert("shops", shops), Insert("shop_tags", tags)])
        definition = CubeDefinition.of("c", base="sales", dimensions=DIMENSIONS, measures=MEASURES, aggregates="none")
        yield Cube.of(definition, database)


def query(cube, measures, levels, **options):
    return cube.query_sync(CubeQuery(measures, levels, **options)).rows


@pytest.mark.parametrize("totals", ["grand", "all"])
@pytest.mark.parametrize(
    ("measures", "levels"),
    [
        (["x", "sellers"], ["region", "name"]),
        (["x", "sellers"], ["region", "tag"]),
        (["pnl"], ["region", "tag"]),
        (["pnl", "early_pnl", "risk_share", "best"], ["month", "region"]),
    ],
    ids=str,
)
def test_a_total_is_the_cell_of_the_query_without_its_levels(cube, measures, levels, totals):
    expected = []
    for count in (2, 1, 0) if totals == "all" else (2, 0):
        rows = query(cube, measures, levels[:count])
        expected += [(*row[:count], *[None] * (2 - count), *row[count:]) for row in rows]
    assert sorted(query(cube, measures, levels, totals=totals), key=repr) == sorted(expected, key=repr)


def test_a_total_includes_the_rows_that_are_left_out_and_a_subtotal_goes_with_its_last_row(cube):
    def list_cells(**options):
        return set(query(cube, ["x"], ["region", "name"], **options))

    small = {"x": {"below": 5}}
    assert list_cells(having=small) == {("north", "b", 4)}
    assert list_cells(having=small, totals="grand") == {("north", "b", 4), (None, None, 63)}
    assert list_cells(having=small, totals="all") == {("north", "b", 4), ("north", None, 39), (None, None, 63)}
    assert list_cells(limit=1, totals="grand") == {("north", "a", 35), (None, None, 63)}


def test_a_bridge_without_rows_has_a_grand_total(cube):
    assert query(cube, ["x", "n"], ["tag"], where={"month": 3}, totals="grand") == [(None, None, 0)]


def test_a_total_ignores_alternatives_only_if_it_ignores_all_their_levels(cube):
    def query_total(*alternatives):
        return query(cube, ["x", "of_all_times"], [], any=alternatives)

    assert query_total({"month": 1}, {"day": "2024-02-10"}) == [(15, 63)]
    assert query_total({"month": 1}, {"region": "south"}) == [(29, 29)]


def test_members_without_rows_pass_only_the_filters_of_their_own_hierarchy(cube):
    where = {"region": "south", "month": 1}
    assert query(cube, ["x", "n"], ["name"], where=where) == []
    assert query(cube, ["x", "n"], ["name"], where=where, all_members=["name"]) == [("c", None, 0), ("d", None, 0)]


def test_a_member_that_has_left_counts_as_long_as_a_measure_looks_back_at_it(cube):
    """`b` counts in February. In April, `a` and `c` have rows, and nobody had any in March."""
    assert query(cube, ["active"], ["month"]) == [(1, 2), (2, 3), (3, 2), (4, 2)]
    assert query(cube, ["best_before"], ["region"]) == [("north", 5), ("south", 8)]


def test_a_running_total_includes_the_months_in_which_only_a_shifted_measure_has_a_value(cube):
    """March has no rows, but the 10 of February."""
    assert query(cube, ["before", "running"], ["year", "month"]) == [
        (2024, 1, None, None),
        (2024, 2, 5, 5),
        (2024, 3, 10, 15),
        (2024, 4, None, 15),
    ]


@pytest.mark.parametrize(
    ("measure", "expected"),
    [
        ("rank", [("a", 2), ("b", 1), ("c", None)]),
        ("rank_of_growth", [("a", 2), ("b", 1), ("c", 1)]),
        ("rank_of_rows", [("a", 1), ("b", 1), ("c", None)]),
        ("part", [("a", 0.2), ("b", 0.8), ("c", None)]),
    ],
)
def test_a_shop_without_rows_is_shown_and_compared_if_it_has_a_value(cube, measure, expected):
    rows = query(cube, [measure], ["year", "month", "region", "name"], where={"month": 2})
    assert [row[3:] for row in rows] == expected


def test_a_shop_is_no_rival_when_no_measure_looks_back_at_it_any_more(cube):
    """In April, `b` would have a growth of 0. It still has a value to date."""
    rows = query(cube, ["rank_of_growth", "to_date"], ["year", "month", "region", "name"])
    assert [(month, rank) for _, month, _, name, rank, _ in rows if name == "a"] == [(1, 1), (2, 2), (3, 1), (4, 1)]


def test_siblings_without_a_window_are_all_children_of_the_parent(cube):
    assert [row[-1] for row in query(cube, ["all_months"], ["year", "month"], totals="grand")] == [63] * 4


def test_arrays_of_different_lengths_fail_only_in_a_total_that_is_shown(cube):
    assert [list(row[1]) for row in query(cube, ["curve", "x_share"], ["region"])] == [[4], [2, 2]]
    with pytest.raises(QueryError, match="cannot be put together"):
        query(cube, ["curve", "x_share"], ["region"], totals="grand")


def test_a_query_without_levels_has_one_cell_along_time(cube):
    assert query(cube, ["to_date", "before"], [], where={"year": 2024, "month": 2}) == [(15, 5)]
    assert query(cube, ["to_date", "before"], [], where={"year": 2024, "month": 3}) == [(15, 10)]


def test_a_measure_looks_back_past_a_filter_of_time_and_its_total_ends_with_that_filter(cube):
    rows = query(cube, ["previous", "so_far"], ["year", "month"], where={"month": 2}, totals="grand")
    assert rows == [(2024, 2, 5, 15), (None, None, None, 15)]


def test_any_filter_of_time_chooses_among_the_periods_of_an_overall_rank(cube):
    year, month = (cube.model.find_levels(name)[0] for name in ("year", "month"))
    steps = [cube.model.measures[name].calculation for name in ("overall_rank", "month_rank", "previous")]
    assert [_list_filterable(step, (year, month)) for step in steps] == [(), (year,), (year, month)]


def test_moved_cells_beside_others_may_lack_rows():
    assert [Cuboid((), beside_of=other).has_empty for other in (None, Cuboid(()))] == [False, True]
