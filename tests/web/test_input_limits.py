"""What a client may send has a limit in every part, which is looked at before the work and named in the refusal."""

from __future__ import annotations

import io
import json
import re
import struct
import zipfile
from collections.abc import Callable, Iterator
from typing import Any

import httpx
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.examples import sample

pytestmark = pytest.mark.slow

MODEL = """
database:
  tables:
    sales: {columns: {id: bigint, item: text, price: "decimal(12,2)"}, key: id}
distribution:
  data-cubes: {shop: {application: shops}}
  query-cubes: {world: {applications: {shops: {}}}}
schemas:
  Shop: {base: sales, cubes: {shop: {dimensions: {Item: [item]}, measures: {lines: {count: "*"}}}}}
management.endpoints.web.exposure.include: ["*"]
"""
AUTO = [
    *(WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration),
    *(DistributionAutoConfiguration, MessagingAutoConfiguration),
]
QUERY, BATCH, DRILL = "/cubes/shop/query", "/cubes/query", "/cubes/shop/drillthrough"
EXPLAIN, ROWS, DELETE = "/cubes/shop/explain", "/database/tables/sales/rows", "/database/tables/sales/delete"
PROVE, CHANGE, VERIFY = (f"/cubes/shop/{name}" for name in ("prove", "explain-change", "verify"))
BRANCHES, LOGGER = "/database/branches", "/actuator/loggers/app"
MASK, UNMASK, ROLL_OVER = (f"/cubes/shop/distribution/{name}" for name in ("mask", "unmask", "roll-over"))
CLUSTER = [f"/api/cluster/{name}" for name in ("register", "deregister", "stop")]

LONG = "a" * 1_000_000
MANY = [f"n{i}" for i in range(20_000)]
BY_NAME: dict[str, Any] = dict.fromkeys(MANY, 1)
VALUES = [0] * 250_001
ASKED: dict[str, Any] = {"measures": ["lines"]}
DEEP: Any = 1.5
for _ in range(900):
    DEEP = [DEEP]
NESTED = "nested more than 100 deep"
ENTRIES, NAME, READ = "at most 1,000 entries", "a name has at most 1,000 characters", "more than 250,000 values"


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Client]:
    properties = {
        "server.enabled": False,
        "server.max-unpacked-size": "26MB",
        "app.data-dir": tmp_path_factory.mktemp("node"),
    }
    with ContextRunner(AUTO).yaml(MODEL).properties(properties).run() as context:
        yield Client(context)


def refusal(answer: httpx.Response) -> dict[str, Any]:
    """Return the problem, which never repeats all that was sent."""
    assert answer.headers["content-type"] == "application/problem+json"
    assert answer.status_code in (400, 409, 413)
    assert len(answer.content) < 300_000
    return dict(answer.json())


OF_A_QUERY: list[tuple[dict[str, Any], str]] = [
    ({"measures": MANY}, "`measures` names at most 1,000"),
    ({"measures": [LONG]}, NAME),
    ({"levels": MANY}, "`levels` names at most 50"),
    ({"levels": [LONG]}, NAME),
    ({"where": BY_NAME}, ENTRIES),
    ({"where": {LONG: 1}}, NAME),
    ({"where": {"item": MANY}}, "a filter lists at most 10,000 members"),
    ({"where": {"item": {"not": MANY}}}, "a filter lists at most 10,000 members"),
    ({"where": {"Item": {"path": [[name] for name in MANY]}}}, "a list of paths, at most 10,000"),
    ({"where": {"item": BY_NAME}}, "a filter has no key"),
    ({"order": [{"by": name} for name in MANY]}, ENTRIES),
    ({"order": [{"by": LONG}]}, NAME),
    ({"order": [{"by": "lines", **BY_NAME}]}, "an order has no field 'n0'"),
    ({"top": {"count": 1, "per": MANY}}, "`top.per` names at most 50"),
    ({"top": {"count": 1, "per": ["item"], **BY_NAME}}, "`top` has no field"),
    ({"totals": LONG}, "`totals` is one of none, grand, all"),
    ({"limit": 10**30}, "`limit` is a whole number"),
    ({"branch": LONG}, NAME),
    ({"version": BY_NAME}, ENTRIES),
    ({"timeout": LONG}, "`timeout` is a duration"),
    ({"timeout": 10**300}, "at most 24h"),
    ({"where": {"item": VALUES}}, READ),
    ({"where": {"item": DEEP}}, NESTED),
    (BY_NAME, "a query has no field 'n0'"),
]


