"""A viewer's token is valid wherever its secret is, until it expires, and only on the routes of the node."""

import json
import logging
import time
from base64 import urlsafe_b64decode, urlsafe_b64encode
from decimal import Decimal
from uuid import UUID

import pytest
from click.testing import CliRunner
from fastapi import APIRouter
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from app_framework import Application, Autowired
from app_framework.cli.program import program
from app_framework.security import ViewerTokens
from app_framework.security.secret import ClusterSecret
from app_framework.testing import Client, ContextRunner
from tests.olap.access.viewer_shop import ALP, connect_as, prepare

OLD, NEW = "the-old-secret-0123456789", "the-new-secret-0123456789"
SHOP = "https://shop.example"
QUERY = {"measures": ["revenue"]}
router = APIRouter()


@router.get("/token")
async def issue_token(tokens: Autowired[ViewerTokens]) -> str:
    return tokens.issue("ana", **ALP)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    settings = {"security.viewers.secret": [NEW, OLD], "server.access-log": True, "server.cors.allowed-origins": SHOP}
    with prepare(tmp_path_factory.mktemp("shops")).properties(settings).run() as context:
        yield context


def issue(secret=NEW, application="shops", **more):
    return ViewerTokens([ClusterSecret(secret)], application).issue("ana", **{**ALP, **more})


def query_with(node, token):
    with connect_as(node, token) as client:
        return client.post("/cubes/sales/query", json=QUERY)


def encode(data):
    return urlsafe_b64encode(data).decode().rstrip("=")


def open_socket(node, token, origin=SHOP):
    url = node.addresses["http"].replace("http", "ws") + "/cubes/sales/stream"
    protocols = ["af.v1", f"af.bearer.{encode(token.encode())}"]
    return connect(url, subprotocols=protocols, origin=origin, additional_headers={"Cookie": "of=the-shop"})


def test_another_process_with_any_of_the_secrets_issues_valid_tokens(node):
    for token in (node[ViewerTokens].issue("ana", **ALP), issue(NEW), issue(OLD)):
        assert query_with(node, token).json()["rows"] == [[30]]
    assert ViewerTokens([ClusterSecret(NEW)], "shops")._read(node[ViewerTokens].issue("ana", **ALP))


@pytest.mark.promise
def test_changed_foreign_and_expired_tokens_are_refused(node):
    prefix, payload, proof = issue().split(".")
    other_shop = encode(urlsafe_b64decode(payload + "==").replace(b'["alp"]', b'["bay"]'))
    expired = issue(lifetime_s=0.001)
    while json.loads(urlsafe_b64decode(expired.split(".")[1] + "=="))["expires_s"] > time.time():
        pass
    wrong = [f"{prefix}.{other_shop}.{proof}", f"{prefix}.{payload}.", f"{prefix}.{payload}", f"{prefix}.", expired]
    for token in (*wrong, issue("another-secret-0123456789"), issue(application="bank")):
        assert query_with(node, token).status_code == 401, token


@pytest.mark.promise
def test_a_token_counts_only_in_the_header_and_only_for_the_node(node):
    token = issue()
    with connect_as(node, token) as client:
        assert client.get("/own/revenue").status_code == 401
        del client.headers["Authorization"]
        assert client.get("/cubes", params={"token": token, "access_token": token}).status_code == 401
        assert client.get("/cubes", headers={"Cookie": f"token={token}"}).status_code == 401


@pytest.mark.parametrize("kind", ["issued", "alp", "reader"])
def test_a_browser_opens_a_websocket_with_a_token_that_no_log_has(node, caplog, kind):
    token = issue() if kind == "issued" else kind
    with caplog.at_level(logging.DEBUG, "app_framework"), open_socket(node, token) as socket:
        assert socket.subprotocol == "af.v1"
        socket.send(json.dumps({"type": "register", "id": "a", "query": QUERY}))
        assert json.loads(socket.recv(timeout=60))["rows"] == [[30]]
        query_with(node, token + "damaged")
    if kind == "issued":
        assert token.split(".")[1] not in caplog.text
        assert encode(token.encode()) not in caplog.text


