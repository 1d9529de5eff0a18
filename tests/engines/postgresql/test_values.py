"""Whatever PostgreSQL compares, rounds or stores in its own way has DuckDB's result, or is refused."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from typing import Any

import duckdb
import pytest

from app_framework.boot import ApplicationContext
from app_framework.engines.comparison import are_equal, compare
from app_framework.engines.connection import open_engine
from app_framework.engines.engine import EngineSettings
from app_framework.engines.postgresql import rules, transaction, values
from app_framework.olap import CubeQuery, Drillthrough, Manager, QueryError
from app_framework.security.cube_rules import ReadablePart
from tests.engines.one_table import asked, over
from tests.engines.postgresql.databases import ForeignDatabase
from tests.engines.rounded_numbers import check_generated_measures, check_measures, write_numbers
from tests.examples import sample

pytestmark = pytest.mark.slow

TEXTS = {
    "s": "text",
    "padded": "char(6)",
    "caseless": "citext",
    "label": "label",
    "loose": "text COLLATE loose",
    "restricted": "restricted_label",
    "swedish": 'varchar(20) COLLATE "sv-x-icu"',
}
"""Columns with the same texts, and their types in PostgreSQL."""
WORDS = ("tea", "Tea", "TEA", "a", "B", "Äpfel", "ß", "a\\b", 'a"{,', "NULL", "it's")
LONG = "a level with a name that is longer than the 63 bytes of PostgreSQL "
ROWS = f"""
SELECT CAST(i AS INTEGER) AS id, CAST(i % 5 AS SMALLINT) AS v, {", ".join(f"word AS {name}" for name in TEXTS)},
  CAST(['1', 'nan', '9', '0', '-0', 'inf', '-inf', NULL, '-2.5'][1 + i % 9] AS DOUBLE) AS x,
  CAST(i / 10 AS FLOAT) AS r, CAST(i / 4 AS DECIMAL(8,2)) AS m, [true, false, NULL][1 + i % 3] AS b,
  CAST(md5(CAST(i % 7 AS VARCHAR)) AS UUID) AS u, DATE '2018-10-30' + CAST(i AS INTEGER) AS d,
  TIMESTAMPTZ '2018-11-03 20:30+00' + i * INTERVAL 1 HOUR AS z, i % 4 AS "createdAt",
  CAST(['infinity', '-infinity', '2024-02-29', NULL][1 + i % 4] AS DATE) AS until,
  CAST(['1880-01-01 00:00+00', '2024-01-01 00:00:00.5+00'][1 + i % 2] AS TIMESTAMPTZ) AS old
