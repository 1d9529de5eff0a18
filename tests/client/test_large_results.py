"""Large results travel as Arrow, and are written as CSV by Arrow. They are compared with those made of Python rows."""

from __future__ import annotations

import asyncio
import pickle
import warnings
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import duckdb
import httpx
import pandas.testing
import polars.testing
import pyarrow as pa
import pytest

from app_framework import Application
from app_framework.client import Answer, AsyncCubes, CellRows, Client, Cubes, ProblemError, Rows, connect
from app_framework.client.access.cubes import ARROW, JSON_OR_ARROW
from app_framework.olap import Manager
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.slow

ROWS = 3_000
MOMENT = "TIMESTAMP '1975-01-01' + to_microseconds((h % 2000000000)::BIGINT * 1000000 + i % 2 * (h % 1000000)::BIGINT)"
VALUES = {
    "name": """['a', '', 'b,c', 'say "x"', chr(10), 'x' || chr(13), '=1', '-2', 'ä😀', ' N/A'][1 + (h % 10)::INT]""",
    "small": "((h % 200)::INT - 100)::TINYINT",
    "large": "(h // 2)::BIGINT * (1 - i % 2 * 2)",
    "unsigned": "h",
    "wide": "h::DECIMAL(38,0) * 1000000",
    "single": "(h % 100000 / 7)::FLOAT",
    "real": "((h % 1000003)::INT - 500000) / (1 + i % 3) * pow(10, (h % 41)::INT - 22)",
    "special": "['nan', 'inf', '-inf', '-0.0', '1e16', '1e15', '0.0001', '0.00001', '5'][1 + (h % 9)::INT]::DOUBLE",
    "amount": "(h % 100000) / 100",
    "price": "((h % 10000000)::DECIMAL(18,0) * 0.01)::DECIMAL(12,2)",
    "fine": "((h % 100000 // pow(10, i % 6)::INT)::DECIMAL(18,0) * -0.0000000001)::DECIMAL(30,10)",
    "flag": "h % 2 = 0",
    "day": "DATE '0001-01-01' + (h % 3652059)::INT",
    "clock": f"({MOMENT})::TIME",
    "local": MOMENT,
    "zoned": f"({MOMENT}) AT TIME ZONE 'UTC'",
    "last_day": "['infinity', '-infinity', '2020-01-01'][1 + (h % 3)::INT]::DATE",
    "last_time": "['infinity', '-infinity', '2020-01-01'][1 + (h % 3)::INT]::TIMESTAMP",
    "code": "md5(h::VARCHAR)::UUID",
    "kind": "['S', 'M'][1 + (h % 2)::INT]",
}
ARRAYS = {"vector": "[h % 7 / 3, NULL, if(i % 5 = 0, 'nan'::DOUBLE, 1e20)]", "counts": "[i, NULL]"}
FAR = {
    "far_day": "['12000-01-31', '0044-03-15 (BC)', '0001-12-31 (BC)', '2020-01-01'][1 + (h % 4)::INT]::DATE",
    "far_time": "['12000-01-01 01:02:00.5', '0044-03-15 (BC) 00:00:10', '2020-01-01'][1 + (h % 3)::INT]::TIMESTAMP",
    "far_clock": "['24:00:00', '10:00:00'][1 + (h % 2)::INT]::TIME",
}
MEASURES = {
    **{f"sum_{name}": {"sum": name} for name in ("small", "real", "amount", "price", "fine", "vector")},
    **{f"max_{name}": {"max": name} for name in ("wide", "special", "name", "day", "zoned")},
    "rows": {"count": "*"},
}
QUERIES = {
    "numbers": {"measures": [*MEASURES], "levels": ["id", *[*VALUES][:11]]},
    "other types": {"measures": ["rows"], "levels": ["id", *[*VALUES][11:]]},
    "totals": {"measures": ["sum_small", "sum_price"], "levels": ["small", "name", "id"], "totals": "all"},
    "named zone": {"measures": ["max_zoned"], "levels": ["id", "zoned"], "time_zone": "Europe/Vienna"},
    "offset": {"measures": ["rows"], "levels": ["id", "zoned"], "time_zone": "-03:30"},
}
CELLS = {
    "every type": {"columns": ["id", *VALUES, *ARRAYS]},
    "one column": {"columns": ["name"], "order": [{"by": "id"}]},
    "named zone": {"columns": ["zoned"], "time_zone": "Europe/London", "order": [{"by": "id"}]},
}