def test_a_websocket_needs_a_valid_token_and_an_allowed_origin(node):
    for token, origin, status in ((issue(application="bank"), SHOP, 401), (issue(), "https://other.example", 403)):
        with pytest.raises(InvalidStatus) as refusal:
            open_socket(node, token, origin)
        assert refusal.value.response.status_code == status


@pytest.mark.slow
def test_a_websocket_ends_with_its_token(node):
    with open_socket(node, issue(lifetime_s=3)) as socket, pytest.raises(ConnectionClosed) as closed:
        socket.recv(timeout=60)
    assert closed.value.rcvd.code == 4401


def test_attributes_keep_their_values():
    tokens = ViewerTokens([ClusterSecret(NEW)], "shops")
    values = [7, "7", True, Decimal("1.50"), UUID(int=1)]
    viewer = tokens._read(tokens.issue("ana", tenant=7, groups=["a"], attributes={"x": values}, time_zone="+01:00"))
    assert viewer.attributes == {"x": (7, "7", True, "1.50", str(UUID(int=1)))}
    assert (viewer.tenant, viewer.time_zone, viewer.roles) == ("7", "+01:00", frozenset())


@pytest.mark.parametrize(
    "wrong", [*({"lifetime_s": seconds} for seconds in (0, 3601, float("nan"))), {"attributes": {"x": range(1000)}}]
)
def test_no_token_is_too_long_or_lives_too_long(wrong):
    with pytest.raises(ValueError, match="at most"):
        issue(**wrong)


def create_runner(tmp_path, **settings):
    runner = ContextRunner.of(Application("shops", sources=[router])).directory(tmp_path)
    return runner.properties({"server.enabled": False, **settings})


@pytest.mark.slow
def test_the_start_names_the_missing_or_short_secret(tmp_path):
    assert "security.viewers.secret" in str(create_runner(tmp_path).fails())
    assert "security.viewers.secret has 5 bytes" in str(
        create_runner(tmp_path, **{"security.viewers.secret": "short"}).fails()
    )
    assert "ViewerTokens" in str(create_runner(tmp_path, **{"cluster.secret": NEW}).fails())  # nobody has to log in


@pytest.mark.slow
@pytest.mark.parametrize(
    "settings", [{"security.viewers.secret": NEW}, {"cluster.secret": NEW, "security.viewers.timeout": "9s"}]
)
def test_a_secret_alone_makes_the_node_require_a_login(tmp_path, settings):
    with create_runner(tmp_path, **settings).run() as context:
        assert Client(context).get("/studio").status_code == 401
        assert "closed to viewers" in Client(context, token=issue()).get("/studio").text


def test_typescript_gets_only_the_names_of_a_viewer(node, golden):
    """`make check-javascript` checks the client's types with this model."""
    result = CliRunner().invoke(
        program, ["cubes", "--url", node.addresses["http"], "-o", "typescript"], env={"AF_TOKEN": issue()}
    )
    assert result.exit_code == 0, result.output
    golden("model.d.ts", result.stdout)


@pytest.mark.promise
def test_the_audit_lines_of_a_viewer_name_its_tenant(node, caplog):
    token = issue(tenant="Alp Ltd")
    address = node.addresses["http"].replace("http", "ws", 1)
    with caplog.at_level(logging.INFO, "app_framework.audit"):
        with connect(
            f"{address}/cubes/sales/stream", additional_headers={"Authorization": f"Bearer {token}"}
        ) as socket:
            socket.send(json.dumps({"type": "register", "id": "1", "query": QUERY}))
            socket.recv(30)
        with connect_as(node, token) as client:
            client.post("/cubes/sales/query", json=QUERY)
            client.post("/cubes/sales/drillthrough", json={"columns": ["cost"]})
            client.get("/cubes/sales/rules")
            client.get("/cubes", headers={"Authorization": f"Bearer {issue(tenant='Alp Ltd', lifetime_s=1e-9)}"})
            client.post("/cubes/sales/query", json=QUERY, headers={"Authorization": "Bearer reader"})
            client.get("/cubes")  # a line is written after its response
    lines = [record.getMessage() for record in caplog.records if record.name == "app_framework.audit"]
    assert sorted(line.partition(" from=")[0] for line in lines) == [
        *['read user=ana tenant="Alp Ltd"'] * 2,
        "read user=rea",
        *['refused user=ana tenant="Alp Ltd"'] * 3,
    ]
