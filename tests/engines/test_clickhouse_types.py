"""Types, names and values that a table of ClickHouse can have beside those of the sample."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml

from app_framework.boot import ApplicationContext
from app_framework.database.engine.duckdb import MEMORY, Engine
from app_framework.database.errors import QueryTimeoutError
from app_framework.engines.comparison import are_equal
from app_framework.engines.errors import RowsReadError
from app_framework.olap import Drillthrough, Manager, MeasureOverflowError, QueryError
from app_framework.olap.model.aggregation import AGGREGATIONS
from app_framework.testing import ContextRunner
from app_framework.verify.conditions import in_json
from tests.engines.one_table import ADDRESS, asked, runner

pytestmark = pytest.mark.slow

clickhouse_connect = pytest.importorskip("clickhouse_connect", reason="needs clickhouse-connect: make peers")
pytest.importorskip("chdb", reason="needs chdb: make peers")

ROWS = 100
COLUMNS = {
    "id": ("Int64", "i"),
    "price": ("Decimal(15,2)", "CAST((i - 50) * 1.37 AS DECIMAL(15,2))"),
    "wide": ("Decimal(38,4)", "CAST(i * 1000000007 AS DECIMAL(38,4))"),
    "ratio": ("Float64", "CAST((i - 50) * 0.37 AS DOUBLE)"),
    "large": ("UInt64", "CAST(i AS UBIGINT) + 18446744073709551000"),
    "old": ("Date32", "DATE '1890-12-20' + CAST(i * 700 AS INTEGER)"),
    "at": ("DateTime64(6, 'Asia/Tokyo')", "TIMESTAMPTZ '1969-12-31 20:30:15.1234+00' + INTERVAL (i * 37) MINUTE"),
    "second": ("DateTime('Europe/Berlin')", "TIMESTAMPTZ '2024-03-30 22:30:00+00' + INTERVAL (i * 30) MINUTE"),
    "Is Open": ("Bool", "i % 4 = 0"),
    "status": ("Nullable(Enum8('low' = 2, 'high' = 1))", "CASE i % 3 WHEN 0 THEN 'low' WHEN 1 THEN 'high' END"),
    "Full Name": (
        "LowCardinality(String)",
        r"""['it''s', 'back\slash', 'a"b', 'ünï', '', '%', '{p0}', '?', ' lead', 'NULL', '\N', 'Straße'][1 + i % 12]""",
    ),
    "select": ("Nullable(Int32)", "CASE WHEN i % 7 > 0 THEN i % 4 END"),
    "Order": ("FixedString(3)", "CAST(i % 6 AS VARCHAR)"),
    'it\'s "q"': ("Int64", "i % 2"),
}
NUMBERS = ("id", "price", "wide", "ratio", "select", 'it\'s "q"')
OF_ALL_TYPES = ("count", "count_distinct", "min", "max", "single_value", "first", "last", "quantile_disc")
REFUSED = ("product",)
"""The only aggregations that ClickHouse may refuse."""
MEMBERS = 20
"""The most members of a level with which it is filtered."""
LEVELS = {f"level {number}": name for number, name in enumerate(COLUMNS) if name != "id"}
EXPRESSIONS = (
    *("- id", "price * price", "wide * wide", "wide * price + id", "price - id - 1", "abs(id - 50)", "price / 3"),
    *("old - DATE '1970-01-01'", "date_trunc('month', old)", 'hour("at")', "date_trunc('day', \"at\")", "old + 1"),
    *('upper("Full Name")', "lower('ΑΣ' || status)", "status < 'lox'", "coalesce(status, '?')", 'length("Order")'),
    *("status IS NULL", "CASE WHEN id > 50 THEN 'late' ELSE 'early' END", "status IS DISTINCT FROM 'low'"),
    *("id IN (1, 2, NULL)", "id NOT IN (1, NULL)", 'make_date(2020, "select" + 1, 1)', '"Full Name" = \'a"b\''),
)


def quoted(name: str) -> str:
    """Return a name in DuckDB's SQL, which ClickHouse reads too."""
    return '"' + name.replace('"', '""') + '"'