OF_QUERIES = [(QUERY, *each) for each in OF_A_QUERY]
"""Where each part is sent."""
OF_QUERIES += [(path, *each) for each in reversed(OF_A_QUERY) for path in (BATCH, EXPLAIN)]


@pytest.mark.parametrize(("path", "part", "told"), sample(len(OF_A_QUERY) + 12, OF_QUERIES))
def test_every_part_of_a_query_has_a_limit(client: Client, path: str, part: dict[str, Any], told: str) -> None:
    """Also in a batch, where the other queries are answered."""
    asked = ASKED | part
    if path != BATCH:
        assert told in refusal(client.post(path, json=asked))["detail"]
        return
    answer = client.post(path, json=[{"cube": "shop", **asked}, {"cube": "shop", **ASKED}])
    if answer.status_code == 200:
        problem, cells = answer.json()
        assert told in problem["detail"]
        assert cells["rows"] == [[0]]
    else:
        assert told in refusal(answer)["detail"]


OTHER_BODIES: list[tuple[str, object, str]] = [
    (BATCH, [{}] * 101, "at most 100 queries (`olap.max-batch`)"),
    (BATCH, [{}] * 1_000_000, READ),
    ("/cubes/world/tables/sales/rows", [{"id": VALUES}], "No row ends within 100,000 values"),
    ("/cubes/world/tables/sales/delete", {"where": {"id": VALUES}}, READ),
    ("/backups/nodes/test", {"position": {"version": DEEP}}, NESTED),
    ("/cubes/explain", [{}] * 101, "at most 100 queries (`olap.max-batch`)"),
    ("/cubes/explain", [{}] * 1_000_000, READ),
    (DRILL, {"coordinates": BY_NAME}, ENTRIES),
    (DRILL, {"coordinates": {LONG: 1}}, NAME),
    (DRILL, {"columns": MANY}, "`columns` names at most 1,000"),
    (DRILL, {"columns": [LONG]}, NAME),
    (DRILL, {"columns": MANY[:1_000]}, "n0"),
    (DRILL, {"where": BY_NAME}, ENTRIES),
    (DRILL, BY_NAME, "a drillthrough has no field 'n0'"),
    (PROVE, {"measures": MANY}, "`measures` names at most 1,000"),
    (PROVE, {"measures": [LONG]}, NAME),
    (CHANGE, {"measure": "lines", "from": BY_NAME, "to": {}}, ENTRIES),
    (CHANGE, BY_NAME, "there is no field 'n0'"),
    (VERIFY, BY_NAME, "there is no field 'n0'"),
    (DELETE, {"where": BY_NAME}, ENTRIES),
    (DELETE, {"where": {"id": VALUES}}, READ),
    (DELETE, {"where": {LONG: 1}}, "has no column"),
    (DELETE, BY_NAME, "there is no field 'n0'"),
    (BRANCHES, {"name": LONG}, "'name' has at most 1,000 characters"),
    (BRANCHES, {"name": "b", **BY_NAME}, "there is no field 'n0'"),
    (BRANCHES + "/b/fast-forward", BY_NAME, "there is no field 'n0'"),
    ("/cubes/shop/branches", {"name": LONG}, "'name' has at most 1,000 characters"),
    ("/cubes/shop/branches", {"name": "b", **BY_NAME}, "there is no field 'n0'"),
    ("/cubes/world/distribution/accept", {"node": LONG}, "'node' has at most 1,000 characters"),
    ("/cubes/world/distribution/accept", {"node": "a", **BY_NAME}, "there is no field 'n0'"),
    (MASK, {"level": LONG, "members": []}, "has no level"),
    (MASK, {"level": "item", "members": VALUES}, READ),
    (MASK, BY_NAME, "there is no field 'n0'"),
    (UNMASK, {"level": "item", "members": DEEP}, NESTED),
    (UNMASK, BY_NAME, "there is no field 'n0'"),
    (ROLL_OVER, {"level": "item", "mask": DEEP}, NESTED),
    (ROLL_OVER, {"level": "item", "unmask": VALUES}, READ),
    (LOGGER, VALUES, READ),
    (LOGGER, {"configuredLevel": LONG}, "a"),
    *((path, {"url": LONG}, "larger than 16384 bytes") for path in CLUSTER),
    (ROWS, [BY_NAME], "no such column"),
    (ROWS, [{LONG: 1}], "no such column"),
    (ROWS, [dict.fromkeys(map(str, range(400_000)))], "No row ends within 100,000 values"),
    (ROWS, [{"id": VALUES}], "No row ends within 100,000 values"),
    (ROWS, [{name: 1} for name in MANY], "no such column"),
]


