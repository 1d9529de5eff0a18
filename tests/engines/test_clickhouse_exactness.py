"""Results of ClickHouse are whole and those of DuckDB, whatever the table engine, the profile and the values."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from app_framework.boot import ApplicationContext
from app_framework.database.engine.duckdb import MEMORY, Engine
from app_framework.engines.comparison import are_equal
from app_framework.engines.errors import EngineUnavailableError
from app_framework.olap import QueryError
from app_framework.olap.model.aggregation import AGGREGATIONS
from tests.engines.one_table import asked, over
from tests.examples import sample

pytestmark = pytest.mark.slow

if TYPE_CHECKING:
    from clickhouse_connect.driver.client import Client

clickhouse_connect = pytest.importorskip("clickhouse_connect", reason="needs clickhouse-connect: make peers")
pytest.importorskip("chdb", reason="needs chdb: make peers")


# -- table engines and profiles ----------------------------------------------------------------------------------------

MERGED = {
    "ReplacingMergeTree(ver, gone)": (
        "Int32",
        ["1, 10, 1, 0, 1), (2, 500, 1, 0, 1", "1, 12, 2, 0, 1), (2, 500, 2, 1, 1"],
    ),
    "CollapsingMergeTree(sign)": ("Int32", ["1, 10, 1, 0, 1", "1, 10, 1, 0, -1), (1, 12, 1, 0, 1"]),
    "VersionedCollapsingMergeTree(sign, ver)": ("Int32", ["1, 10, 1, 0, -1), (1, 12, 2, 0, 1", "1, 10, 1, 0, 1"]),
    "SummingMergeTree(v)": ("Int32", ["1, 10, 1, 0, 1", "1, 2, 1, 0, 1"]),
    "AggregatingMergeTree": ("SimpleAggregateFunction(max, Int32)", ["1, 12, 1, 0, 1", "1, 10, 1, 0, 1"]),
}
"""The type of `v`, and inserts after whose merge there is one row with the value 12."""
READERS = {
    "VIEW {0}_view AS SELECT id, v FROM {0}": "_view",
    "VIEW {0}_nested AS SELECT id, v FROM (SELECT * FROM {0}_view)": "_nested",
    "TABLE {0}_merge AS {0} ENGINE = Merge(exact, '^{1}$')": "_merge",
}


@pytest.mark.parametrize("engine", sample(1, [*MERGED]))
def test_rows_count_as_after_their_merge(client: Client, engine: str) -> None:
    (kind, inserts), name = MERGED[engine], engine.partition("(")[0]
    table, columns = f"exact.{name}", f"id Int32, v {kind}, ver UInt32, gone UInt8, sign Int8"
    columns = f"id Int32, v {kind}" if "Aggregating" in engine else columns
    client.command(f"CREATE TABLE {table} ({columns}) ENGINE = {engine} ORDER BY id")
    client.command(f"SYSTEM STOP MERGES {table}")
    for values in inserts:
        client.command(f"INSERT INTO {table} VALUES ({values[:5] if 'Aggregating' in engine else values})")
    for definition in READERS:
        client.command(f"CREATE {definition.format(table, name)}")
    for suffix in ("", *READERS.values()):
        with over({"engine": f"w/{table}{suffix}"}).run() as context:
            assert asked(context, measures=["n", "total"]) == [(1, 12)], suffix


@pytest.fixture(scope="module")
def many(client: Client) -> str:
    """A table with 200,000 rows, and 5,000 values of `id`."""
    rows = "SELECT toInt32(number % 5000) AS id, 1 AS v FROM numbers(200000)"
    client.command(f"CREATE TABLE exact.many ENGINE = MergeTree ORDER BY id AS {rows}")
    return "w/exact.many"


def use_profile(monkeypatch: pytest.MonkeyPatch, profile: Mapping[str, object]) -> None:
    """Stand in for the profile of a user: defaults that the settings of a query override."""
    connect = clickhouse_connect.get_client

    def connect_with_profile(**options: Any) -> Any:
        found = connect(**options)
        query = found.query_arrow
        found.query_arrow = lambda text, parameters, settings: query(text, parameters, {**profile, **settings})
        return found

    monkeypatch.setattr(clickhouse_connect, "get_client", connect_with_profile)


@pytest.mark.parametrize(
    "profile",
    sample(
        2,
        [
            {"max_rows_to_group_by": 100, "group_by_overflow_mode": "any"},
            {"max_result_rows": 100, "result_overflow_mode": "break"},
            {"max_rows_to_group_by": 100, "group_by_overflow_mode": "break"},
            {"max_rows_to_read": 50_000, "read_overflow_mode": "break"},
            {"max_rows_in_set": 10, "set_overflow_mode": "break"},
        ],
    ),
    ids=str,
)
def test_a_limit_of_the_profile_is_a_refusal(
    many: str, monkeypatch: pytest.MonkeyPatch, profile: dict[str, object]
) -> None:
    use_profile(monkeypatch, {"max_block_size": 1_000, **profile})
    with over({"engine": many}).run() as context, pytest.raises(EngineUnavailableError, match=r"(?i)limit"):
        asked(context, levels=["id"], where={"id": [*range(4_000)]})


def test_a_limit_for_shards_cuts_no_result(many: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only older servers apply it to a table that is not distributed."""
    use_profile(monkeypatch, {"max_rows_to_read_leaf": 50_000, "read_overflow_mode_leaf": "break"})
    with over({"engine": many}).run() as context:
        try:
            outcome: object = asked(context, measures=["total"], where={"id": [*range(4_000)]})
        except EngineUnavailableError as error:
            outcome = "limit" in str(error).lower()
    assert outcome in ([(160_000,)], True)


