"""Logins do not cross the network over plain HTTP, unless the configuration says so."""

import pytest
from starlette.testclient import TestClient

from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.asgi import AsgiApplication
from app_framework.web.autoconfigure import WebAutoConfiguration
from app_framework.web.errors import PlainLoginError
from app_framework.web.serving.encryption import EncryptionGuard, check_encryption

pytestmark = pytest.mark.promise
TOKEN = "0123456789abcdef"
WEB = ContextRunner([SecurityAutoConfiguration, WebAutoConfiguration])
SECURED = WEB.properties({"security.tokens.ops": {"token": TOKEN, "roles": "admin"}})


@pytest.mark.parametrize(
    ("key", "address"),
    [("server.address", "0.0.0.0"), ("server.address", "::"), ("management.server.address", "192.0.2.1")],
)
def test_an_address_beyond_loopback_needs_a_certificate_or_a_decision(key, address):
    runner = SECURED.properties({key: address, "management.server.port": 0})
    with pytest.raises(PlainLoginError, match=f"^{key} is {address} .* Set server.ssl.certificate"):
        check_encryption(runner.prepare().environment)
    for allowing in ({"server.ssl.enabled": False}, {"server.ssl.certificate": "node.pem"}, {key: "localhost"}):
        check_encryption(runner.properties(allowing).prepare().environment)


def test_a_certificate_is_never_ignored():
    failure = WEB.properties({"server.ssl.enabled": False, "server.ssl.certificate": "node.pem"}).fails()
    assert "Remove server.ssl.enabled" in failure.description


@pytest.mark.parametrize(
    ("scheme", "server", "client", "is_refused"),
    [
        ("http", "192.0.2.1", "192.0.2.2", True),
        ("ws", "192.0.2.1", "192.0.2.2", True),
        ("http", "192.0.2.1", "127.0.0.1", True),
        ("http", "0.0.0.0", "192.0.2.2", True),
        ("http", "0.0.0.0", "127.0.0.1", False),
        ("https", "192.0.2.1", "192.0.2.2", False),
        ("wss", "192.0.2.1", "192.0.2.2", False),
        ("http", "::ffff:127.0.0.1", "192.0.2.2", False),
        ("http", "testserver", "testclient", False),
    ],
)
def test_under_another_server_each_connection_decides(scheme, server, client, is_refused):
    scope = {"scheme": scheme, "server": (server, 8000), "client": (client, 40000)}
    assert (EncryptionGuard().find_refusal(scope) is not None) == is_refused


@pytest.mark.parametrize(("settings", "status"), [({}, 403), ({"server.ssl.enabled": False}, 200)])
def test_under_another_server_a_token_is_refused_over_plain_http(settings, status):
    """The test client opens no socket, and reports the address of its URL."""
    runner = SECURED.properties({"server.enabled": False, **settings})
    with TestClient(AsgiApplication(runner.prepare), headers={"Authorization": f"Bearer {TOKEN}"}) as client:
        response = client.get("http://192.0.2.1/openapi.json")
        assert response.status_code == status
        assert ("server.ssl.enabled: false" in response.text) == (status == 403)
        assert client.get("https://192.0.2.1/openapi.json").status_code == 200
