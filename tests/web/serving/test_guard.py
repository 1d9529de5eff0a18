"""Foreign pages cannot change anything on a node, with or without security."""

from __future__ import annotations

import socket

import pytest

from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.errors import ForeignRequestError
from app_framework.web.serving.guard import RequestGuard

pytestmark = pytest.mark.slow

OWN = ["localhost:8080", "127.0.0.1", "127.9.9.9:1", "[::1]:8080", "node.localhost", "LOCALHOST.:80", "10.0.0.5:8080"]
UNKNOWN = [
    "evil.example",
    "evil.example:8080",
    "127.0.0.1.evil.example",
    "10.0.0.6",
    "",
    None,
    "localhost@evil",
    "[::2]",
]


@pytest.mark.promise
@pytest.mark.parametrize("host", OWN)
def test_loopback_names_and_the_own_address_are_known_hosts(host: str) -> None:
    """A program on this machine, or one that reached the address we listen on, is served."""
    RequestGuard().check(host, None, "10.0.0.5")


@pytest.mark.parametrize(
    ("own_address", "host"),
    [("fd00::7", "[fd00::7]:8080"), ("fd00::7", "[FD00:0:0::7]"), ("fe80::7%eth0", "[fe80::7]:8080")],
)
def test_an_ipv6_address_is_known_in_every_spelling(own_address: str, host: str) -> None:
    """A socket says its address in one, a client may write another."""
    RequestGuard().check(host, None, own_address)


@pytest.mark.parametrize(
    ("allowed", "host"),
    [
        ("[fd00::7]:8080", "[fd00::7]:8080"),
        ("[fd00::7]", "[fd00::7]:8080"),
        ("fd00:0::7", "[fd00::7]"),
        ("10.0.0.7:8080", "10.0.0.7:8080"),
        ("Shop.Example", "shop.example.:443"),
    ],
)
def test_allowed_hosts_are_names_and_addresses_with_or_without_a_port(allowed: str, host: str) -> None:
    """As they stand in URLs."""
    RequestGuard([allowed]).check(host, None, "127.0.0.1")


@pytest.mark.promise
def test_an_allowed_port_is_that_port_only() -> None:
    """Another server of the same machine is not this one."""
    for allowed in ("[fd00::7]:8080", "shop.example:8080"):
        with pytest.raises(ForeignRequestError):
            RequestGuard([allowed]).check(allowed.replace("8080", "8081"), None, "127.0.0.1")


@pytest.mark.promise
@pytest.mark.parametrize("host", UNKNOWN)
def test_any_other_host_is_unknown(host: str | None) -> None:
    """A name that its owner points at 127.0.0.1 (DNS rebinding) gives itself away in Host."""
    with pytest.raises(ForeignRequestError) as caught:
        RequestGuard().check(host, None, "10.0.0.5")
    assert caught.value.header == "Host"


@pytest.mark.promise
@pytest.mark.parametrize(
    ("origin", "host"),
    [
        ("http://localhost:8080", "127.0.0.1:8080"),
        ("http://127.0.0.1:8080", "localhost:8080"),
        ("http://localhost", "localhost:80"),
        ("https://studio.example", "localhost:8080"),
        ("https://studio.example:8443", "studio.example"),
    ],
)
def test_pages_of_this_node_and_of_allowed_hosts_are_no_foreigners(origin: str, host: str) -> None:
    """The same port under any loopback name is this node; an allowed name is on any port."""
    RequestGuard(["studio.example"]).check(host, origin, "127.0.0.1")


@pytest.mark.promise
@pytest.mark.parametrize(
    "origin",
    ["https://evil.example", "null", "", "http://localhost:3000", "http://127.0.0.1", "file://", "localhost:8080"],
)
def test_pages_of_other_origins_are_foreign(origin: str) -> None:
    """Another server on this machine is another origin, as for the browser."""
    with pytest.raises(ForeignRequestError) as caught:
        RequestGuard().check("localhost:8080", origin, "127.0.0.1")
    assert caught.value.header == "Origin"


