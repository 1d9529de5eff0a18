"""Outgoing connections trust the authorities of the operating system, and name a certificate that they refuse."""

from __future__ import annotations

import ssl
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
import truststore

from app_framework import Application
from app_framework._internal.system import authorities
from app_framework.client import DocumentStore, connect
from app_framework.client.saved_login import ProgramLogin
from app_framework.engines.clickhouse import ClickHouse
from app_framework.engines.engine import EngineSettings
from app_framework.files.remote import find_remote
from app_framework.security.tls import TlsFiles
from app_framework.testing import ContextRunner
from tests.certificates import Certificates

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs the bundle of Linux")]


class Server(HTTPServer):
    """Refuses every request, and counts them."""

    requests = 0


class Refusal(BaseHTTPRequestHandler):
    server: Server

    def do_GET(self) -> None:
        self.server.requests += 1
        self.send_error(403)

    do_POST = do_GET

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def certificates(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Certificates:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    return Certificates.made(tmp_path)


@pytest.fixture
def server(certificates: Certificates) -> Iterator[Server]:
    with Server(("127.0.0.1", 0), Refusal) as server:
        certificates.encrypt(server)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield server
        server.shutdown()


def read_document(url: str) -> None:
    with DocumentStore(url, "Shop", timeout_s=2) as store, store.session() as session:
        session.load("orders/1")


def ping_clickhouse(url: str) -> None:
    with closing(ClickHouse(EngineSettings("warehouse", url.replace("https", "clickhouses")))) as engine:
        engine.ping()


def open_catalog(url: str) -> None:
    table = {"source": {"iceberg": "shop.orders", "catalog": {"uri": url}}}
    runner = ContextRunner.of(Application("shop")).properties({"server.enabled": False, "database.tables.t": table})
    raise LookupError(runner.fails().description)


@pytest.mark.parametrize(
    "call",
    [
        pytest.param(lambda url: connect(url, timeout_s=2), id="client"),
        pytest.param(lambda url: ProgramLogin(url).check(), id="af login"),
        pytest.param(lambda url: find_remote(f"{url}/orders.csv"), id="file"),
        read_document,
        ping_clickhouse,
        open_catalog,
    ],
)
def test_a_server_is_called_only_if_the_system_has_its_authority(
    call: Callable[[str], object], server: Server, certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    url = f"https://127.0.0.1:{server.server_port}"
    with pytest.raises(Exception, match=r"its\s+certificate\s+is\s+not\s+trusted:\s+unable"):
        call(url)
    assert server.requests == 0
    certificates.install(monkeypatch)
    with suppress(Exception):  # the server refuses it
        call(url)
    assert server.requests > 0


def test_a_client_without_tls_loads_no_authorities(monkeypatch: pytest.MonkeyPatch, listening: ContextRunner) -> None:
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", lambda *_: pytest.fail("it takes longer than a query"))
    with listening.run() as context, connect(context.addresses["http"]) as client:
        assert client.nodes == (context.addresses["http"],)


def test_a_continuous_query_trusts_the_system(certificates: Certificates, monkeypatch: pytest.MonkeyPatch) -> None:
    certificates.install(monkeypatch)
    Path("sales.csv").write_text("city,amount\nBonn,3\n")
    model = """
    database: {tables: {sales: {source: {csv: sales.csv}}}}
    schemas: {Shop: {base: sales, cubes: {sales: {dimensions: {Place: [city]}, measures: {amount: {sum: amount}}}}}}
    """
    node = ContextRunner.of(Application("shop")).yaml(model).properties({"server.port": 0, **certificates.settings})
    with (
        node.run() as context,
        connect(context.addresses["http"]) as client,
        client.cubes["sales"].follow(measures=["amount"]) as answers,
    ):
        assert next(iter(answers)) is not None


def test_a_configured_authority_replaces_those_of_the_system(
    certificates: Certificates, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    certificates.install(monkeypatch)
    (tmp_path / "own").mkdir()
    own = Certificates.made(tmp_path / "own").authority
    trusted = TlsFiles(None, authorities=own).client_context().get_ca_certs(binary_form=True)
    assert trusted == [ssl.PEM_cert_to_DER_cert(own.read_text())]
    monkeypatch.setenv("SSL_CERT_FILE", str(own))
    assert authorities.create_system_context().get_ca_certs(binary_form=True) == trusted
    assert {*authorities.create_web_context().get_ca_certs(binary_form=True)} > {*trusted}


def test_macos_checks_with_its_keychain(monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", "darwin")
        context = authorities.create_web_context()
    assert type(context) is truststore.SSLContext
    assert (context.verify_mode, context.check_hostname) == (ssl.CERT_REQUIRED, True)
