"""Every way in which a viewer reads a cube of any kind stays within the tenant's threads, and within its bytes."""

import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pyarrow as pa
import pytest
from websockets.sync.client import connect

from app_framework import Application
from app_framework._internal.concurrency.tenants import Tenant, working_for
from app_framework.database.engine import result_size
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.engine.query_pool import QueryPool
from app_framework.distribution.protocol.data_cube_requests import read_tenant_header, write_tenant_header
from app_framework.olap.http.routes import FORMATS
from app_framework.security import Principal, ViewerTokens
from tests.olap.access import viewer_shop
from tests.olap.access.viewer_shop import connect_as, prepare

SETTING = "security.viewers.max-response-size"
LIMIT = 200_000
ROWS = 20_000
CUBES = ["sales", "whole", "world"]
"""A local cube, one with parts, and a query cube."""
ALL_PRODUCTS = {"measures": ["revenue"], "levels": ["product"]}


def write_orders(folder):
    lines = (f"{row},alp,2025-03-01T02:00:00Z,p{row:05}{'x' * 50},10,4,private\n" for row in range(10, 10 + ROWS))
    (folder / "orders.csv").write_text(viewer_shop.ORDERS + "".join(lines))


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shops")
    model = viewer_shop.MODEL.replace("[id, created, total]", "[id, created, total, product]")
    runner = prepare(folder, model).properties(
        {SETTING: LIMIT, "database.pool-size": 4, "security.viewers.timeout": "2m"}
    )
    write_orders(folder)
    with pytest.MonkeyPatch.context() as patch, runner.run() as context:
        bay = Principal.viewer("ben", tenant="bay", groups=["customer"], attributes={"shop": ["bay"]})
        patch.setitem(viewer_shop.USERS, "bay", bay)
        yield context


def post(node, user, path, body, form="json"):
    with connect_as(node, user) as client:
        return client.post(f"/cubes/{path}", json=body, headers={"Accept": FORMATS[form]})


def is_refused(response):
    return response.status_code == 413 and SETTING in response.text


@contextmanager
def follow(node, user, cube, query):
    url = node.addresses["http"].replace("http", "ws") + f"/cubes/{cube}/stream"
    with connect(url, additional_headers={"Authorization": f"Bearer {user}"}, max_size=None) as connection:
        connection.send(json.dumps({"type": "register", "id": "a", "query": query}))
        yield connection


@pytest.fixture
def tenants(monkeypatch):
    """List for each job of a pool of queries the name of the tenant against which it counts."""
    found = []
    submit = QueryPool.submit

    def note(self, *args, **kwargs):
        if "tenant" in kwargs:
            found.append(kwargs["tenant"] and kwargs["tenant"].name)
        return submit(self, *args, **kwargs)

    monkeypatch.setattr(QueryPool, "submit", note)
    return found


@pytest.mark.slow
@pytest.mark.parametrize("cube", CUBES)
def test_slow_batches_of_a_tenant_leave_half_of_the_threads(node, cube, monkeypatch):
    held = []
    is_over = threading.Event()

    def hold(read):
        def read_later(self, sql, parameters=(), *args, **kwargs):
            if "SLOW" in f"{sql} {parameters}":
                held.append(threading.get_ident())
                is_over.wait(120)
            return read(self, sql, parameters, *args, **kwargs)

        return read_later

    monkeypatch.setattr(Cursor, "rows", hold(Cursor.rows))
    monkeypatch.setattr(Cursor, "arrow", hold(Cursor.arrow))
    slow = {"cube": cube, "measures": ["revenue"], "where": {"product": {"contains": "SLOW"}}}
    batch = [{**slow, "time-zone": f"+0{hours}:00"} for hours in range(1, 5)]  # so that they share no scan
    with ThreadPoolExecutor(2) as clients:
        try:
            batches = [clients.submit(post, node, user, "query", batch) for user in ("alp", "west")]
            until_s = time.monotonic() + 120
            while len(held) < 2:
                assert time.monotonic() < until_s
                time.sleep(0.01)
            response = post(node, "bay", f"{cube}/query", {"measures": ["revenue"], "timeout": 20})
            assert (response.json().get("rows"), len(held)) == ([[900]], 2)
        finally:
            is_over.set()
        assert all("rows" in result for sent in batches for result in sent.result().json())


