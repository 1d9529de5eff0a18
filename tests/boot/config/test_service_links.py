"""Kubernetes sets variables for each service; those of a service called `app-server` look like ours."""

from __future__ import annotations

import pytest

from app_framework.boot import ConfigProperties, Field
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

LINKS = {
    "APP_SERVER_PORT": "tcp://10.0.0.1:80",
    "APP_SERVER_PORT_80_TCP": "tcp://10.0.0.1:80",
    "APP_SERVER_PORT_80_TCP_ADDR": "10.0.0.1",
    "APP_SERVER_SERVICE_HOST": "10.0.0.1",
    "APP_SERVER_SERVICE_PORT": "80",
}


def test_they_are_ignored_with_a_word() -> None:
    runner = ContextRunner([WebAutoConfiguration]).environ({**LINKS, "APP_SERVER_ADDRESS": "127.0.0.2"})
    environment = runner.prepare().environment
    assert not environment.contains("server.port")
    assert environment.get("server.address") == "127.0.0.2"
    (warning,) = environment.warnings
    assert "APP_SERVER_PORT" in str(warning.origin)
    assert "Kubernetes" in warning.message


def test_a_port_of_ours_counts() -> None:
    assert (
        ContextRunner([WebAutoConfiguration])
        .environ({"APP_SERVER_PORT": "81"})
        .prepare()
        .environment.get("server.port")
        == 81
    )


class Mail(ConfigProperties, prefix="mail"):
    """Mail."""

    server: str = Field(default="", description="Server.")


def test_a_start_logs_what_is_ignored(caplog: pytest.LogCaptureFixture) -> None:
    environ = {"APP_MAIL_PORT": "tcp://10.0.0.1:25", "APP_ZZZZZZ": "1"}
    with ContextRunner(sources=[Mail]).yaml("mail.server: here").environ(environ).run():
        pass
    (link,) = sorted(each.getMessage() for each in caplog.records if each.levelname == "WARNING")
    assert "environment variable APP_MAIL_PORT: Kubernetes sets it" in link
