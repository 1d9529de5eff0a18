"""The listener that answers a request has the rights of the request's user, also on another node."""

import asyncio
from contextvars import Context
from datetime import date
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import pytest
from fastapi import APIRouter
from pydantic import BaseModel

from app_framework import Application, Autowired, component
from app_framework._internal.current_user import NoUser, acting_as, identify_user
from app_framework.client import AsyncCubes
from app_framework.messaging import Messages, RemoteError, message, on_message
from app_framework.messaging.server import NatsServer
from app_framework.messaging.typed.request_user import USER_HEADER, read_user, write_user
from app_framework.security import Principal
from app_framework.testing import Client, ContextRunner
from tests.messaging.typed.nats_settings import over_nats

SECURITY = {
    "tokens": {
        "alp": {"token": "alp-0123456789abcdef", "roles": "reader", "groups": "a", "attributes": {"shop": "älp"}}
    },
    "access-rules": [{"path": "/**", "role": "anyone", "for": "application"}],
}
CUBE = {"dimensions": {"Shop": ["shop"]}, "measures": {"revenue": {"sum": "total"}}}
router = APIRouter()


@message("revenue.wanted")
class Wanted(BaseModel):
    pass


@component
class Reports:
    def __init__(self, cubes: AsyncCubes) -> None:
        self.cubes = cubes

    @on_message
    async def answer(self, _: Wanted) -> int:
        return (await self.cubes["sales"].query("revenue")).value


@router.get("/async")
async def ask(messages: Autowired[Messages]) -> int:
    return await messages.request(Wanted(), int)


@router.get("/sync")
def ask_in_thread(messages: Autowired[Messages]) -> int:
    return messages.request_sync(Wanted(), int)


@pytest.mark.slow
def test_a_listener_on_another_node_reads_the_rows_of_the_user(shared_server: NatsServer, tmp_path: Path) -> None:
    (tmp_path / "sales.csv").write_text("shop,total\nälp,1\nbay,100\n", encoding="utf-8")
    shared = {**over_nats(shared_server), "server.enabled": False}
    model = {
        "database.tables.sales.source.csv": str(tmp_path / "sales.csv"),
        "schemas": {"Shop": {"base": "sales", "cubes": {"sales": CUBE}}},
        "security": SECURITY | {"cube-rules": [{"cube": "sales", "groups": "a", "where": {"shop": {"user": "shop"}}}]},
    }
    back = ContextRunner.of(Application("reports", sources=[Reports])).properties(shared | model)
    front = ContextRunner.of(Application("shop", sources=[router])).properties(shared | {"security": SECURITY})
    with back.run(), front.run() as node, Client(node, token="alp-0123456789abcdef") as alp, Client(node) as nobody:
        assert [alp.get(path).json() for path in ("/async", "/sync")] == [1, 1]
        assert nobody.get("/async").status_code == 404

        def request() -> int:
            return node[Messages].request_sync(Wanted(), int)

        assert Context().run(request) == 101  # a script
        with pytest.raises(RemoteError):  # a thread that has lost its user
            asyncio.run(asyncio.to_thread(Context().run, request))
        many_groups = ["a", *(str(UUID(int=number)) for number in range(5_000))]
        with acting_as(Principal.viewer("bo", tenant="bay", groups=many_groups, attributes={"shop": ["bay"]})):
            assert request() == 100


@pytest.mark.promise
def test_a_viewer_arrives_with_its_rights_and_its_idempotency_keys() -> None:
    values = [7, True, "a\r\nb", UUID(int=1), Decimal("1.50"), date(2025, 1, 2)]
    viewer = Principal.viewer("ana", tenant=7, groups=["a"], attributes={"x": values}, time_zone="+01:00")
    arrived = read_user(write_user(viewer))
    assert (arrived.tenant, arrived.time_zone, arrived.groups) == ("7", "+01:00", {"a"})
    assert arrived.attributes == {"x": (7, True, "a\r\nb", str(UUID(int=1)), "1.50", "2025-01-02")}
    assert identify_user(arrived) == identify_user(viewer)


@pytest.mark.promise
@pytest.mark.parametrize("text", ["", "{", "{}", "[]", write_user(NoUser.UNKNOWN)[USER_HEADER]])
def test_a_lost_user_or_a_damaged_header_is_not_the_application(text: str) -> None:
    assert read_user({USER_HEADER: text}) is NoUser.UNKNOWN