def over(source: dict[str, str], **engine: object) -> ContextRunner:
    """Return an application with a cube over one table."""
    dimensions = {level: [{level: f"facts.{quoted(column)}"}] for level, column in LEVELS.items()}
    dimensions |= {f"value {number}": [{f"value {number}": text}] for number, text in enumerate(EXPRESSIONS)}
    cube = {"dimensions": dimensions, "measures": {"n": {"count": "*"}, "total": {"sum": "price"}}}
    settings: dict[str, object] = {
        "database": {"tables": {"facts": {"source": source}}},
        "schemas": {"S": {"base": "facts", "cubes": {"c": cube}}},
    }
    if "engine" in source:
        settings["engines"] = {"warehouse": {"url": ADDRESS, **engine}}
    return runner.yaml(yaml.safe_dump(settings))


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A file with the rows, which a table of ClickHouse also has."""
    path = tmp_path_factory.mktemp("types") / "facts.parquet"
    duckdb = Engine(MEMORY, threads=1)
    listed = ", ".join(f"{value} AS {quoted(name)}" for name, (_, value) in COLUMNS.items())
    duckdb.cursor().rows(f"COPY (SELECT {listed} FROM range({ROWS}) AS r(i)) TO '{path}'")
    duckdb.close()
    client = clickhouse_connect.get_client(dsn=ADDRESS)
    columns = ", ".join(f"{quoted(name)} {kind}" for name, (kind, _) in COLUMNS.items())
    client.command(f'CREATE TABLE "my facts" ({columns}) ENGINE = MergeTree ORDER BY id')
    client.command(f"INSERT INTO \"my facts\" SELECT {', '.join(map(quoted, COLUMNS))} FROM file('{path}')")
    yield path
    client.command('DROP TABLE "my facts"')
    client.close()


@pytest.fixture(scope="module")
def duckdb(file: Path) -> Iterator[ApplicationContext]:
    """The cube with its rows on this node."""
    with over({"parquet": str(file)}).run() as context:
        yield context


@pytest.fixture(scope="module")
def clickhouse(file: Path) -> Iterator[ApplicationContext]:
    """The cube with its rows in ClickHouse."""
    with over({"engine": "warehouse/my facts"}).run() as context:
        yield context


@pytest.mark.parametrize("level", LEVELS, ids=LEVELS.values())
def test_levels_and_filters_of_all_types_are_equal(
    duckdb: ApplicationContext, clickhouse: ApplicationContext, level: str
) -> None:
    members = [in_json(each) for each in duckdb.call(duckdb[Manager].cube("c").members(level, limit=MEMBERS))]
    filters = [{}, {level: members[:3]}, {level: members * 100}, {level: {"not": members[0]}}]
    alone = members[::10] if len(members) == MEMBERS else members  # every text, and some of many numbers or dates
    for where in (*filters, *({level: member} for member in alone)):
        question = {"levels": [level], "measures": ["n", "total"], "totals": "grand", "where": where}
        assert are_equal(asked(duckdb, **question), asked(clickhouse, **question)), where


@pytest.mark.parametrize("time_zone", ["", "America/New_York"])
def test_expressions_over_all_types_are_equal(
    duckdb: ApplicationContext, clickhouse: ApplicationContext, time_zone: str
) -> None:
    """In each row, because the first expression is another number in each, and in the total."""
    question: dict[str, object] = {"levels": [f"value {number}" for number in range(len(EXPRESSIONS))]}
    question["totals"] = "grand"
    question |= {"time-zone": time_zone} if time_zone else {}
    expected, found = ([*zip(*asked(context, **question), strict=True)] for context in (duckdb, clickhouse))
    assert len(expected[0]) == ROWS + 1
    for expression, one, other in zip((*EXPRESSIONS, "n"), expected, found, strict=True):
        assert are_equal([*one], [*other]), expression


def test_means_of_large_numbers_do_not_overflow(duckdb: ApplicationContext, clickhouse: ApplicationContext) -> None:
    question = {"measures": ["a"], "define": {"a": {"avg": "large"}}}
    assert are_equal(asked(duckdb, **question), asked(clickhouse, **question))


@pytest.mark.parametrize("term", ["{} - 1", "1 + {}", "{} * 2", "-{}"])
def test_decimals_without_a_scale_are_calculated_beyond_int64(
    duckdb: ApplicationContext, clickhouse: ApplicationContext, term: str
) -> None:
    question = {"measures": ["s"], "define": {"s": {"sum": term.format("CAST(large AS DECIMAL(38,0))")}}}
    assert asked(clickhouse, **question) == asked(duckdb, **question)


@pytest.mark.parametrize("measure", ["large", "large * large", "id * 9223372036854775807"])
def test_an_overflow_names_the_measure(clickhouse: ApplicationContext, measure: str) -> None:
    with pytest.raises(MeasureOverflowError, match="measure 's' cannot be computed"):
        asked(clickhouse, measures=["n", "s"], define={"s": {"sum": measure}})


def test_queries_are_answered_at_the_same_time(duckdb: ApplicationContext, clickhouse: ApplicationContext) -> None:
    questions = [{"levels": [level], "where": {"level 3": {"above": n}}} for n in (0, 5) for level in [*LEVELS][::3]]
    with ThreadPoolExecutor(len(questions)) as pool:
        found = [*pool.map(lambda question: asked(clickhouse, **question), questions)]
    assert are_equal(found, [asked(duckdb, **question) for question in questions])


def summed(table: str, column: str, **engine: object) -> ContextRunner:
    """Return an application with one measure over a table of ClickHouse."""
    settings = {
        "database": {"tables": {"facts": {"source": {"engine": f"warehouse/{table}"}}}},
        "schemas": {"S": {"base": "facts", "cubes": {"c": {"measures": {"n": {"sum": column}}}}}},
        "engines": {"warehouse": {"url": ADDRESS, **engine}},
    }
    return runner.yaml(yaml.safe_dump(settings))


def test_a_query_that_reads_too_many_rows_is_refused(file: Path) -> None:
    with (
        summed("my facts", "price", **{"max-rows-read": 10}).run() as context,
        pytest.raises(RowsReadError, match="more than 10 rows in engine 'warehouse'"),
    ):
        asked(context)


def test_a_query_ends_with_its_time(file: Path) -> None:
    client = clickhouse_connect.get_client(dsn=ADDRESS)
    client.command("CREATE VIEW slow AS SELECT toInt64(number) AS id FROM numbers(1000000000000)")
    with summed("slow", "id % 7").run() as context, pytest.raises(QueryTimeoutError):
        asked(context, timeout="1s")
    client.command("DROP VIEW slow")


@pytest.mark.parametrize("kind", [kind for kind in AGGREGATIONS if kind != "approx_count_distinct"])
def test_aggregations_over_all_types_are_equal(
    duckdb: ApplicationContext, clickhouse: ApplicationContext, kind: str
) -> None:
    options = {"first": {"by": "id"}, "last": {"by": '"at"'}}.get(kind, {"q": 0.3} if "quantile" in kind else {})
    columns = COLUMNS.keys() - {"large"} if kind in OF_ALL_TYPES else {*NUMBERS}
    columns |= {"Is Open"} if kind in ("sum", "avg", "median") else set()
    factors = {name: [quoted(name), "id"] if kind == "sum_product" else quoted(name) for name in sorted(columns)}
    define = {f"m {name}": {kind: argument, **options} for name, argument in factors.items()}
    question = {"measures": [*define], "define": define, "levels": ["level 8"], "totals": "grand"}
    try:
        found = asked(clickhouse, **question)
    except QueryError as refused:
        if kind not in REFUSED or "not computed like in DuckDB" not in str(refused):
            raise
    else:
        assert are_equal(asked(duckdb, **question), found)


@pytest.mark.parametrize("kind", ["closing", "cumulative", "shift"])
def test_measures_along_dates_are_equal(duckdb: ApplicationContext, clickhouse: ApplicationContext, kind: str) -> None:
    question = {"define": {"m": {kind: "n", "level": "level 5"}}, "measures": ["m"], "levels": ["level 5"]}
    assert are_equal(asked(duckdb, **question), asked(clickhouse, **question))


def test_rows_with_all_types_are_equal(duckdb: ApplicationContext, clickhouse: ApplicationContext) -> None:
    found = []
    for context in (duckdb, clickhouse):
        with context[Manager].cube("c").drillthrough_sync(Drillthrough({"level 8": True})) as rows:
            found.append(sorted(rows, key=str))
    assert are_equal(*found)


@pytest.mark.acceptance
@pytest.mark.parametrize("level", LEVELS, ids=LEVELS.values())
def test_many_paths_of_all_types_are_equal(
    duckdb: ApplicationContext, clickhouse: ApplicationContext, level: str
) -> None:
    members = [in_json(each) for each in duckdb.call(duckdb[Manager].cube("c").members(level, limit=30))]
    question = {"levels": [level], "where": {level: {"path": [[each] for each in members[1:] * 30]}}}
    assert are_equal(asked(duckdb, **question), asked(clickhouse, **question))