@pytest.mark.parametrize(("path", "body", "told"), OTHER_BODIES)
def test_every_part_of_other_bodies_has_a_limit(client: Client, path: str, body: object, told: str) -> None:
    assert told in refusal(client.post(path, json=body))["detail"]


def test_no_body_is_left_out(client: Client) -> None:
    """A new endpoint needs limits, too."""
    endpoints = client.get("/openapi.json").json()["paths"].items()
    documented = [re.sub("{[^}]*}", "[^/]+", path) for path, methods in endpoints if "requestBody" in str(methods)]
    tried = {QUERY, EXPLAIN, *(path for path, _, _ in OTHER_BODIES)}
    assert [path for path in documented if not any(re.fullmatch(path, each) for each in tried)] == []


@pytest.mark.parametrize(
    ("media_type", "body", "told"),
    [
        ("text/csv", ",".join(MANY[:9_000]) + "\n", "no such column"),
        ("text/csv", "id,item,price\n" + "1," * 200_000 + "\n", "it has 200,000 values, the header 3"),
        ("text/csv", "id," * 50_000 + "id\n", "it has 50,001 columns, at most 10,000 are read"),
        ("text/csv", "id," * 5_000 + "id\n", "the header names it twice"),
        ("application/x-ndjson", json.dumps({"id": VALUES}), "more than 100,000 values"),
        ("application/x-ndjson", '{"id": 1e999999999}', "is not an int64"),
        ("application/json", '[{"id": 1e999999999}]', "is not an int64"),
        ("application/json", '[{"price": 1e999999999}]', "is out of range"),
        ("application/json", '[{"price": 1e-999999999}]', "decimal places"),
        ("application/json", "[" * 100_000, "nested too deeply"),
    ],
    ids=lambda text: text[:40],
)
def test_rows_have_limits_in_every_format(client: Client, media_type: str, body: str, told: str) -> None:
    """A number that would fill the memory when it is written out is none of a column of whole numbers."""
    assert told in refusal(client.post(ROWS, content=body, headers={"Content-Type": media_type}))["detail"]


@pytest.fixture(scope="module")
def repeated() -> pa.Table:
    """Rows that are some hundred bytes as a body and 27 MB in a table, which is more than the limit."""
    return pa.table({"id": pa.array(range(27)), "item": pa.repeat("z" * 1_000_000, 27)})


def parquet(table: pa.Table, **options: Any) -> bytes:
    file = io.BytesIO()
    pq.write_table(table, file, compression="zstd", **options)
    return file.getvalue()


def arrow(table: pa.Table, *, as_file: bool = False) -> bytes:
    file = io.BytesIO()
    options = pa.ipc.IpcWriteOptions(compression="zstd")
    with (pa.ipc.new_file if as_file else pa.ipc.new_stream)(file, table.schema, options=options) as writer:
        writer.write_table(table)
    return file.getvalue()