def test_other_settings_of_the_profile_change_no_result(many: str, monkeypatch: pytest.MonkeyPatch) -> None:
    use_profile(monkeypatch, {"limit": 9, "offset": 1, "count_distinct_implementation": "uniqHLL12", "extremes": 1})
    with over({"engine": many}).run() as context:
        found = asked(context, measures=["d"], define={"d": {"count_distinct": "id"}}, levels=["id"], totals="grand")
        assert (len(found), max(row[1] for row in found)) == (5_001, 5_000)


def test_a_view_with_an_overflow_mode_is_refused(client: Client, many: str) -> None:
    client.command("CREATE VIEW exact.`cut off` AS SELECT * FROM exact.many SETTINGS read_overflow_mode = 'break'")
    client.command("CREATE VIEW exact.outer AS SELECT * FROM exact.`cut off`")
    assert "view 'cut off' has read_overflow_mode = 'break'" in str(over({"engine": "w/exact.outer"}).fails().analysis)


# -- values ------------------------------------------------------------------------------------------------------------

FLOATS = ["1", "'nan'", "9", "3", "0", "'-0'", "'inf'", "'-inf'", "NULL", "'-nan'", "-2.5"]
LEVELS = (
    *("x", "x * y", "- x", "x / y", "x > y", "x >= y", "x < y", "x <= y", "x = y", "x <> y", "x > 5", "NOT x < id"),
    *("x BETWEEN 1 AND y", "x IS DISTINCT FROM y", "nullif(x, y)", "x IN (0, 3)", "CASE WHEN x > 2 THEN x ELSE y END"),
)
DIMENSIONS = {
    "Time": {"date": "day", "levels": ["year", "month", "date"]},
    "Shop": ["shop", "id", "group_"],
    "Y": ["y"],
    **{f"L{number}": [{f"l{number}": text}] for number, text in enumerate(LEVELS)},
}


@pytest.fixture(scope="module")
def both(client: Client, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[ApplicationContext]]:
    """A cube over DuckDB and one over ClickHouse, with each pair of special numbers. Groups have some of them."""
    file: Path = tmp_path_factory.mktemp("floats") / "facts.parquet"
    values = f"[{', '.join(f'CAST({each} AS DOUBLE)' for each in FLOATS)}]"
    duckdb = Engine(MEMORY, threads=1)
    duckdb.cursor().rows(
        f"COPY (SELECT i AS id, i % 7 AS v, {values}[1 + i % 11] AS x, {values}[1 + i // 11] AS y,"
        " i * 7 // 20 AS group_,"
        f" DATE '2024-01-25' + CAST(i % 13 AS INTEGER) AS day, ['a', 'b', NULL][1 + i % 3] AS shop"
        f" FROM range(121) r(i)) TO '{file}'"
    )
    duckdb.close()
    client.command(f"CREATE TABLE exact.floats ENGINE = MergeTree ORDER BY tuple() AS SELECT * FROM file('{file}')")
    with (
        over({"parquet": str(file)}, DIMENSIONS).run() as here,
        over({"engine": "w/exact.floats"}, DIMENSIONS).run() as there,
    ):
        yield [here, there]