FROM (SELECT range + 1 AS i, $words[1 + range % 12] AS word FROM range(100))"""
DIMENSIONS = {
    **{name.title(): [name] for name in (*TEXTS, "id", "v", "x", "r", "m", "b", "u", "d", "z", "createdAt")},
    "Pair": [{"first": "s"}, {"second": "v"}],
    "Text": [{"x_text": "cast(x as varchar)"}],
    "Time": {"date": "d", "levels": ["year", "month", "date"]},
    "Until": [{"until_year": "year(until)"}, {"until_month": "month(until)"}],
    "Old": [{"old_hour": "hour(old)"}, {"old_minute": "minute(old)"}],
    "Day": [{"day_start": "date_trunc('day', d)"}, {"zoned_day": "cast(z as date)"}, {"hour": "hour(z)"}],
    "Long": [{f"{LONG}{number}": f"v + {number}"} for number in (1, 2)],
    "Many": [{f"l{number}": f"v + {number}"} for number in range(33)],
}


@pytest.fixture(scope="module")
def both(database: ForeignDatabase, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[ApplicationContext]]:
    file = tmp_path_factory.mktemp("values") / "facts.parquet"
    with duckdb.connect() as connection:
        connection.sql(ROWS, params={"words": [*WORDS]}).write_parquet(str(file))
    database.execute(f"""
        CREATE EXTENSION citext;
        CREATE TYPE label AS ENUM ({", ".join(f"$${word}$$" for word in WORDS)});
        CREATE DOMAIN restricted_label AS label;
        CREATE DOMAIN price AS numeric(8,2);
        CREATE COLLATION loose (provider = icu, locale = 'und-u-ks-level2', deterministic = false)""")
    database.load("facts", file, m="price", **TEXTS)
    with (
        over({"parquet": str(file)}, DIMENSIONS).run() as here,
        over({"engine": "w/facts"}, DIMENSIONS, url=database.address).run() as there,
    ):
        yield [here, there]


def assert_equal(both: list[ApplicationContext], **question: object) -> None:
    expected, found = (asked(context, **question) for context in both)
    assert are_equal(expected, found), (question, expected, found)


def assert_equal_measures(both: list[ApplicationContext], *measures: object, **question: object) -> None:
    define = {f"m{number}": measure for number, measure in enumerate(measures)}
    assert_equal(both, measures=[*define], define=define, **question)


@pytest.mark.parametrize("column", sample(5, [*TEXTS]))
def test_texts_are_compared_by_their_bytes(both: list[ApplicationContext], column: str) -> None:
    many = [*WORDS[1:], *map(str, range(20))]
    for where in ("tea", "a  ", "unknown", ["Tea", "unknown", None], {"not": ["tea", "?"]}, {"below": "a"}, many):
        assert_equal(both, levels=[column], where={column: where}, totals="grand")
    assert_equal_measures(
        both,
        *({kind: column} for kind in ("min", "max", "count_distinct")),
        {"quantile_disc": column, "q": 0.3},
        {"first": "id", "by": column},
        {"last": column, "by": "v"},
        {"min": f"coalesce({column}, 'b')"},
        {"max": f"upper({column})"},
        {"min": f"lower({column})"},
        {"sum": f"{column} = swedish"},
        {"sum": f"length({column})"},
        {"sum": f"left({column}, 2) < 'a'"},
        levels=["b"],
    )
    for where in ({"prefix": "T"}, {"contains": "E"}, {"contains": "äP"}, {"contains": "%"}):
        assert_equal(both, levels=[column], where={column: where})
    request = Drillthrough(columns=["x", "u", "z", column], order=[{"by": column}], limit=40, offset=7)
    found = []
    for context in both:
        with context[Manager].cube("c").drillthrough_sync(request) as rows:
            found.append([*rows])
    assert are_equal(*found)


@pytest.mark.parametrize("column", sample(2, ["label", "m", "s", "caseless", "id", "d", "u"]))
def test_a_rule_may_list_many_members(both: list[ApplicationContext], column: str) -> None:
    known = [str(row[0]) if column != "id" else row[0] for row in asked(both[0], levels=[column]) if row[0] is not None]
    others = [f"00000000-0000-0000-0000-{n:012}" for n in range(25)] if len(known) < 25 else []
    for members in (known[1:2], known[1:4], [*known[1:40], *others]):
        cubes = [context[Manager].cube("c").readable(ReadablePart(({column: members},))) for context in both]
        expected, found = (cube.query_sync(CubeQuery(["n"], ["label"], where={"v": 1})).rows for cube in cubes)
        assert found == expected


@pytest.mark.parametrize("column", ["x", "r", "m", "b", "u", "d", "z", "createdAt"])
def test_each_type_is_a_level_a_filter_and_a_measure(both: list[ApplicationContext], column: str) -> None:
    assert_equal(both, levels=[column], totals="grand")
    members: Any = [row[0] for row in asked(both[0], levels=[column]) if str(row[0]) not in ("nan", "inf", "-inf")]
    for where in ([members[1]], members[:3], members[:30], {"not": members[:30]}):
        assert_equal(both, where={column: where})
    kinds = ("min", "max", "count_distinct", "single_value")
    assert_equal_measures(both, *({kind: column} for kind in kinds), {"last": column, "by": "m"}, levels=["v"])


@pytest.mark.parametrize("level", sample(1, ["v", "s", "x"]))
def test_special_numbers_are_aggregated_alike(both: list[ApplicationContext], level: str) -> None:
    kinds = ("sum", "avg", "median", "long", "short")
    assert_equal_measures(
        both,
        *({kind: column} for kind in kinds for column in ("x", "r", "m")),
        *({kind: "nullif(x, 'nan')", "q": q} for kind in ("quantile", "quantile_disc") for q in (0, 0.05, 0.5, 0.9, 1)),
        *({"quantile_disc": "id", "q": q} for q in (0.07, 0.55)),
        {"stddev": "m"},
        {"approx_count_distinct": "b"},
        levels=[level],
        totals="grand",
    )


@pytest.mark.parametrize("zone", sample(2, ["-03:30", "America/Sao_Paulo", "UTC", "America/New_York"]))
def test_times_are_in_the_zone_of_the_query(both: list[ApplicationContext], zone: str) -> None:
    for levels in (["day_start", "zoned_day", "hour"], ["until_year", "until_month", "old_hour", "old_minute"]):
        assert_equal(both, levels=levels, **{"time-zone": zone})
    assert_equal_measures(both, {"min": "old"}, {"max": "old"}, {"max": "until"}, **{"time-zone": zone})


def test_levels_may_be_many_or_have_long_names(both: list[ApplicationContext]) -> None:
    assert_equal(both, levels=[f"l{number}" for number in range(33)], totals="all")
    assert_equal(both, levels=["first", "s", "second", "v"], totals="all")
    assert_equal(both, levels=[f"{LONG}1", f"{LONG}2"], totals="all")


def test_values_beyond_the_limit_of_the_protocol_are_quoted(
    both: list[ApplicationContext], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(values, "VALUES_MAX", 2)
    assert_equal(both, levels=["s"], where={"s": [*WORDS], "id": [*range(50)], "d": {"from": "2018-11-03"}})


def test_a_level_that_the_node_computes_tells_both_zeros_apart(both: list[ApplicationContext]) -> None:
    assert_equal(both, levels=["x_text"])


@pytest.mark.parametrize("column", sample(2, ["caseless", "m", "x", "r", "u", "z", "b", "until"]))
def test_windows_over_distinct_values_are_equal(both: list[ApplicationContext], column: str) -> None:
    for measure in ({"count_distinct": column}, {"quantile_disc": column, "q": 0.3}):
        define = {"own": measure, "window": {"cumulative": "own", "level": "date", "window": "P5D"}}
        assert_equal(both, measures=["window"], define=define, levels=["date"])


def test_many_paths_are_a_filter(both: list[ApplicationContext]) -> None:
    assert_equal(both, levels=["first"], where={"Pair": {"path": [[s, v] for s in (*WORDS, None) for v in (1, 2)]}})


def test_what_postgresql_cannot_take_is_refused(
    both: list[ApplicationContext], monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(QueryError, match="the character zero"):
        asked(both[1], where={"s": "a\0b"})
    with pytest.raises(QueryError, match="ligature"):
        asked(both[1], measures=["m0"], define={"m0": {"max": "upper(coalesce(s, 'ﬁ'))"}})
    with pytest.raises(QueryError, match="measure 'm0' cannot be computed"):
        asked(both[1], measures=["m0"], define={"m0": {"sum": "cast(id as bigint) * 90000000000000000"}})
    monkeypatch.setattr(transaction, "ROWS_MAX", 99)
    with pytest.raises(QueryError, match="more than 99 rows"):
        asked(both[1], levels=["id"])


def test_a_decimal_nan_and_a_date_before_christ_are_refused_wherever_they_count(database: ForeignDatabase) -> None:
    database.execute("""
        CREATE TABLE odd (id int, v numeric(8,2), d date, free numeric, document jsonb);
        INSERT INTO odd VALUES (1, 1, '2024-01-01'), (2, 'NaN', '0044-03-15 BC')""")
    dimensions = {"Id": ["id"], "V": ["v"], "D": ["d"], "Year": [{"year": "year(d)"}]}
    with over({"engine": "w/odd"}, dimensions, url=database.address).run() as context:
        for measure in ("sum", "min", "max", "avg", "count", "count_distinct", "median", "short"):
            with pytest.raises(QueryError, match="has NaN"):
                asked(context, measures=["m"], define={"m": {measure: "v"}})
        for question in ({"where": {"v": {"above": 100}}}, {"where": {"v": {"not": [1]}}}, {"levels": ["v"]}):
            with pytest.raises(QueryError, match="column 'v' has NaN"):
                asked(context, **question)
        with pytest.raises(QueryError, match="has NaN"):
            context[Manager].cube("c").drillthrough_sync(Drillthrough(columns=["id"], where={"v": {"above": 100}}))
        for level in ("d", "year"):
            with pytest.raises(QueryError, match="before Christ"):
                asked(context, levels=[level])
        for column, kind in (("free", "numeric"), ("document", "jsonb")):
            with pytest.raises(QueryError, match=f"unsupported type {kind}"):
                asked(context, measures=["m"], define={"m": {"count": column}})
        assert asked(context, measures=["total"], levels=["year"], where={"id": 1}) == [(2024, 1)]


@pytest.fixture(scope="module")
def numbers(database: ForeignDatabase, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[ApplicationContext]]:
    file = write_numbers(tmp_path_factory.mktemp("numbers"))
    database.load("numbers", file)
    with over({"parquet": str(file)}).run() as here, over({"engine": "w/numbers"}, url=database.address).run() as there:
        yield [here, there]


def test_casts_and_decimal_fractions_are_exact(numbers: list[ApplicationContext]) -> None:
    check_measures(numbers)
    rounded = ("round(m * 0.19, 2)", "round(m)", "floor(x)", "ceil(m)", "floor(r)", "greatest(m, v)", "least(x, 0.3)")
    assert_equal_measures(numbers, *({"sum": expression} for expression in rounded), levels=["id"])
    for expression, reason in {
        "round(x)": "uses `round",
        "v // 2": "uses `//`",
        "cast(v * 30 as tinyint)": "cannot",
    }.items():
        with pytest.raises(QueryError, match=f"measure 's' {reason}"):
            asked(numbers[1], measures=["n", "s"], define={"s": {"sum": expression}})
    assert_equal_measures(numbers, {"sum": "cast(v * 18 as tinyint)"}, levels=["id"])


@pytest.mark.parametrize("seed", sample(1, range(10)))
def test_generated_measures_are_equal_or_refused(numbers: list[ApplicationContext], seed: int) -> None:
    check_generated_measures(numbers, seed, 40)


@pytest.mark.parametrize("name", sample(2, ["Umsätze-2024 a", "x" * 70, "select"]))
def test_a_table_may_have_any_name_on_both_sides(database: ForeignDatabase, name: str) -> None:
    database.execute(f'CREATE TABLE "{name}" AS SELECT 1 AS id, 2 AS v')
    with over({"engine": f"w/public.{name}"}, table=name, url=database.address).run() as context:
        assert asked(context, measures=["total"], levels=["id"]) == [(1, 2)]


def list_differences(database: ForeignDatabase) -> list[str]:
    with closing(open_engine(EngineSettings("w", database.address))) as engine:
        return [compared.expression for compared in compare(engine) if not compared.is_equal]


def test_the_check_of_the_engine_passes(database: ForeignDatabase) -> None:
    assert list_differences(database) == []


def test_the_check_finds_a_trap_without_its_cure(database: ForeignDatabase, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rules, "_may_hide_nan", lambda column: False)
    monkeypatch.setattr(rules, "_is_text", lambda value: False)
    monkeypatch.setattr(transaction, "is_offset", lambda zone: False)
    monkeypatch.delitem(transaction.LIKE_DUCKDB, "transform_null_equals")
    expected = {"CAST('NaN' AS numeric) > 100", "min(s)", "hour(z) in time zone -03:30", "(s = NULL) IS NULL"}
    assert expected <= {*list_differences(database)}
