"""Clients log in with SCRAM where the stored secret allows it, and every other secret keeps working."""

from __future__ import annotations

import asyncio
import logging
import socket
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import asyncpg
import psycopg
import pytest

from app_framework.boot import ApplicationContext
from app_framework.security import PasswordHash
from app_framework.security.credentials import hash_token
from app_framework.security.password import QUICK
from app_framework.sql_endpoint.protocol.messages import PROTOCOL, message
from tests.sql_endpoint.protocol.psql import psql
from tests.sql_endpoint.protocol.secured_node import MODEL, runner

pytestmark = pytest.mark.slow

TOKEN, HASHED_TOKEN = "a-token-of-a-report-0123456789", "a-token-with-a-hash-0123456789"
UNUSUAL = "Gru\u0308ße,\u00a0\u2168=1"
SECRETS = {
    "sql-endpoint.port": 0,
    "security.users": {
        "ana": {"password": "open sesame", "roles": "reader"},
        "uwe": {"password": UNUSUAL, "roles": "reader"},
        "bob": {"password": str(PasswordHash.of("sesame open", QUICK)), "roles": "reader"},
    },
    "security.tokens": {
        "report": {"token": TOKEN, "roles": "reader"},
        "nightly": {"token": hash_token(HASHED_TOKEN), "roles": "reader"},
    },
}
PROVABLE = [("ana", "open sesame", "ana"), ("uwe", UNUSUAL, "uwe"), ("ana", TOKEN, "report")]
HASHED = [("bob", "sesame open", "bob"), ("nightly", HASHED_TOKEN, "nightly"), ("ana", HASHED_TOKEN, "nightly")]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    with runner(tmp_path_factory.mktemp("scram"), MODEL, **SECRETS).run() as context:
        yield context


def log_in(node: ApplicationContext, user: str, password: str, **options: Any) -> object:
    with psycopg.connect(node.addresses["postgresql"], user=user, password=password, **options) as connection:
        return connection.execute("SELECT current_user").fetchall()[0][0]


@pytest.mark.parametrize(("user", "password", "name"), PROVABLE)
def test_a_plain_secret_is_proved_and_not_sent(node: ApplicationContext, user: str, password: str, name: str) -> None:
    assert log_in(node, user, password, require_auth="scram-sha-256") == name


@pytest.mark.parametrize(("user", "password", "name"), PROVABLE + HASHED)
def test_every_secret_works_with_every_client(node: ApplicationContext, user: str, password: str, name: str) -> None:
    async def with_asyncpg() -> object:
        connection = await asyncpg.connect(node.addresses["postgresql"], user=user, password=password)
        try:
            return await connection.fetchval("SELECT current_user")
        finally:
            await connection.close()

    assert (log_in(node, user, password), asyncio.run(with_asyncpg())) == (name, name)
    address = node.addresses["postgresql"].replace("//", f"//{user}:{quote(password)}@")
    assert psql(address, "SELECT current_user").splitlines()[2].strip() == name


@pytest.mark.parametrize(("user", "password"), [("ana", "wrong"), ("uwe", "open sesame"), ("eve", "open sesame")])
def test_a_wrong_secret_is_refused(node: ApplicationContext, user: str, password: str) -> None:
    with pytest.raises(psycopg.OperationalError, match="Wrong name or password"):
        log_in(node, user, password)


def test_the_method_can_be_required(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with runner(tmp_path, MODEL, **SECRETS, **{"sql-endpoint.authentication": "password"}).run() as node:
        assert log_in(node, "ana", "open sesame", require_auth="password") == "ana"
    with runner(tmp_path, MODEL, **SECRETS, **{"sql-endpoint.authentication": "scram-sha-256"}).run() as node:
        assert log_in(node, "anybody", TOKEN, require_auth="scram-sha-256") == "report"
        for user, password, _ in HASHED:
            with (
                caplog.at_level(logging.INFO, "app_framework.audit"),
                pytest.raises(psycopg.OperationalError, match="cannot check hashed secrets"),
            ):
                log_in(node, user, password, require_auth="scram-sha-256")
        assert "refused login user=bob from=127.0.0.1 by=sql" in caplog.messages


@pytest.mark.parametrize(
    ("mechanism", "first", "final"),
    [
        (b"SCRAM-SHA-256-PLUS", b"n,,n=,r=abc", b""),
        (b"SCRAM-SHA-256", b"p=tls-server-end-point,,n=,r=abc", b""),
        (b"SCRAM-SHA-256", b"n,a=bob,n=,r=abc", b""),
        (b"SCRAM-SHA-256", b"n,,n=,r=" + b"a" * 3000, b""),
        (b"SCRAM-SHA-256", b"n,,n=,r=abc", b"c=biws,r=abc,p=" + b64encode(bytes(32))),
        (b"SCRAM-SHA-256", b"n,,n=,r=abc", b"\xff"),
    ],
    ids=["mechanism", "channel binding", "other user", "too long", "other nonce", "nonsense"],
)
def test_a_broken_exchange_is_refused(node: ApplicationContext, mechanism: bytes, first: bytes, final: bytes) -> None:
    with socket.create_connection(("127.0.0.1", int(node.addresses["postgresql"].rpartition(":")[2])), 30) as client:
        client.sendall(message(b"", PROTOCOL.to_bytes(4), b"user\0ana\0\0"))
        client.sendall(message(b"p", mechanism, b"\0", len(first).to_bytes(4), first) + message(b"p", final))
        with client.makefile("rb") as answer:
            assert b"C08P01\0" in answer.read()
