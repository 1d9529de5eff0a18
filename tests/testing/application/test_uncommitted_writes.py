"""Under `rolled_back`, a login works, and whatever cannot see the rows of the test says why."""

from __future__ import annotations

import asyncio
import sqlite3
from contextlib import closing
from dataclasses import dataclass

import pytest
from fastapi import APIRouter
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncEngine, async_sessionmaker

from app_framework import Autowired, component
from app_framework.security import Authenticator, Principal, UnauthenticatedError, login_watch
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import Client, ContextRunner, rolled_back
from tests.olap.access.ruled_shop import AUTO

pytestmark = pytest.mark.slow
MODEL = """
server.enabled: false
database.tables:
  plain: {source: {sql: select id from orders, every: 1h}, columns: {id: bigint}, key: id}
  viewed: {source: {sql: select id from recent, every: 1h}, columns: {id: bigint}, key: id}
schemas:
  Plain: {base: plain, cubes: {plain: {measures: {rows: {count: "*"}}}}}
  Viewed: {base: viewed, cubes: {viewed: {measures: {rows: {count: "*"}}}}}
"""
router = APIRouter()


@component
@dataclass
class Users(Authenticator):
    sessions: async_sessionmaker
    checks = 0

    async def authenticate(self, authorization: bytes) -> Principal:
        self.checks += 1
        async with self.sessions() as session:
            if authorization.decode().split()[1] not in [*await session.scalars(text("SELECT name FROM users"))]:
                raise UnauthenticatedError("an unknown user")
        return Principal.of("ana", ["reader"])

    async def execute(self, statement: str) -> None:
        async with self.sessions.begin() as session:
            await session.execute(text(statement))


@router.get("/users")
async def count_users(engine: Autowired[AsyncEngine]) -> int:
    for _ in range(10):  # turns of the event loop in which a login could be checked again
        await asyncio.sleep(0)
    async with engine.connect() as connection:
        return await connection.scalar(text("SELECT count(*) FROM users"))


@pytest.fixture(scope="module")
def context(tmp_path_factory):
    file = tmp_path_factory.mktemp("shop") / "shop.db"
    with closing(sqlite3.connect(file)) as database:
        database.executescript(
            "CREATE TABLE users AS SELECT 'ana' AS name; CREATE TABLE orders AS SELECT 1 AS id;"
            "CREATE VIEW recent AS SELECT id FROM orders"
        )
    runner = ContextRunner([*AUTO, SqlAutoConfiguration], sources=[Users, router]).yaml(MODEL)
    with runner.properties({"sql.url": f"sqlite:///{file}"}).run() as running:
        yield running


def count(context, cube, **more):
    return Client(context, token="ana").post(f"/cubes/{cube}/query", json={"measures": ["rows"], **more}).json()


@pytest.mark.parametrize("cube", ["plain", "viewed"])
@pytest.mark.parametrize(
    "write", ["INSERT INTO orders VALUES (2)", 'update main."Orders" set id = 3', "DELETE FROM orders"]
)
def test_a_cube_refuses_once_the_test_has_changed_its_source(context, cube, write):
    with rolled_back(context):
        assert count(context, cube, fresh=True)["rows"] == count(context, cube)["rows"] == [[1]]
        context.call(context[Users].execute(write))
        for answer in (count(context, cube), count(context, cube, fresh=True)):
            assert "Run it without `rolled_back`" in answer["detail"]
    assert count(context, cube)["rows"] == [[1]]


def test_a_login_sees_a_new_user_and_an_engine_says_why_it_does_not(context, caplog, monkeypatch):
    with rolled_back(context):
        context.call(context[Users].execute("INSERT INTO users VALUES ('ben')"))
        assert count(context, "plain", fresh=True)["rows"] == [[1]], "the cube does not read this table"
        monkeypatch.setattr(login_watch, "CHECK_EVERY_S", 0)
        before = context[Users].checks
        assert Client(context, token="ben").get("/users").json() == 1
        assert context[Users].checks == before + 1
    assert "Receive an `async_sessionmaker`" in caplog.text