def assert_equal(both: list[ApplicationContext], **question: object) -> None:
    expected, found = (
        [
            ["NaN" if isinstance(each, float) and math.isnan(each) else each for each in row]
            for row in asked(context, **question)
        ]
        for context in both
    )
    assert len(expected) == len(found)
    for one, other in zip(expected, found, strict=True):
        assert are_equal(one, other), (one, other)


def test_special_numbers_are_compared_alike(both: list[ApplicationContext]) -> None:
    assert_equal(both, levels=["id", *(f"l{number}" for number in range(len(LEVELS)))], totals="grand")


@pytest.mark.parametrize("level", sample(2, ["l0", "l1", "l2", "l3", "l14", "l16"]))
def test_equal_numbers_are_one_member(both: list[ApplicationContext], level: str) -> None:
    assert_equal(both, levels=[level], totals="grand")
    for where in ({"above": 5}, {"below": 5}, 0, [0, 3], {"not": 0}, [-0.0, *range(1, 40)]):
        assert_equal(both, where={level: where})


@pytest.mark.parametrize("level", sample(1, ["group_", "y", "l0"]))
def test_special_numbers_are_aggregated_alike(both: list[ApplicationContext], level: str) -> None:
    kinds = (
        "min",
        "max",
        "sum",
        "avg",
        "median",
        "stddev",
        "variance",
        "count_distinct",
        "single_value",
        "long",
        "short",
    )
    define: dict[str, object] = {kind: {kind: "x"} for kind in kinds}
    define |= {f"{kind} {q}": {kind: "x", "q": q} for kind in ("quantile", "quantile_disc") for q in (0, 0.3, 0.9, 1)}
    define |= {
        f"{kind} {by}": {kind: of, "by": by} for kind in ("first", "last") for of, by in (("id", "x"), ("x", "shop"))
    }
    define |= {"products": {"count_distinct": "x * y"}}
    assert_equal(both, measures=[*define], define=define, levels=[level], totals="grand")


@pytest.mark.parametrize("kind", ["cumulative", "closing"])
def test_the_grand_total_is_there_without_an_aggregate(both: list[ApplicationContext], kind: str) -> None:
    define = {"m": {kind: "total", "level": "date"}}
    assert_equal(both, measures=["m"], define=define, levels=["shop"], totals="grand")


NOT_IN_WINDOWS = ("median", "quantile", "variance", "stddev", "approx_count_distinct")
WINDOWS = [
    ("count_distinct", "shop"),
    ("median", "v"),
    ("count_distinct", "x"),
    ("max", "x"),
    ("quantile_disc", "shop"),
]


@pytest.mark.parametrize(
    ("kind", "column"), sample(2, [*WINDOWS, *((kind, "v") for kind in AGGREGATIONS if "product" not in kind)])
)
def test_a_window_is_equal_or_refused_by_name(both: list[ApplicationContext], kind: str, column: str) -> None:
    options = {"by": "id"} if kind in ("first", "last") else {"q": 0.3} if "quantile" in kind else {}
    define = {"m": {kind: column, **options}, "w": {"cumulative": "m", "level": "date", "window": "P3D"}}
    question = {"measures": ["w"], "define": define, "levels": ["date"]}
    if kind in NOT_IN_WINDOWS:
        with pytest.raises(QueryError, match="a window over median"):
            asked(both[1], **question)
    else:
        assert_equal(both, **question)


def test_many_paths_are_a_filter(both: list[ApplicationContext]) -> None:
    paths = [[shop, number] for number in range(0, 121, 2) for shop in ("a", None)]
    assert_equal(both, levels=["shop"], where={"Shop": {"path": paths}})