@dataclass
class Node:
    context: Any
    client: Client
    http: httpx.Client

    def read_everywhere(self, method: str, cube: str, request: dict[str, Any]) -> Iterator[Any]:
        for cubes in (self.client.cubes, self.context[Cubes]):
            yield getattr(cubes[cube], method)(**request)
        for cubes in (self.client.cubes.asynchronous, self.context[AsyncCubes]):
            yield asyncio.run(getattr(cubes[cube], method)(**request))

    def post(self, path: str, request: dict[str, Any], accept: str = "application/json") -> httpx.Response:
        response = self.http.post(path, json=to_document(request), headers={"Accept": accept})
        assert response.is_success, response.text
        return response


def to_document(request: dict[str, Any]) -> dict[str, Any]:
    return {name.replace("_", "-"): value for name, value in request.items()}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    file = tmp_path_factory.mktemp("large") / "facts.parquet"
    columns = [
        f"CASE WHEN hash(i, '{name}') % 9 > 0 THEN {sql} END AS {name}" for name, sql in (VALUES | ARRAYS | FAR).items()
    ]
    with duckdb.connect() as connection:
        numbers = f"SELECT i, hash(i) AS h FROM range({ROWS}) t(i)"
        select = f"SELECT i AS id, {', '.join(columns)} FROM ({numbers})"
        connection.execute(f"COPY ({select}) TO '{file}'")
    ledger = file.with_name("ledger.csv")
    ledger.write_text("line,cost\n" + "".join(f"{line},{line * 0.07 + 0.0385:.4f}\n" for line in range(ROWS)))
    lines = {"dimensions": {"Line": ["line"], "Cost": ["cost"]}, "measures": {"total": {"sum": "cost"}}}
    dimensions = {name.title(): [name] for name in ("id", *VALUES, *FAR)}
    facts = {"dimensions": dimensions, "measures": MEASURES}
    part = {
        "dimensions": {name: dimensions[name] for name in ("Id", "Small", "Name", "Kind")},
        "measures": {name: MEASURES[name] for name in ("sum_small", "sum_price")},
    }
    types = {"kind": "ENUM('S', 'M')", "wide": "int128"}
    properties = {
        "server": {"port": 0, "enabled": True},
        "olap": {"max-rows": 2 * ROWS},
        "database.tables": {
            "facts": {"source": {"parquet": str(file)}, "columns": types},
            "ledger": {"source": {"csv": str(ledger)}},
            "other": {"columns": {"id": "int64"}},
        },
        "schemas.Shop": {"base": "facts", "cubes": {"facts": facts, "part": part}},
        "schemas.Books": {"base": "ledger", "cubes": {"ledger": lines}},
        "distribution": {
            "data-cubes": {"part": {"application": "shop"}},
            "query-cubes": {"world": {"applications": {"shop": {"distributing-levels": ["kind"]}}}},
        },
    }
    with (
        ContextRunner.of(Application("a")).properties(properties).run() as context,
        connect(context.addresses["http"]) as client,
        httpx.Client(base_url=client.url, timeout=60) as http,
    ):
        yield Node(context, client, http)


def convert(answer: Rows, method: str, **options: Any) -> tuple[Any, list[str]]:
    with warnings.catch_warnings(record=True, action="always") as caught:
        frame = getattr(answer, method)(**options)
    return frame, [str(warning.message) for warning in caught]