@pytest.mark.slow
@pytest.mark.parametrize("cube", CUBES)
def test_every_read_of_a_viewer_counts_for_the_tenant_and_no_other_read(node, cube, tenants):
    query = {"measures": ["revenue"], "levels": ["year"], "limit": 3}
    with follow(node, "alp", cube, query) as first, connect_as(node, "alp") as client:
        assert json.loads(first.recv(120))["type"] == "view"
        responses = [post(node, "alp", f"{cube}/query", query, form) for form in FORMATS]
        responses.append(post(node, "alp", "query", [{"cube": cube, **query}] * 2))
        responses.append(post(node, "alp", f"{'sold' if cube == 'whole' else cube}/drillthrough", {"limit": 1}))
        responses.append(client.get(f"/cubes/{cube}/members", params={"level": "product"}))
        responses.append(client.get("/own/client"))
        assert {response.status_code for response in responses} == {200}
        assert set(tenants) == {"alp"}
        tenants.clear()
        with follow(node, "reader", cube, query) as second:
            assert json.loads(second.recv(120))["type"] == "view"
        assert client.post(
            f"/cubes/{cube}/query", json={**query, "limit": 4}, headers={"Authorization": "Bearer reader"}
        )
        assert set(tenants) == {None}


@pytest.mark.slow
def test_a_commit_runs_each_continuous_query_for_its_own_tenant(node, tenants):
    with (
        follow(node, "alp", "sales", {"measures": ["revenue"]}) as alp,
        follow(node, "root", "sales", {"measures": ["margin"]}) as root,
    ):
        for connection in (alp, root):
            connection.recv(120)
        tenants.clear()
        with connect_as(node, "root") as client:
            row = {"id": 4, "shop": "alp", "created": "2025-03-01T02:00:00Z", "product": "Tea", "total": 1, "cost": 0}
            assert client.post("/database/tables/orders/rows", json=[row]).is_success
        for connection in (alp, root):
            connection.recv(120)
    assert set(tenants) == {"alp", None}


@pytest.mark.slow
@pytest.mark.parametrize("cube", CUBES)
@pytest.mark.parametrize("form", FORMATS)
def test_a_large_result_is_refused_in_every_form_for_viewers_only(node, cube, form):
    assert is_refused(post(node, "alp", f"{cube}/query", ALL_PRODUCTS, form))
    assert post(node, "alp", f"{cube}/query", {**ALL_PRODUCTS, "limit": 2_000}, form).status_code == 200
    if form != "xlsx":  # it takes long
        assert len(post(node, "reader", f"{cube}/query", ALL_PRODUCTS, form).content) > LIMIT
        assert is_refused(post(node, "alp", f"{cube}/query", ALL_PRODUCTS, form))


@pytest.mark.slow
@pytest.mark.parametrize("form", ["json", "csv", "arrow"])
def test_the_limit_holds_for_the_bytes_that_are_sent(node, form):
    def query(count):
        return post(
            node, "alp", "sales/query", {**ALL_PRODUCTS, "define": long, "measures": [*long], "limit": count}, form
        )

    long = {f"third{number}": {"formula": f"revenue / 3 + {number}"} for number in range(8)}
    fits, exceeds = 1, ROWS
    while exceeds - fits > 10:
        middle = (fits + exceeds) // 2
        fits, exceeds = (fits, middle) if is_refused(query(middle)) else (middle, exceeds)
    assert 0.9 * LIMIT < len(query(fits).content) <= LIMIT


@pytest.mark.slow
@pytest.mark.parametrize("cube", CUBES)
def test_the_results_of_a_batch_share_the_limit(node, cube):
    batch = [{"cube": cube, **ALL_PRODUCTS, "limit": count} for count in (ROWS, 1_200, 1_201, 1_202, 1)]
    response = post(node, "alp", "query", batch)
    refused = [result.get("status") == 413 and SETTING in result["detail"] for result in response.json()]
    assert (refused[0], sum(refused[1:4]), refused[4]) == (True, 1, False)
    assert len(response.content) <= LIMIT


