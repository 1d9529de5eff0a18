"""What a table of rows needs: pages, a search, and downloads with captions, in every kind of cube."""

import csv
import io
from zipfile import ZipFile

import pytest

from app_framework.client import Cubes, connect
from app_framework.olap.http.workbook import XLSX
from app_framework.testing import Client, ContextRunner
from tests.olap.access.ruled_shop import AUTO

NAMES = ["Green TEA", "steam", "ΟΔΟΣ", "İzmir", "Ärmel", "50%_off", "a'b\\", None]
ROWS = [
    {"id": row, "name": NAMES[row % 8], "size": row % 3, "weight": [0.5, None][row % 2], "tags": [row % 5]}
    for row in range(60)
]
MODEL = """
server.port: 0
database:
  tables:
    new: {columns: &columns {id: bigint, name: text, size: bigint, weight: double, tags: "bigint[]", age: text}}
    old: {columns: *columns}
    both: {columns: *columns}
schemas:
  Shop:
    base: both
    cubes:
      plain: &cube
        dimensions: {Name: [name], Size: [size], Age: [age]}
        measures: {items: {count: "*"}, last: {max: name}}
      whole:
        parts: {young: {<<: *cube, base: new}, aged: {<<: *cube, base: old, measures: {olds: {count: "*"}}}}
  Old: {base: old, cubes: {of_old: *cube}}
distribution:
  data-cubes: {plain: {application: shop}}
  query-cubes: {world: {applications: {shop: {distributing-levels: [name]}}}}
"""
KINDS = ["plain", "whole", "world"]


@pytest.fixture(scope="module")
def node():
    with ContextRunner(AUTO).yaml(MODEL).run() as context:
        for table, rows in (("both", ROWS), ("new", ROWS[::2]), ("old", ROWS[1::2])):
            Client(context).post(f"/database/tables/{table}/rows", json=rows).raise_for_status()
        yield context


@pytest.fixture(scope="module")
def client(node):
    return Client(node)


def read_rows(client, cube, **body):
    return client.post(f"/cubes/{cube}/drillthrough", json=body).raise_for_status().json()


@pytest.mark.slow
@pytest.mark.parametrize("cube", KINDS)
@pytest.mark.parametrize("columns", [["tags", "weight", "id"], []])
def test_pages_have_each_row_once_although_the_order_has_ties(client, cube, columns):
    order = [{"by": "size", "descending": True}]
    pages = [read_rows(client, cube, columns=columns, order=order, limit=7, offset=at) for at in range(0, 70, 7)]
    ids = [row[2 if columns else 0] for page in pages for row in page["rows"]]
    ties = (lambda row: (row["tags"], row["weight"] is None, row["id"])) if columns else (lambda row: row["id"])
    assert ids == [row["id"] for row in sorted(ROWS, key=lambda row: (-row["size"], ties(row)))]
    assert {page["count"] for page in pages} == {60}


@pytest.mark.parametrize("cube", KINDS)
def test_an_offset_needs_neither_an_order_nor_a_limit(client, cube):
    assert read_rows(client, cube, columns=["id"], offset=57)["rows"] == [[57], [58], [59]]
    assert read_rows(client, cube, columns=["id"], offset=2**63 - 1, limit=2**63 - 1)["rows"] == []
    assert read_rows(client, cube, columns=["id"], offset=0, where={"name": "none"})["rows"] == []
    for wrong in (-1, 1.5, "1", True):
        assert client.post(f"/cubes/{cube}/drillthrough", json={"offset": wrong}).status_code == 400


@pytest.mark.slow
@pytest.mark.parametrize("cube", KINDS)
@pytest.mark.parametrize(
    ("text", "found"),
    {"tEa": [0, 1], "δοσ": [2], "IZ": [3], "äR": [4], "%": [5], "_": [5], "'b\\": [6], "": range(7), "x": []}.items(),
)
def test_contains_ignores_case_and_has_no_wildcards(client, cube, text, found):
    where = {"name": {"contains": text}}
    expected = sorted(NAMES[at] for at in found)
    query = {"measures": ["items", "olds"] if cube == "whole" else ["items"], "levels": ["name"]}
    for filters in ({"where": where}, {"any": [where, {"size": 9}]}):
        assert [row[0] for row in client.post(f"/cubes/{cube}/query", json=query | filters).json()["rows"]] == expected
    assert read_rows(client, cube, where=where)["count"] == sum(row["name"] in expected for row in ROWS)


def test_contains_works_wherever_a_query_has_filters(client):
    def read(**query):
        return client.post("/cubes/plain/query", json=query).json()

    tea = {"contains": "TEA"}
    assert len(read(measures=["last"], levels=["name"], having={"last": tea})["rows"]) == 2
    assert read(measures=["x"], define={"x": {"filter": "items", "where": {"name": tea}}})["rows"] == [[16]]
    assert read(measures=["items"], levels=["@branch"], where={"@branch": {"contains": "AST"}})["rows"] == [
        ["master", 60]
    ]
    assert client.get("/cubes/plain/query?measures=items&where.name.contains=50").json()["rows"] == [[7]]
    for where in ({"size": tea}, {"name": {"contains": 5}}, {"name": {"contains": "a", "prefix": "a"}}):
        assert read(measures=["items"], where=where)["status"] == 400
    assert client.post("/database/tables/both/delete", json={"where": {"name": tea}}).status_code == 400


@pytest.mark.parametrize(
    ("route", "body"),
    [("drillthrough", {"columns": ["name", "size"]}), ("query", {"measures": ["items"], "levels": ["name", "size"]})],
)
def test_downloads_have_captions(client, route, body):
    def download(captions, accept):
        return client.post(f"/cubes/plain/{route}", json=body | {"captions": captions}, headers={"Accept": accept})

    for caption in ('Name, "long"', "=1+1", "size"):  # each has a cached response of its own
        header = next(csv.reader(io.StringIO(download({"name": caption}, "text/csv; formulas=text").text)))
        assert header[:2] == [caption.replace("=", "'="), "size"]
    assert "Größe" in read_sheet(download({"size": "Größe"}, XLSX).content)
    assert download({"nmae": "x"}, "text/csv").json()["errors"][0]["near"] == ["name"]
    for captions, accept in (({"name": 1}, "text/csv"), (["x"], "text/csv"), ({"name": "x"}, "application/json")):
        assert download(captions, accept).status_code == 400


def read_sheet(workbook):
    return ZipFile(io.BytesIO(workbook)).read("xl/worksheets/sheet1.xml").decode()


def test_python_has_the_same(node):
    with connect(node.addresses["http"]) as remote:
        check_python(remote.cubes["plain"])
    check_python(node[Cubes]["plain"])


def check_python(cube):
    assert [list(row) for row in cube.drillthrough(columns=["id"], offset=58).rows] == [[58], [59]]
    assert "Größe" in read_sheet(cube.drillthrough_xlsx(columns=["size"], captions={"size": "Größe"}))
    assert "Größe" in read_sheet(cube.query_xlsx("items", "size", captions={"size": "Größe"}))