def viewed() -> pa.Table:
    """Return a table whose texts are all the same piece of memory."""
    views = struct.pack("<i4sii", 1_000_000, b"zzzz", 0, 0) * 27
    buffers = [None, pa.py_buffer(views), pa.py_buffer(b"z" * 1_000_000)]
    return pa.table({"id": pa.array(range(27)), "item": pa.Array.from_buffers(pa.string_view(), 27, buffers)})


PARQUET, ARROW = "application/vnd.apache.parquet", "application/vnd.apache.arrow.stream"


@pytest.mark.parametrize(
    ("media_type", "make"),
    [
        (PARQUET, parquet),
        (PARQUET, lambda table: parquet(table, use_dictionary=False)),
        (PARQUET, lambda table: parquet(table, use_dictionary=False, column_encoding={"item": "DELTA_BYTE_ARRAY"})),
        (ARROW, arrow),
        (ARROW, lambda table: arrow(table, as_file=True)),
        (ARROW, lambda table: arrow(table.set_column(1, "item", table["item"].dictionary_encode()))),
        (ARROW, lambda _: arrow(viewed())),
        (ARROW, lambda _: arrow(pa.table({"item": pa.nulls(10**9)}))),
    ],
    ids=["dictionary", "compressed", "prefixes", "stream", "file", "dictionary in stream", "views", "nulls"],
)
def test_what_expands_is_refused_before_it_does(
    client: Client, repeated: pa.Table, media_type: str, make: Callable[[pa.Table], bytes]
) -> None:
    """The refusal names the setting, and the memory for the rows was never taken."""
    body = make(repeated)
    assert len(body) < 1_100_000
    before = pa.total_allocated_bytes()
    answer = client.post(ROWS, content=body, headers={"Content-Type": media_type})
    told = "rows are larger than 26000000 bytes when they are unpacked (server.max-unpacked-size)"
    assert told in refusal(answer)["detail"]
    assert pa.total_allocated_bytes() <= before


def test_a_workbook_that_expands_is_refused_before_it_does(client: Client) -> None:
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        archive.writestr("xl/workbook.xml", bytes(27_000_000))
    media_type = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
    answer = client.post(ROWS, content=content.getvalue(), headers={"Content-Type": media_type})
    assert "(server.max-unpacked-size)" in refusal(answer)["detail"]


def test_a_long_name_of_a_cube_is_not_repeated_whole(client: Client) -> None:
    answer = client.post(BATCH, json=[{"cube": LONG, **ASKED}])
    assert (answer.json()[0]["code"], len(answer.content) < 100_000) == ("UNKNOWN_CUBE", True)


def test_of_many_problems_the_first_are_reported(client: Client) -> None:
    """To look for what each name was meant to be takes time."""
    problem = refusal(client.post(QUERY, json={"measures": [f"line{i}" for i in range(1_000)]}))
    assert [error["field"] for error in problem["errors"]] == [f"measures[{i}]" for i in range(20)]
    assert problem["errors"][0]["near"] == ["lines"]


def test_rejected_rows_are_bounded_as_refused_ones(client: Client) -> None:
    """Each row has other unknown columns, and all of them are retained for whoever looks for the reason."""
    rows = [{"id": i, f"n{i}": 1} for i in range(11_000)]
    answer = client.post(f"{ROWS}?on-error=reject", json=rows)
    assert (answer.status_code, answer.json()["rejected"]) == (200, 11_000)


def test_signs_inside_of_a_text_are_not_values(client: Client) -> None:
    row = {"id": 77, "item": '\\",[{ü' * 300_000}
    for media_type, body in (("application/json", [row]), ("application/json", row), ("application/x-ndjson", row)):
        assert client.post(ROWS, content=json.dumps(body), headers={"Content-Type": media_type}).json()["rows"] == 1
    assert client.post(DELETE, json={"where": {"item": row["item"]}}).json()["rows"] == 1