@pytest.mark.slow
@pytest.mark.parametrize("cube", CUBES)
def test_members_and_continuous_queries_are_bounded(node, cube):
    with connect_as(node, "alp") as client:
        assert is_refused(client.get(f"/cubes/{cube}/members", params={"level": "product", "limit": 10_000}))
    long = {f"third{number}": {"formula": f"revenue / 3 + {number}"} for number in range(8)}
    # The second one exceeds the limit only as JSON.
    for query in ({"limit": 5_000}, {"limit": 1_200, "define": long, "measures": [*long]}):
        with follow(node, "alp", cube, {**ALL_PRODUCTS, **query}) as connection:
            problem = json.loads(connection.recv(120))["problem"]
        assert (problem["status"], SETTING in problem["detail"]) == (413, True)


@pytest.mark.slow
def test_a_streamed_download_may_be_larger_but_a_workbook_may_not(node):
    assert len(post(node, "alp", "sales/drillthrough", {}).json()["rows"]) > ROWS
    assert len(post(node, "alp", "sales/drillthrough", {}, "csv").text.splitlines()) > ROWS
    assert len(pa.ipc.open_stream(post(node, "alp", "sales/drillthrough", {}, "arrow").content).read_all()) > ROWS
    assert is_refused(post(node, "alp", "sales/drillthrough", {}, "xlsx"))
    assert post(node, "alp", "sales/drillthrough", {"limit": 10}, "xlsx").status_code == 200


@pytest.mark.slow
@pytest.mark.parametrize("cube", ["whole", "world"])
def test_what_parts_and_data_cubes_send_is_bounded_too(node, cube, monkeypatch):
    requests = [
        ("drillthrough", {"order": [{"by": "product"}], "offset": ROWS, "limit": 1}),
        ("query", {**ALL_PRODUCTS, "limit": 1, "offset": ROWS}),
    ]
    if cube == "whole":  # only its parts have rows
        del requests[0]
    assert {post(node, "alp", f"{cube}/{route}", body).status_code for route, body in requests} == {200}
    monkeypatch.setattr(result_size, "TRANSFER_BYTES_MIN", 2 * LIMIT)
    for route, body in requests:
        assert is_refused(post(node, "alp", f"{cube}/{route}", {**body, "limit": 2}))


@pytest.mark.slow
def test_a_node_that_reads_its_copy_for_another_node_keeps_the_limits(distribution, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_orders(tmp_path)
    (tmp_path / "application.yml").write_text(f"""
        database: {{tables: {{orders: {{source: {{csv: orders.csv}}, key: id}}}}}}
        schemas:
          Shop:
            base: orders
            cubes:
              sales: {{dimensions: {{Shop: [shop], Product: [product]}}, measures: {{revenue: {{sum: total}}}}}}
        distribution: {{placement: {{orders: {{nodes: [a], copies: all}}}}}}
        security:
          viewers: {{secret: a-secret-of-0123456789, max-response-size: {LIMIT}}}
          cube-rules: [{{cube: sales, groups: customer, where: {{shop: alp}}, columns: [product]}}]
    """)
    _, without_copy = distribution.cluster(Application("shop"), 2)
    token = without_copy[ViewerTokens].issue("ana", tenant="Ålp & co", groups=["customer"])

    def post(route, body):
        return without_copy.client.post(
            f"/cubes/sales/{route}", json=body, headers={"Authorization": f"Bearer {token}"}
        )

    assert len(post("query", {**ALL_PRODUCTS, "limit": 2}).json()["rows"]) == 2
    assert is_refused(post("query", ALL_PRODUCTS))
    assert post("drillthrough", {}).status_code == 200
    monkeypatch.setattr(result_size, "TRANSFER_BYTES_MIN", 0)
    assert is_refused(post("drillthrough", {}))


@pytest.mark.promise
@pytest.mark.parametrize("tenant", [None, Tenant("Ålp & co\r\n %41", 5), Tenant("\ud800", 1)])
def test_any_name_of_a_tenant_reaches_another_node(tenant):
    with working_for(tenant):
        headers = write_tenant_header()
    assert all(value.isascii() and value.isprintable() for value in headers.values())
    assert read_tenant_header(headers) == tenant
