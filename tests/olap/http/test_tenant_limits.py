"""No tenant and no restricted user can take the streams, connections or queries of the others."""

import asyncio
import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from uuid import uuid4

import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from app_framework._internal.concurrency.shared_places import Holder, NoPlaceError, SharedPlaces
from app_framework.database import Database
from app_framework.olap import Cube
from app_framework.security import ViewerTokens
from app_framework.security.properties import ViewerProperties
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until
from app_framework.web import WebApp
from app_framework.web.errors import TenantLimitError
from app_framework.web.serving.tenant_limits import TenantLimits
from tests.olap.access.ruled_shop import AUTO
from tests.olap.access.viewer_shop import connect_as

MODEL = """
server: {port: 0, streams.max-connections: 8}
database:
  max-streams: 8
  tables: {notes: {source: {csv: notes.csv}}}
schemas:
  App:
    base: notes
    cubes:
      notes: {dimensions: {Kind: [kind], Note: [note]}, measures: {n: {count: "*"}}}
security:
  viewers: {secret: a-secret-of-0123456789, timeout: 5m, max-connections: 3}
  tokens:
    greedy: {token: greedy-0123456789, roles: reader, groups: customer}
    modest: {token: modest-0123456789, roles: reader, groups: customer}
    worker: {token: worker-0123456789, roles: reader, groups: staff}
  cube-rules:
    - {cube: notes, groups: staff}
    - {cube: notes, groups: customer, where: {kind: open}, columns: [note]}
"""
ARROW = "application/vnd.apache.arrow.stream"
ALL_NOTES = {"measures": ["n"], "levels": ["note"]}


class Occupant:
    def __init__(self, active_s=0.0):
        self.active_s = active_s


@pytest.mark.promise
def test_only_a_restricted_holder_of_more_than_half_loses_its_longest_idle_place():
    places = SharedPlaces()
    greedy = [Occupant(active_s) for active_s in (3, 1, 2, 4)]
    assert [places.add(occupant, Holder("greedy"), 4) for occupant in greedy] == [None] * 4
    with pytest.raises(NoPlaceError):
        places.add(Occupant(), Holder("greedy"), 4)
    assert [places.add(Occupant(), Holder("other"), 4), places.add(Occupant(), None, 4)] == greedy[1:3]
    with pytest.raises(NoPlaceError):
        places.add(Occupant(), None, 4)


@pytest.mark.promise
def test_queries_of_a_tenant_wait_in_a_bounded_queue_that_leaves_nothing_behind():
    async def run():
        limits = TenantLimits(ViewerProperties())
        tasks = [asyncio.create_task(limits.admit("a", "POST", "/cubes/query", print)) for _ in range(51)]
        (await limits.admit("b", "POST", "/cubes/query", print)).release()
        await asyncio.wait([tasks[-1]])
        assert isinstance(tasks.pop().exception(), TenantLimitError)
        assert sum(task.done() for task in tasks) == 2
        tasks.pop(5).cancel()
        for task in tasks:
            (await task).release()
        assert not limits._tenants

    asyncio.run(run())


def start_node(folder, **settings):
    # Far more than the buffers of a connection, and than the first two batches of Arrow.
    (folder / "notes.csv").write_text("kind,note\n" + "".join(f"open,n{row:0120}\n" for row in range(200_000)))
    (folder / "application.yml").write_text(MODEL)
    return ContextRunner(AUTO).directory(folder).properties(settings).run()


@pytest.fixture(scope="module")
def shared_node(tmp_path_factory):
    with start_node(tmp_path_factory.mktemp("notes")) as context:
        yield context


@pytest.fixture
def node(shared_node):
    yield shared_node
    requests = shared_node[WebApp].open_requests
    wait_until(lambda: not len(requests) and not requests.sockets and not shared_node[Database].streams)


def wait_until(condition):
    asyncio.run(until(condition, timeout_s=120))


def find_token(node, user):
    """Return the token of a configured user, or of a new viewer of a tenant with a capital letter."""
    if user.islower():
        return f"{user}-0123456789"
    return node[ViewerTokens].issue(str(uuid4()), tenant=user, groups=["customer"])


def stall(stack, node, user, route="drillthrough", body=None, accept="text/csv"):
    """Begin a download, read only its status, and return that with the connection."""
    content = json.dumps({"timeout": "24h", **(body or {})})
    connection = stack.enter_context(closing(socket.socket()))
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    connection.settimeout(120)
    connection.connect(("127.0.0.1", int(node.addresses["http"].rsplit(":", 1)[1])))
    head = f"POST /cubes/notes/{route} HTTP/1.1\r\nHost: 127.0.0.1\r\nAccept: {accept}\r\n"
    head += f"Authorization: Bearer {find_token(node, user)}\r\nContent-Length: {len(content)}"
    connection.sendall(f"{head}\r\n\r\n{content}".encode())
    return int(connection.recv(12).split()[1]), connection


def read_page(node, user):
    with connect_as(node, find_token(node, user)) as client:
        return client.post("/cubes/notes/drillthrough", json={"limit": 1})


def breaks_off(connection):
    """Return whether a response ends without its last chunk."""
    end = b""
    with suppress(ConnectionResetError):
        while not end.endswith(b"\r\n0\r\n\r\n") and (piece := connection.recv(1 << 20)):
            end = (end + piece)[-10:]
    return not end.endswith(b"\r\n0\r\n\r\n")


