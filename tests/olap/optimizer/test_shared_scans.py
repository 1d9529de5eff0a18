"""Queries of a batch share scans of the rows, and each has the result that it has alone."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Iterator, Mapping, Sequence
from itertools import cycle
from typing import Any

import pytest
from hypothesis import given, settings, strategies as st

from app_framework.database import Database, EngineError, Insert, QueryTimeoutError, Table
from app_framework.olap import Catalog, CellSet, Cube, CubeDefinition, CubeQuery, Manager, Rewrites, batch
from app_framework.olap.optimizer import shared_scan, statistics
from app_framework.security.cube_rules import ReadablePart
from tests.examples import examples
from tests.olap import generated_cube as generated

ALWAYS, NEVER = Rewrites({"shared-scan": "always"}), Rewrites({"shared-scan": "never"})
EVERY = Rewrites(default="always")
SALES = CubeDefinition.of(
    "sales",
    base="sales",
    dimensions={
        "Shop": {"levels": {"city": "shops.city", "shop": {"column": "shop", "order": {"by": "-shop"}}}},
        "Kind": ["kind"],
        "Sale": ["id"],
        "Hour": {"levels": {"hour": "hour(sold)"}},
    },
    measures={
        "lines": {"count": "*"},
        "amount": {"sum": "amount"},
        "mean": {"avg": "amount"},
        "huge": {"sum": "huge"},
        "kinds": {"count_distinct": "kind"},
        "each": {"formula": "amount / lines"},
        "part": {"share": "amount", "hierarchy": "Shop"},
        "of_tea": {"filter": "amount", "where": {"kind": "tea"}},
        "place": {"rank": "amount", "hierarchy": "Kind"},
    },
    aggregates="none",
)
WHERE = {"id": {"from": 5}}
DASHBOARD: list[dict[str, Any]] = [
    {"measures": ["lines", "mean"]},
    {"measures": ["amount"], "levels": ["kind"], "order": [{"by": "amount", "descending": True}], "limit": 2},
    {"measures": ["each", "part"], "levels": ["city", "shop"], "totals": "all"},
    {"measures": ["of_tea"], "levels": ["shop"], "having": {"lines": {"above": 10}}},
    {"measures": ["place"], "levels": ["kind", "city"], "totals": "grand"},
    {"measures": ["amount"], "levels": ["hour"]},
]


def sale(number: int) -> dict[str, Any]:
    return {
        "id": number,
        "shop": number % 5 or None,
        "kind": ("tea", "cocoa", None)[number % 3],
        "amount": number * number % 17,
        "huge": 2**62,
        "sold": f"2024-01-01T{number % 4:02}:00:00Z",
    }


@pytest.fixture
def shop() -> Iterator[Database]:
    columns = {"id": "integer", "shop": "integer", "kind": "varchar", "amount": "integer", "huge": "bigint"}
    tables = [
        Table("sales", columns={**columns, "sold": "timestamptz"}),
        Table("shops", columns={"id": "integer", "city": "varchar"}),
    ]
    with Database.open(tables=tables, references=["sales.shop -> shops.id"]) as database:
        shops = [{"id": 1, "city": "Oslo"}, {"id": 2, "city": "Rome"}, {"id": 3, "city": "Oslo"}]
        database.commit([Insert("shops", shops), Insert("sales", [sale(number) for number in range(60)])])
        yield database


@pytest.fixture
def scans(caplog: pytest.LogCaptureFixture) -> Any:
    """A function that returns the number of queries of each shared scan so far."""
    caplog.set_level(logging.DEBUG, "app_framework.olap.rewrites")
    return lambda: [int(text.split("shared-scan: ")[1].split()[0]) for text in caplog.messages if "shared-scan" in text]


def ask(cube: Cube, documents: Sequence[Mapping[str, Any]]) -> list[CellSet | Exception]:
    manager = Manager([Catalog("all", [cube])])
    return asyncio.run(manager.query_all([(cube.name, CubeQuery.parse(each)) for each in documents]))


def assert_as_alone(cube: Cube, documents: Sequence[Mapping[str, Any]]) -> None:
    for document, answer in zip(documents, ask(cube, documents), strict=True):
        assert isinstance(answer, CellSet), (document, answer)
        alone = cube.query_sync(CubeQuery.parse(document))
        assert (answer.columns, answer.grouping, answer.versions) == (alone.columns, alone.grouping, alone.versions)
        assert len(answer) == len(alone), document
        assert all(map(generated.same, answer.rows, alone.rows)), (document, answer.rows, alone.rows)


def filtered(documents: Sequence[Mapping[str, Any]], **more: Any) -> list[dict[str, Any]]:
    return [{"where": WHERE, **each, **more} for each in documents]


@pytest.mark.slow
@pytest.mark.parametrize("where", [{}, WHERE, {"kind": "tea", "id": {"to": 40}}, {"id": -1}])
def test_queries_with_different_levels_and_measures_share_one_scan(shop: Database, scans: Any, where: Any) -> None:
    assert_as_alone(Cube.of(SALES, shop, rewrites=ALWAYS), filtered(DASHBOARD[:4], where=where))
    assert scans() == [4]


@pytest.mark.slow
def test_a_batch_is_split_by_filters_data_and_time_zone(shop: Database, scans: Any) -> None:
    before = shop.version
    shop.create_branch("plan").result()
    shop.commit([Insert("sales", [sale(100)])], branch="plan")
    shop.commit([Insert("sales", [sale(101)])])
    others: list[dict[str, Any]] = [{}, {"where": {}}, {"version": before}, {"branch": "plan"}]
    documents = [each for more in [*others, {"time-zone": "Asia/Tokyo"}] for each in filtered(DASHBOARD, **more)]
    alone = [{"measures": ["kinds"], "where": WHERE}, {"measures": ["lines"], "where": {"id": 3}}]
    assert_as_alone(Cube.of(SALES, shop, rewrites=ALWAYS), [*documents[::2], *alone, *documents[1::2]])
    assert scans() == [6] * 5


@pytest.mark.slow
@pytest.mark.parametrize("rewrites", [EVERY, Rewrites()], ids=["always", "auto"])
@pytest.mark.parametrize("kinds", ["tea", {"not": ["tea"]}, [None, *generated.FILLER, "cocoa"], "milk"])
def test_lists_that_filter_each_other_share_one_scan(
    shop: Database, scans: Any, monkeypatch: pytest.MonkeyPatch, rewrites: Rewrites, kinds: Any
) -> None:
    monkeypatch.setattr(statistics, "ROWS_MIN", 10)
    documents: list[dict[str, Any]] = [
        {"measures": ["amount"], "levels": ["kind"], "totals": "grand", "where": {**WHERE, "city": "Oslo"}},
        {"measures": ["amount"], "levels": ["city"], "totals": "grand", "where": {**WHERE, "kind": kinds}},
        {"measures": ["lines", "amount"], "where": {**WHERE, "kind": kinds, "city": "Oslo"}},
    ]
    assert_as_alone(Cube.of(SALES, shop, rewrites=rewrites), documents)
    assert scans() == [3] or (rewrites != EVERY and scans() == [2])


@pytest.mark.slow
def test_a_level_may_have_the_expression_of_a_filter(
    shop: Database, scans: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_scan, "MERGED_GROUPS_MAX", 1)
    levels = {"kind": "kind", "unknown": "(kind is null) is true", "same": "kind", "shop": "shop"}
    dimensions = {name.title(): {"levels": {name: text}} for name, text in levels.items()}
    definition = CubeDefinition.of("c", base="sales", dimensions=dimensions, measures={"lines": {"count": "*"}})
    documents = [
        {"measures": ["lines"], "levels": [level], "where": where}
        for level in levels
        for where in ({}, {"kind": None}, {"kind": []}, {"same": []}, {"same": None})
    ]
    assert_as_alone(Cube.of(definition, shop, rewrites=ALWAYS), documents)
    assert scans() == [20]


def test_a_user_with_a_rule_shares_a_scan_of_the_readable_rows(shop: Database, scans: Any) -> None:
    cube = Cube.of(SALES, shop, rewrites=EVERY).readable(ReadablePart(rows=({"city": "Rome"},)))
    assert_as_alone(cube, filtered(DASHBOARD))
    assert scans() == [6]


@pytest.mark.slow
@pytest.mark.parametrize("rewrites", [NEVER, Rewrites()], ids=["switched off", "small cube"])
def test_queries_may_run_alone(shop: Database, scans: Any, rewrites: Rewrites) -> None:
    assert_as_alone(Cube.of(SALES, shop, rewrites=rewrites), filtered(DASHBOARD))
    assert scans() == []


@pytest.mark.slow
def test_a_level_with_many_members_runs_alone(shop: Database, scans: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(statistics, "ROWS_MIN", 10)
    monkeypatch.setattr(shared_scan, "GROUPS_MAX", 30)
    documents = [{"measures": ["amount"], "levels": [level]} for level in ("kind", "id", "shop")]
    assert_as_alone(Cube.of(SALES, shop), filtered(documents))
    assert scans() == [2]


@pytest.mark.slow
def test_a_scan_with_too_many_groups_is_given_up(shop: Database, scans: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("app_framework.olap.optimizer.stored_groups.TABLE_ROWS_MAX", 3)
    assert_as_alone(Cube.of(SALES, shop, rewrites=ALWAYS), filtered(DASHBOARD))
    assert scans() == []


def test_aggregates_answer_what_they_cover_and_their_advisor_counts_the_rest(shop: Database, scans: Any) -> None:
    cube = Cube.of(SALES, shop, rewrites=ALWAYS)
    cube.aggregates.build(cube.aggregates.shape(["kind"])).result()
    ask(cube, [{"measures": ["amount"], "levels": [level]} for level in ("kind", "shop", "hour", "city")])
    described: Any = cube.aggregates.describe()
    assert (scans(), described["aggregates"][0]["hits"], cube.advise().questions) == ([3], 1, 3)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("wrong", "error"),
    [
        ({"measures": ["huge"]}, "MeasureOverflowError"),
        ({"measures": ["nothing"]}, "QueryError"),
        ({"measures": ["lines"], "levels": ["id"]}, "ResultTooLargeError"),
        ({"measures": ["bad"], "define": {"bad": {"sum": "cast(kind as integer)"}}}, "MeasureOverflowError"),
    ],
)
def test_an_error_belongs_to_one_query(shop: Database, wrong: dict[str, Any], error: str) -> None:
    cube = Cube.of(SALES, shop, rewrites=ALWAYS)
    cube.rows_max = 20
    first, failed, last = ask(cube, filtered([DASHBOARD[0], wrong, DASHBOARD[1]]))
    assert error in [each.__name__ for each in type(failed).__mro__]
    assert [each.rows for each in (first, last) if isinstance(each, CellSet)] == [
        cube.query_sync(CubeQuery.parse(each)).rows for each in filtered(DASHBOARD[:2])
    ]


@pytest.mark.slow
def test_a_cancelled_batch_stops_its_scan(shop: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    begun, ended = threading.Event(), threading.Event()

    def endless(_: object, cursor: Any, *__: object) -> None:
        begun.set()
        with pytest.raises(EngineError) as raised:
            cursor.rows("SELECT max(hash(range)) FROM range(1000000000000)")
        ended.set()
        raise raised.value

    async def cancel() -> None:
        manager = Manager([Catalog("all", [Cube.of(SALES, shop, rewrites=ALWAYS)])])
        queries = [("sales", CubeQuery.parse(each)) for each in filtered(DASHBOARD, timeout="1h")]
        task = asyncio.create_task(manager.query_all(queries))
        assert await asyncio.to_thread(begun.wait, 60)
        task.cancel()
        assert await asyncio.to_thread(ended.wait, 60)

    monkeypatch.setattr(batch._QueryGroup, "_read_scan", endless)
    asyncio.run(cancel())
    answers = ask(Cube.of(SALES, shop, rewrites=ALWAYS), filtered(DASHBOARD, timeout=0.05))
    assert {type(each) for each in answers} == {QueryTimeoutError}


@pytest.mark.slow
@settings(max_examples=examples(8))
@given(
    generated.FACTS,
    generated.SHOPS,
    generated.REGIONS,
    generated.CITIES,
    st.lists(generated.questions(), min_size=4, max_size=8),
    st.one_of(st.just({}), generated.FILTERS),
    st.booleans(),
)
def test_generated_batches_have_the_results_of_their_queries_alone(
    facts: Any, shops: Any, regions: Any, cities: Any, asked: list[dict[str, Any]], where: dict[str, Any], every: bool
) -> None:
    with generated.database({"facts": facts, "shops": shops, "regions": regions, "cities": cities}) as database:
        left_out = cycle([None, "word", "region", "flag", "Shop", "target_country"])
        documents = [
            {**each, "where": {name: body for name, body in where.items() if name != own}, "any": []}
            for each, own in zip(asked, left_out, strict=False)
        ]
        assert_as_alone(Cube.of(generated.CUBE, database, rewrites=EVERY if every else ALWAYS), documents)


@pytest.mark.slow
def test_the_explanation_of_a_batch_shows_which_queries_share_a_scan(shop: Database) -> None:
    documents = filtered([*DASHBOARD[:2], {"measures": ["kinds"]}, {"measures": ["unknown"]}])
    questions = [("sales", CubeQuery.parse(each)) for each in documents]
    whole = Cube.of(SALES, shop, rewrites=ALWAYS)
    total, by_kind, alone, refused = asyncio.run(Manager([Catalog("all", [whole])]).explain_all(questions))
    assert [total["rewrites"], by_kind["rewrites"], alone["rewrites"]] == [["shared-scan"], ["shared-scan"], []]
    assert "Rewrite shared-scan: 2 queries" in by_kind["plan"]
    assert 'FROM "sales"' in by_kind["sql"]
    assert "no measure 'unknown'" in str(refused)

    part = whole.readable(ReadablePart(rows=({"city": "Rome"},)))
    assert "Rome" not in str(asyncio.run(Manager([Catalog("all", [part])]).explain_all(questions)))