@pytest.mark.promise
def test_a_foreign_page_gets_403_before_anything_is_done(web: ContextRunner) -> None:
    """Unsafe methods are refused, on routes that exist and on those that do not."""
    with web.run() as context, Client(context) as client:
        for path in ("/cubes/x/query", "/nothing"):
            answer = client.post(path, headers={"Origin": "https://evil.example"})
            assert (answer.status_code, answer.json()["code"]) == (403, "FORBIDDEN")
            assert answer.json()["errors"][0]["field"] == "Origin"
        assert client.post("/nothing", headers={"Host": "evil.example"}).json()["errors"][0]["field"] == "Host"
        assert client.post("/nothing", headers={"Origin": "http://127.0.0.1"}).status_code == 404


PROBES = {"management.endpoint.health.probes.add-additional-paths": True}


@pytest.mark.parametrize("method", ["GET", "HEAD", "OPTIONS"])
def test_without_users_an_unknown_host_reads_nothing(web: ContextRunner, method: str) -> None:
    """A page whose name leads to 127.0.0.1 would get the response (DNS rebinding)."""
    with web.run() as context, Client(context) as client:
        for path in ("/studio", "/openapi.json", "/api/cluster", "/assets/studio.css", "/nothing"):
            answer = client.request(method, path, headers={"Host": "evil.example"})
            assert answer.status_code == 403, path
        told = client.get("/studio", headers={"Host": "evil.example:8080"}).json()
        assert (told["code"], told["errors"][0]["field"]) == ("FORBIDDEN", "Host")
        assert "'evil.example:8080'" in told["detail"]
        assert "server.allowed-hosts" in told["detail"]


def test_a_probe_comes_under_any_name(web: ContextRunner) -> None:
    """That of a service, or the address of a pod."""
    with web.properties(PROBES).run() as context, Client(context) as client:
        for host in ("shop.default.svc", "10.0.0.7:8080"):
            for path in ("/actuator/health", "/actuator/health/liveness", "/livez", "/readyz"):
                assert client.get(path, headers={"Origin": "https://evil.example", "Host": host}).status_code == 200


def test_the_name_of_the_machine_is_known(web: ContextRunner) -> None:
    """People and other nodes use it."""
    with web.run() as context, Client(context) as client:
        assert client.get("/api/cluster", headers={"Host": f"{socket.gethostname()}:8080"}).status_code == 200


def test_a_name_to_listen_on_is_known(web: ContextRunner) -> None:
    """Other nodes call this one by it."""
    with web.properties({"server.address": "node-a.lan"}).run() as context, Client(context) as client:
        assert client.get("/api/cluster", headers={"Host": "node-a.lan:8080"}).status_code == 200


def test_another_node_is_no_exception(web: ContextRunner) -> None:
    """Nodes send `Host: localhost`, so `--peer node-a.example:8080` works, and a page under a foreign name does not."""
    with web.run() as context, Client(context) as client:
        for host, status in (("localhost", 503), ("node-a.example:8080", 403)):
            assert client.post("/api/cluster/peer/hello", json={}, headers={"Host": host}).status_code == status


def test_a_page_of_another_site_may_link_here(web: ContextRunner) -> None:
    """A browser that follows a link sends no origin."""
    with web.run() as context, Client(context) as client:
        assert client.get("/studio", headers={"Referer": "https://other.example/"}).status_code == 200


def test_with_users_any_host_may_be_read(web: ContextRunner) -> None:
    """A foreign page has no credentials for the name it came under."""
    user = {"security.users.ana": {"password": "ana-pass-1234", "roles": ["reader"]}}
    with web.auto(SecurityAutoConfiguration).properties(user).run() as context, Client(context) as client:
        headers = {"Host": "shop.example"}
        assert client.get("/studio", headers=headers).status_code == 401
        assert client.get("/studio", headers=headers, auth=("ana", "ana-pass-1234")).status_code == 200


def test_allowed_hosts_are_configured(web: ContextRunner) -> None:
    """`server.allowed-hosts` opens the node to further names."""
    with web.properties({"server.allowed-hosts": ["cubes.example"]}).run() as context, Client(context) as client:
        headers = {"Origin": "https://cubes.example", "Host": "cubes.example"}
        assert client.post("/nothing", headers=headers).status_code == 404
        assert client.get("/studio", headers=headers).status_code == 200