@pytest.mark.slow
def test_a_tenant_has_two_streams_and_all_viewers_have_half(node):
    with ExitStack() as stack:
        assert [stall(stack, node, "Alp")[0] for _ in range(3)] == [200, 200, 429]
        assert "security.viewers.max-streams" in read_page(node, "Alp").text
        assert stall(stack, node, "Bay")[0] == 200
        assert stall(stack, node, "Cove", "query", ALL_NOTES, ARROW)[0] == 200
        assert "half of `database.max-streams`" in read_page(node, "Dale").text
        assert stall(stack, node, "Dale", "query", ALL_NOTES, ARROW)[0] == 429
        assert read_page(node, "worker").status_code == 200


@pytest.mark.slow
@pytest.mark.parametrize(("holder", "status"), [("greedy", 200), ("worker", 429)])
def test_another_user_ends_a_stream_of_a_restricted_user_who_has_all(node, holder, status):
    with ExitStack() as stack:
        downloads = [stall(stack, node, holder) for _ in range(9)]
        assert [found for found, _ in downloads] == [200] * 8 + [429]
        assert read_page(node, "modest").status_code == status
        wait_until(lambda: len(node[Database].streams) == (7 if status == 200 else 8))
        if status == 200:
            assert any(breaks_off(connection) for _, connection in downloads[:8])


def follow(stack, node, user):
    url = node.addresses["http"].replace("http", "ws") + "/cubes/notes/stream"
    try:
        return stack.enter_context(
            connect(url, additional_headers={"Authorization": f"Bearer {find_token(node, user)}"})
        )
    except InvalidStatus as refusal:
        return refusal.response.body.decode()


def read_view(connection, **query):
    connection.send(json.dumps({"type": "register", "id": json.dumps(query), "query": {"measures": ["n"], **query}}))
    return json.loads(connection.recv(timeout=120))


@pytest.mark.slow
def test_connections_count_by_tenant_and_viewers_have_half(node):
    with ExitStack() as stack:
        first, *_ = (follow(stack, node, "Alp") for _ in range(3))
        assert "security.viewers.max-connections" in follow(stack, node, "Alp")
        assert all(read_view(follow(stack, node, "Bay"))["rows"] for _ in range(2))
        with pytest.raises(ConnectionClosed):  # Alp had three of four
            first.recv(timeout=120)
        assert "half of server.streams.max-connections" in follow(stack, node, "Cove")
        assert read_view(follow(stack, node, "worker"))["rows"]


@pytest.mark.slow
def test_another_user_ends_the_longest_idle_connection_of_a_restricted_user(node):
    with ExitStack() as stack:
        used, idle, *_ = (follow(stack, node, "greedy") for _ in range(8))
        assert "server.streams.max-connections" in follow(stack, node, "greedy")
        read_view(used)
        assert read_view(follow(stack, node, "modest"))["rows"]
        with pytest.raises(ConnectionClosed) as closed:
            idle.recv(timeout=120)
        assert closed.value.rcvd.code == 1013
        assert read_view(used, limit=1)["rows"]


@pytest.fixture
def held_queries(monkeypatch):
    """Hold the queries with `limit: 7` or more until the test ends, and list them."""
    held = []
    is_over = threading.Event()
    run = Cube.query

    async def query(self, request):
        if 7 <= (request.limit or 0) < 100:
            held.append(request)
            await until(is_over.is_set, timeout_s=600)
        return await run(self, request)

    monkeypatch.setattr(Cube, "query", query)
    yield held, is_over
    is_over.set()


@pytest.mark.slow
def test_slow_queries_of_a_tenant_leave_the_others_alone(node, held_queries):
    held, is_over = held_queries

    def query(user, limit):
        with connect_as(node, find_token(node, user)) as client:
            return client.post("/cubes/notes/query", json={"measures": ["n"], "limit": limit, "timeout": "24h"})

    with ExitStack() as stack, ThreadPoolExecutor(6) as pool:
        stack.callback(is_over.set)
        waiting = [pool.submit(query, "Alp", limit) for limit in range(7, 13)]
        connection = follow(stack, node, "Alp")
        for limit in range(20, 26):
            connection.send(
                json.dumps({"type": "register", "id": str(limit), "query": {"measures": ["n"], "limit": limit}})
            )
        wait_until(lambda: len(held) >= 3 and len(node[WebApp].open_requests) == 6)
        try:
            assert query("Bay", 1).status_code == 200
            assert read_view(follow(stack, node, "Bay"))["rows"]
            assert [request.timeout for request in held] == [300] * 3
        finally:
            is_over.set()
        assert [future.result().status_code for future in waiting] == [200] * 6


@pytest.mark.slow
def test_a_tenant_gets_its_places_back_after_the_timeout(tmp_path, held_queries, caplog):
    with start_node(tmp_path, **{"security.viewers.timeout": "4s"}) as node, ExitStack() as stack:
        status, connection = stall(stack, node, "Alp")
        assert status == 200
        with connect_as(node, find_token(node, "Alp")) as client:
            response = client.post("/cubes/notes/query", json={"measures": ["n"], "limit": 7})
        assert (response.status_code, "security.viewers.timeout" in response.text) == (504, True)
        wait_until(lambda: not node[WebApp].settings.tenant_limits._tenants)
        connection.settimeout(120)
        assert breaks_off(connection)
    assert "Traceback" not in caplog.text
