"""Trees as levels: their results, filters on nodes, signs, and what the model and commits refuse."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import closing
from random import Random
from typing import Any
from uuid import UUID

import pytest

from app_framework.database.errors import InvalidRowsError, ModelError
from app_framework.olap import Cube, CubeDefinition, CubeQuery, QueryError, Rewrites
from app_framework.security.cube_rules import CubeRule, CubeRules
from app_framework.security.principal import Principal
from app_framework.testing import CubeTester
from tests.olap.books import LEVELS, MODEL, RESULTS, SHAPES, Chart, accounts, by_node, fill, postings

ALL = ("booked", "vouchers", "result")


@pytest.fixture
def books() -> Iterator[CubeTester]:
    with CubeTester.from_yaml(MODEL) as tester:
        yield fill(tester)


@pytest.fixture(scope="module")
def same_books() -> Iterator[CubeTester]:
    with CubeTester.from_yaml(MODEL) as tester:
        yield fill(tester)


def test_short_branches_and_own_rows_repeat_their_node_after_its_children(same_books: CubeTester) -> None:
    assert same_books.query(["result"], LEVELS[1:3]).rows == [
        ("Revenue", "Sales", 1000), ("Revenue", "Returns", 50), ("Revenue", "Other (49)", 20),
        ("Expenses", "Goods", 370), ("Expenses", "Rent", 100), ("Expenses", "Other (69)", 10),
        ("Expenses", "Expenses", 5), ("Tax", "Tax", 85),
    ]  # fmt: skip
    assert same_books.query(["result"]).value == 400
    assert [each["name"] for each in same_books.cube.discovery()["measures"]] == [*ALL]  # type: ignore[attr-defined]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("where", "booked"),
    [
        ({"Account": "Goods"}, 430),
        ({"Account": ["Goods", "Rebates", "Tax"]}, 515),
        ({"Account": {"not": ["Expenses", "Returns"]}}, 1105),
        ({"Account": {"prefix": "Other"}}, 30),
        ({"Account": "Travel"}, None),
        ({"Account.Account": "Profit", "Number": {"not": 40}}, 630),
        ({"Number": {"from": 61, "to": 65}}, 530),
    ],
)
def test_a_filter_on_a_node_includes_everything_below_it(same_books: CubeTester, where: Any, booked: int) -> None:
    assert same_books.query(["booked"], where=where).value == booked


@pytest.mark.slow
@pytest.mark.parametrize(
    "where",
    [
        {"Account": "Expenses"},
        {"Account": ["Expenses", "Expenses"]},
        {"account_2": "Expenses"},
        {"Account": {"path": [["Profit", "Expenses"]]}},
        {"Number": 60},
        {"Number": 1, "account_2": "Expenses"},
    ],
)
def test_a_node_has_the_number_of_its_row_however_a_filter_selects_it(same_books: CubeTester, where: Any) -> None:
    assert same_books.query(["result"], where=where).value == 485
    assert same_books.query(["result"], ["company"], where=where).table == {"a": 505, "b": -20}
    assert same_books.query(["result"], ["account_1"], where=where).table == {"Profit": -485}
    assert same_books.query(["own"], define={"own": {"filter": "result", "where": where}}).value == 485


def test_other_measures_read_a_signed_sum_as_it_is_shown(same_books: CubeTester) -> None:
    define = {
        "margin": {"filter": "result", "where": {"Account": ["Revenue", "Goods"]}},
        "revenue": {"at": "result", "members": {"Account": "Revenue"}},
        "part": {"formula": "result / revenue"},
        "above": {"parent_value": "result", "hierarchy": "Account"},
        "twice": {"sum": "amount * 2", "signs": "Account"},
    }
    assert same_books.query(["margin", "twice"], define=define).rows == [(600, 800)]
    found = by_node(same_books, ["part", "above", "twice"], define=define)
    assert (found["Expenses"], found["Rebates"]) == ((0.5, 400, 970), (30 / 970, 370, 60))
    assert same_books.query(["result"], ["number_2"]).table == {40: 970, 60: 485, 80: 85}


@pytest.mark.slow
def test_measures_along_time_keep_the_signs(same_books: CubeTester) -> None:
    define = {
        "so_far": {"cumulative": "result", "level": "month"},
        "before": {"date_shift": "result", "level": "month", "by": "P1M"},
        "balance": {"closing": "result", "level": "month", "per": ["account_4"]},
    }
    found = by_node(same_books, [*define], define=define, where={"year": 2025, "month": 2})
    assert (found["Profit"], found["Expenses"]) == ((400, 515, 400), (485, 370, 485))
    alone = same_books.query([*define], ["year", "month"], define=define, where={"Account": "Expenses"})
    assert alone.rows == [(2025, 1, 370, None, 370), (2025, 2, 485, 370, 485)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("where", "near"),
    [
        ({"Account": "Expences"}, ("Expenses",)),
        ({"Account": ["Tax", "Other"]}, ("Other (49)", "Other (69)")),
        ({"Account": {"not": "rent"}}, ("Rent",)),
        ({"Number": 777}, ()),
    ],
)
def test_a_name_that_is_no_node_is_refused(same_books: CubeTester, where: Any, near: tuple[str, ...]) -> None:
    for ask in (
        lambda: same_books.query(["booked"], where=where),
        lambda: same_books.query(["own"], define={"own": {"filter": "booked", "where": where}}),
        lambda: same_books.drillthrough({}, ["amount"], where=where),
    ):
        with pytest.raises(QueryError, match="has no node") as refused:
            ask()
        assert refused.value.problems[0].near[: len(near)] == near


@pytest.mark.slow
def test_nodes_are_looked_up_in_the_version_and_branch_of_the_query(books: CubeTester) -> None:
    def ask(node: str, **more: Any) -> object:
        return books.query(["result"], where={"Account": node}, **more).value

    before = books.version
    assert (ask("Rent"), ask("Expenses")) == (100, 485)
    books.create_branch("plan")
    books.add("accounts", accounts((80, 60, "Tax", "+")), branch="plan")
    books.add("accounts", accounts((65, 1, "Lease", "-")))
    assert (ask("Lease"), ask("Expenses")) == (100, 385)
    assert (ask("Rent", version=before), ask("Expenses", version=before)) == (100, 485)
    assert (ask("Tax", branch="plan"), ask("Expenses", branch="plan")) == (85, 570)
    with pytest.raises(QueryError, match="has no node 'Rent'"):
        ask("Rent")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shape", "seed"),
    [
        ("wide", 0),
        *(pytest.param(shape, 0, marks=pytest.mark.slow) for shape in ("deep", "ragged")),
        *(pytest.param(shape, seed, marks=pytest.mark.soak) for shape in SHAPES for seed in range(1, 20)),
    ],
)
def test_generated_trees_equal_a_recursive_sum(shape: str, seed: int) -> None:
    chance = Random(seed)
    chart = Chart.draw(shape, chance)
    with CubeTester.from_yaml(chart.model) as tester:
        chart.fill(tester)
        for is_kept in (False, True, True):
            if is_kept:
                tester.add("accounts", chart.move_branch(chance))
                store = tester.cube.aggregates
                store.build(store.shape([*chart.levels, "voucher"])).result()
                store.advance().result()
            assert ("Scan aggregate" in str(tester.explain(ALL, chart.levels)["plan"])) == is_kept
            expected = chart.compute()
            assert by_node(tester, ALL, chart.levels) == expected
            for node in chance.sample(sorted(expected), 4):
                assert tester.query(ALL, where={"Account": node}).rows == [expected[node]]


def tree_over(key: str, parent: str, rows: list[tuple[object, object]], **more: object) -> CubeTester:
    return CubeTester.of(
        {
            "units": [{"id": id_, "up": up, "rank": (None, 2, 1)[i % 3]} for i, (id_, up) in enumerate(rows)],
            "facts": [{"unit": id_} for id_, _ in rows],
        },
        base="facts",
        columns={"units": {"id": key, "up": parent, "rank": "int"}, "facts": {"unit": key}},
        keys={"units": ["id"]},
        references=["facts.unit -> units.id as unit_of"],
        dimensions={
            "Org": {"hierarchies": {"Line": {"tree": "unit_of", "parent": "up", "levels": ["top", "team"], **more}}}
        },
        measures={"n": {"count": "*"}},
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("key", "parent", "rows"),
    [
        ("varchar", "varchar", [("A", ""), ("it's", "A"), ("Z", "Z")]),
        ("bigint", "double", [(1, None), (2, 1.0), (3, 1.4)]),
        ("int", "varchar", [(1, "none"), (2, " 1.0"), (3, "")]),
        ("varchar", "int", [("1", 0), ("1a", 1), ("3", -1)]),
        ("uuid", "varchar", [(UUID(int=1), ""), (UUID(int=2), str(UUID(int=1))), (UUID(int=3), None)]),
    ],
)
def test_keys_and_parents_may_have_different_types(key: str, parent: str, rows: list[tuple[object, object]]) -> None:
    (top, _), (child, _), (other, _) = rows
    with tree_over(key, parent, rows) as tester:
        assert tester.query(["n"], ["top", "team"]).rows == [(top, child, 1), (top, top, 1), (other, other, 1)]
        assert tester.query(["n"], where={"Line": top}).value == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("more", "expected"),
    [
        ({}, ["b", "c", "d", "a"]),
        ({"order": {"descending": True}}, ["d", "c", "b", "a"]),
        ({"order": {"by": "rank"}}, ["c", "b", "d", "a"]),
        ({"order": {"by": "rank", "descending": True}}, ["b", "c", "d", "a"]),
        ({"name": "upper(nullif(id, 'b'))"}, ["C", "D", "b", "A"]),
    ],
)
def test_siblings_are_sorted_before_the_own_rows_of_their_parent(more: Any, expected: list[str]) -> None:
    with tree_over("varchar", "varchar", [("a", None), ("b", "a"), ("c", "a"), ("d", "a")], **more) as tester:
        assert [row[0] for row in tester.query(["n"], ["team"]).rows] == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rows", "told"),
    [
        ([(60, 62, "Expenses", "-")], "node 60 with the parent 62 is in or below a circle"),
        (
            [(64, 62, "Freight", "+"), (67, 64, "Toll", "+")],
            "node 67 is at depth 6, but the model has 4 .* `levels: 6`",
        ),
        ([(key, key - 1, f"n{key}", "+") for key in range(81, 2000)], "at most 50 levels"),
        ([(64, 61, "Memo", "~")], "node 64 has the sign ~"),
        ([(64, 61, "Other (49)", "+")], r"nodes 49 and 64 would both be called 'Other \(49\)'"),
    ],
)
def test_a_commit_that_breaks_the_tree_is_refused(same_books: CubeTester, rows: Any, told: str) -> None:
    with pytest.raises(InvalidRowsError, match=told):
        same_books.add("accounts", accounts(*rows))
    assert by_node(same_books) == RESULTS


@pytest.mark.slow
def test_a_cached_tree_follows_commits_versions_and_branches(books: CubeTester) -> None:
    before = books.version
    with closing(Cube(books.cube.model, books.cube.database, rewrites=Rewrites({"kept-trees": "always"}))) as kept:
        explained: Any = asyncio.run(kept.explain(CubeQuery(ALL, LEVELS)))
        assert explained["rewrites"] == ["kept-trees"]
        books.create_branch("plan")
        books.add("accounts", accounts((80, 60, "Tax", "+")), branch="plan")
        for parent in (1, 40):
            books.add("accounts", accounts((65, parent, "Lease", "-")))
            for more in ({"version": before}, {}, {"branch": "plan"}, {"version": before}, {}):
                query = CubeQuery(ALL, LEVELS, totals="all", **more)
                assert kept.query_sync(query).rows == books.cube.query_sync(query).rows


@pytest.mark.slow
def test_a_broken_branch_loses_no_rows_and_cannot_be_applied(books: CubeTester) -> None:
    books.add("postings", postings((999, "a", 1, 7)))
    books.create_branch("bad")
    books.add("accounts", accounts((60, 62, "Expenses", "-")), branch="bad")
    assert books.query(["booked"], ["account_1"], branch="bad").table == {"Profit": 1155, None: 552}
    assert books.query(["booked", "result"], where={"Account": None}).rows == [(7, 7)]
    with pytest.raises(InvalidRowsError, match="circle"):
        books.fast_forward("bad")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "told"),
    [
        ("Account: {tree: accounts", "Account: {tree: acounts", "Did you mean: accounts"),
        ("Account: {tree: accounts", "Account: {tree: postings", "is the base table"),
        ("{key: id, columns", "{key: [id, title], columns", "key is one column"),
        ("parent: parent_id, levels: 4, name", "levels: 4, name", "needs `parent`"),
        ("levels: 4, name", "levels: 51, name", "a number from 1 to 50"),
        ("levels: 4, name", "levels: [a, a], name", "a name of their own"),
        ("name: title", "name: company", "has no column 'company'"),
        ("parent_id: int", "parent_id: date", "the parent is date"),
        ("signs: Account", "signs: Number", "names a tree with `sign`"),
        ("{sum: amount, signs", "{avg: amount, signs", "has no key 'signs'"),
    ],
)  # fmt: skip
def test_errors_in_a_tree_are_refused(old: str, new: str, told: str) -> None:
    with pytest.raises(ModelError, match=told):
        CubeTester.from_yaml(MODEL.replace(old, new))


def test_rows_that_do_not_fit_a_new_tree_refuse_the_model(same_books: CubeTester) -> None:
    dimensions = {"Account": {"tree": "accounts", "parent": "parent_id", "levels": 3}}
    definition = CubeDefinition.of("flat", base="postings", dimensions=dimensions, measures={"n": {"count": "*"}})
    with pytest.raises(ModelError, match="Write `levels: 4`"):
        CubeTester.from_database(same_books.cube.database, definition)


def part_of(name: str, **more: Any) -> Any:
    user = Principal.of("ana", ["reader"], attributes={"accounts": [60, "nonsense"]})
    return CubeRules([CubeRule("books", frozenset("*"), {name: {"user": "accounts"}}, **more)]).part("books", user)


@pytest.mark.parametrize("claim", ["60", "60.0"])
def test_a_number_in_a_claim_selects_a_node(same_books: CubeTester, claim: str) -> None:
    """Claims of tokens arrive as texts."""
    user = Principal.of("ana", ["reader"], attributes={"accounts": [claim, "40.5", "7777", "1e+30"]})
    part: Any = CubeRules([CubeRule("books", frozenset("*"), {"Number": {"user": "accounts"}})]).part("books", user)
    assert same_books.cube.readable(part).query_sync(CubeQuery(["booked"])).rows == [(545,)]


@pytest.mark.slow
def test_a_manager_sees_everything_below_her_node_and_no_other_names(books: CubeTester) -> None:
    hers = books.cube.readable(part_of("Number"))
    assert hers.query_sync(CubeQuery(["booked", "result"], LEVELS[:2])).rows == [("Profit", "Expenses", 545, 485)]
    assert hers.query_sync(CubeQuery(["result"], where={"Account": "Rent"})).rows == [(100,)]
    for name in ("Revenue", "Revenu"):
        with pytest.raises(QueryError, match="with rows that you may read") as refused:
            hers.query_sync(CubeQuery(["result"], where={"Account": name}))
        assert "Revenue" not in refused.value.problems[0].near
    books.add("accounts", accounts((65, 1, "Rent", "-")))
    assert hers.query_sync(CubeQuery(["booked"])).rows == [(445,)]
    with pytest.raises(QueryError, match="has no node 'Rent'"):
        hers.query_sync(CubeQuery(["result"], where={"Account": "Rent"}))


@pytest.mark.parametrize("name", ["Account", "account_2"])
def test_a_rule_on_names_is_refused(same_books: CubeTester, name: str) -> None:
    with pytest.raises(ModelError, match="without `name`"):
        same_books.cube.readable(part_of(name))


def test_a_hidden_signed_sum_cannot_be_read_through_its_aggregates(same_books: CubeTester) -> None:
    with pytest.raises(ModelError, match="can be computed from the column 'amount'"):
        same_books.cube.readable(part_of("Number", hide=frozenset({"result"})))
    hers = same_books.cube.readable(part_of("Number", hide=frozenset({"result", "booked"})))
    assert hers.check(CubeQuery(["own"], define={"own": {"sum": "amount"}}))
    for cube in (hers, same_books.cube):
        assert cube.check(CubeQuery(["#net result"]))
        assert cube.check(CubeQuery(["own"], define={"own": {"formula": '"#net result"'}}))