def assert_same(found: Rows, expected: Rows, *, has_frames: bool = True) -> None:
    """Compare an answer in Arrow with the one that the client has read from JSON."""
    assert repr(found) == repr(expected)
    assert (len(found), found.columns, found.note) == (len(expected), expected.columns, expected.note)
    if has_frames:
        assert found.to_arrow().equals(expected.to_arrow(), check_metadata=True)
        for method, options, compare in (
            ("to_pandas", {}, pandas.testing.assert_frame_equal),
            ("to_polars", {}, polars.testing.assert_frame_equal),
        ):
            frame, remarks = convert(found, method, **options)
            expected_frame, expected_remarks = convert(expected, method, **options)
            assert remarks == expected_remarks
            compare(frame, expected_frame, check_exact=True)
    assert "rows" not in vars(found), "cells were converted to Python values"
    for column in expected.columns:
        assert [*map(repr, found[column.name])] == [*map(repr, expected[column.name])], column.name
    assert found.rows == expected.rows == pickle.loads(pickle.dumps(found)).rows
    assert found[0]._fields == expected[0]._fields


@pytest.mark.parametrize("query", QUERIES.values(), ids=QUERIES)
def test_a_large_answer_has_the_values_and_frames_of_its_json(node: Node, query: dict[str, Any]) -> None:
    expected = Answer.of_json(node.post("/cubes/facts/query", query).content)
    for found in node.read_everywhere("query", "facts", query):
        assert_same(found, expected)
        assert (found.grouping, found.versions) == (expected.grouping, expected.versions)


def test_a_query_cube_also_answers_in_arrow(node: Node) -> None:
    query = QUERIES["totals"]
    expected = Answer.of_json(node.post("/cubes/world/query", query).content)
    for found in node.read_everywhere("query", "world", query):
        assert_same(found, expected)


@pytest.mark.parametrize("cell", CELLS.values(), ids=CELLS)
def test_a_large_drillthrough_has_the_values_and_frames_of_its_json(node: Node, cell: dict[str, Any]) -> None:
    expected = CellRows.of_json(node.post("/cubes/facts/drillthrough", cell).content)
    for found in node.read_everywhere("drillthrough", "facts", cell):
        assert_same(found, expected)
        assert found.cell_count == ROWS


def test_a_large_result_of_sql_has_the_values_and_frames_of_its_json(node: Node) -> None:
    statement = "SELECT id, name, day, zoned, MEASURE(sum_price) AS p FROM facts GROUP BY 1, 2, 3, 4 ORDER BY 1"
    assert_same(node.client.sql(statement), Rows.of_json(node.post("/sql", {"sql": statement}).content))


def test_times_beyond_the_calendar_of_python_stay_texts(node: Node) -> None:
    cell = {"columns": [*FAR]}
    expected = CellRows.of_json(node.post("/cubes/facts/drillthrough", cell).content)
    assert_same(node.client.cubes["facts"].drillthrough(**cell), expected, has_frames=False)
    query = {"measures": ["rows"], "levels": ["id", *FAR]}
    rows = Answer.of_json(node.post("/cubes/facts/query", query).content).rows
    assert node.client.cubes["facts"].query(**query).rows == rows


@pytest.mark.parametrize("limit", [100, ROWS])
@pytest.mark.parametrize("method", ["to_arrow", "to_pandas", "to_polars"])
def test_frames_refuse_the_end_of_the_day_and_name_its_column(node: Node, method: str, limit: int) -> None:
    """Arrow's times end before 24:00, which pyarrow reads as 00:00 and polars as null."""
    cell = {"columns": ["clock", "far_clock"], "order": "id", "limit": limit}
    for rows in node.read_everywhere("drillthrough", "facts", cell):
        with pytest.raises(ValueError, match="'far_clock' has the time 24:00:00"):
            getattr(rows, method)()


def test_indexes_and_pivot_tables_are_those_of_json(node: Node) -> None:
    query = {"measures": ["sum_amount"], "levels": ["id", "flag"]}
    expected = Answer.of_json(node.post("/cubes/facts/query", query).content)
    found = node.client.cubes["facts"].query(**query)
    pandas.testing.assert_frame_equal(found.to_pandas(index=True), expected.to_pandas(index=True))
    pandas.testing.assert_frame_equal(found.pivot("flag"), expected.pivot("flag"))
    with_totals = node.client.cubes["facts"].query("rows", ["id", "flag"], totals="grand").pivot("flag")
    assert with_totals.loc["(all)"].sum() == 2 * ROWS


def test_inferred_amounts_are_floats(node: Node) -> None:
    query = {"measures": ["total"], "levels": ["line", "cost"], "totals": "grand"}
    expected = Answer.of_json(node.post("/cubes/ledger/query", query).content)
    for found in node.read_everywhere("query", "ledger", query):
        assert_same(found, expected)
        assert found[-1].total == 315_010.5


def test_only_a_large_result_is_arrow_and_a_cached_one_gets_new_versions(node: Node) -> None:
    query = {"measures": ["total"], "levels": ["line"]}
    for endpoint, request in (("query", query), ("drillthrough", {})):
        for limit, media_type in ((2_048, "application/json"), (2_049, ARROW)):
            response = node.post(f"/cubes/ledger/{endpoint}", {**request, "limit": limit}, JSON_OR_ARROW)
            assert response.headers["Content-Type"] == media_type
    before = node.client.cubes["ledger"].query(**query)
    version = node.post("/database/tables/other/rows", {"id": 1}).json()["version"]
    after = node.client.cubes["ledger"].query(**query)
    assert ([*after.versions.values()], after.elapsed_ms, after.rows) == ([version], before.elapsed_ms, before.rows)


def test_a_result_with_too_many_rows_is_refused(node: Node) -> None:
    for cubes in (node.client.cubes, node.context[Cubes]):
        with pytest.raises(ProblemError) as raised:
            cubes["facts"].query("rows", ["id", "name", "flag"], totals="all")
        assert raised.value.code == "TOO_LARGE"


def test_no_old_memory_lies_under_the_nulls_of_an_answer(node: Node) -> None:
    query = {"measures": ["rows"], "levels": ["id", "large"]}
    cell = {"columns": ["id", "large"]}
    for found in (*node.read_everywhere("query", "facts", query), *node.read_everywhere("drillthrough", "facts", cell)):
        for chunk in found.to_arrow()["large"].chunks:
            stored = pa.Array.from_buffers(chunk.type, len(chunk), [None, chunk.buffers()[1]], offset=chunk.offset)
            assert stored.equals(chunk.fill_null(0))


@pytest.mark.parametrize("accept", ["text/csv", "text/csv; formulas=text"])
def test_large_csv_has_the_bytes_that_python_writes(node: Node, accept: str) -> None:
    manager = node.context[Manager]
    for_spreadsheet = "formulas" in accept
    for query in map(to_document, QUERIES.values()):
        cells = manager.query_sync("facts", manager.read("facts", query))
        expected = "".join(cells.csv_pieces(for_spreadsheet=for_spreadsheet)).encode()
        assert node.post("/cubes/facts/query", query, accept).content.split(b"\r\n") == expected.split(b"\r\n")
        assert for_spreadsheet or node.context[Cubes]["facts"].ask("query", query, accept) == expected
    for cell in map(to_document, (*CELLS.values(), {"columns": [*FAR]})):
        with manager.drillthrough_sync("facts", manager.read_drillthrough("facts", cell)) as rows:
            expected = "".join(rows.csv_pieces(for_spreadsheet=for_spreadsheet)).encode()
        assert node.post("/cubes/facts/drillthrough", cell, accept).content.split(b"\r\n") == expected.split(b"\r\n")
        assert for_spreadsheet or node.context[Cubes]["facts"].ask("drillthrough", cell, accept) == expected


def test_large_csv_has_captions(node: Node) -> None:
    query = {"measures": ["rows"], "levels": ["id"], "captions": {"id": "No., old"}}
    assert node.post("/cubes/facts/query", query, "text/csv").text.startswith('"No., old",rows,grouping\r\n0,1,0\r\n')
