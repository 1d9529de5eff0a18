"""Cookies, WebSockets, streams and SQL connections end with the login that they belong to."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import httpx
import psycopg
import pytest
from click.testing import CliRunner
from fastapi import APIRouter
from starlette.responses import StreamingResponse
from starlette.websockets import WebSocket
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from app_framework.boot import ApplicationContext, component
from app_framework.cli.program import program
from app_framework.client.saved_login import ProgramLogin
from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.errors import ServiceUnavailableError
from app_framework.login.browser_sessions import BrowserSessions
from app_framework.login.session import Session
from app_framework.login.session_records import SessionDetails, SessionRecord
from app_framework.security import Authenticator, Principal, UnauthenticatedError, login_watch
from app_framework.sql_endpoint.autoconfigure import SqlEndpointAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until
from tests.login import own_users
from tests.login.fake_provider import LOGOUT, Behaviour, FakeProvider, fake_provider
from tests.login.openid_login import GROUPS, is_logged_in, log_in, new_browser, runner
from tests.login.program_access import ANA, allow_program

SETTINGS = {
    "security.roles.writer": ["workers"],
    "sql-endpoint.port": 0,
    "security.access-rules": [{"path": "/own/**", "role": "reader"}],
}
router = APIRouter(prefix="/own")


@router.websocket("/socket")
async def ignore_the_client(socket: WebSocket) -> None:
    await socket.accept()
    await asyncio.Event().wait()


@router.get("/events")
async def send_events() -> StreamingResponse:
    async def events() -> AsyncIterator[str]:
        yield "data: 1\n\n"
        await asyncio.Event().wait()

    return StreamingResponse(events(), media_type="text/event-stream")


@router.get("/poll")
async def wait_for_news() -> None:
    await asyncio.Event().wait()


@router.post("/change")
async def change_slowly() -> str:
    await asyncio.sleep(10 * login_watch.CHECK_EVERY_S)
    return "done"


@pytest.fixture(autouse=True)
def quick_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(login_watch, "CHECK_EVERY_S", 0.05)


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[FakeProvider, ApplicationContext]]:
    with fake_provider() as provider:
        node = runner(
            tmp_path_factory.mktemp("node"), provider, SqlEndpointAutoConfiguration, DocumentsAutoConfiguration
        )
        with node.properties(SETTINGS).sources(router).run() as context:
            yield provider, context


@pytest.fixture
def node(running: tuple[FakeProvider, ApplicationContext]) -> ApplicationContext:
    return running[1]


@pytest.fixture
def provider(running: tuple[FakeProvider, ApplicationContext]) -> FakeProvider:
    running[0].says = Behaviour()
    return running[0]


@pytest.fixture
def browser(node: ApplicationContext) -> Iterator[httpx.Client]:
    with new_browser(node.addresses["http"]) as client:
        yield client


def connect_sql(node: ApplicationContext, token: str) -> psycopg.Connection:
    port = urlsplit(node.addresses["postgresql"]).port
    return psycopg.connect(host="127.0.0.1", port=port, user="any", password=token, autocommit=True)


@contextmanager
def connections_that_end(node: ApplicationContext, token: str) -> Iterator[psycopg.Connection]:
    """Open a connection of each kind, and check after the block that all of them end."""
    url, headers = node.addresses["http"], {"authorization": f"Bearer {token}"}
    with ExitStack() as stack:
        sql = stack.enter_context(connect_sql(node, token))
        sockets = [
            stack.enter_context(connect(url.replace("http", "ws") + path, additional_headers=headers))
            for path in ("/cubes/till/stream", "/own/socket")
        ]
        events = stack.enter_context(httpx.stream("GET", f"{url}/own/events", headers=headers, timeout=30))
        yield sql
        assert events.read() == b"data: 1\n\n"
        for socket in sockets:
            with pytest.raises(ConnectionClosed, match="4401"):
                socket.recv(timeout=30)

        def is_closed() -> bool:
            try:
                sql.execute("SELECT 1")
            except psycopg.OperationalError:
                return True
            return False

        asyncio.run(until(is_closed))


@pytest.mark.slow
def test_connections_end_when_their_token_expires(
    node: ApplicationContext, provider: FakeProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    """At its time, although new requests get a minute for different clocks. The token is as large as Entra's."""
    with connect_sql(node, provider.access_token(groups=GROUPS)) as sql:
        assert sql.execute("SELECT MEASURE(sold) FROM till").fetchall() == [(0,)]
    with monkeypatch.context() as patched, connections_that_end(node, provider.access_token(exp=time.time() + 100)):
        patched.setattr(login_watch, "time", type("Later", (), {"time": staticmethod(lambda: time.time() + 100)}))


@pytest.mark.slow
def test_a_waiting_read_ends_and_an_accepted_change_does_not(browser: httpx.Client, provider: FakeProvider) -> None:
    def headers() -> dict[str, str]:
        return {"authorization": f"Bearer {provider.access_token(exp=time.time() + 0.3)}", "accept": "*/*"}

    assert browser.post("/own/change", headers=headers()).json() == "done"
    late = headers() | {"authorization": f"Bearer {provider.access_token(exp=time.time() - 59)}"}
    assert browser.get("/own/poll", headers=late).status_code == 401


@pytest.mark.acceptance
def test_a_worker_that_waits_for_documents_ends_with_its_token(browser: httpx.Client, provider: FakeProvider) -> None:
    admin = ("ben", "ben-pass-1234")
    browser.post("/databases", json={"name": "Notes"}, auth=admin).raise_for_status()
    browser.post("/databases/Notes/subscriptions", json={"name": "all", "collection": "Notes"}, auth=admin)
    headers = {"authorization": f"Bearer {provider.access_token(exp=time.time() + 2, groups=['workers'])}"}
    answer = browser.post(
        "/databases/Notes/subscriptions/all/batch", json={"worker": "a", "wait": "20s"}, headers=headers
    )
    assert (answer.status_code, "a login that has ended" in answer.text) == (401, True)


def test_the_token_of_af_login_works_for_sql_until_the_logout(
    node: ApplicationContext, browser: httpx.Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    url = node.addresses["http"]
    assert CliRunner().invoke(program, ["login", url, "--print-token"]).exit_code != 0
    browser.post("/login", data=ANA)
    begun = ProgramLogin(url)
    page = browser.post("/login/cli", data={"challenge": httpx.URL(begun.url).params["challenge"]})
    begun.finish(re.findall(r'data-testid="code">([^<]+)<', page.text)[0])
    token = CliRunner().invoke(program, ["login", url, "--print-token"]).output.strip()
    with connections_that_end(node, token) as sql:
        assert sql.execute("SELECT current_user").fetchall() == [("ana",)]
        CliRunner().invoke(program, ["logout", url])
    with pytest.raises(psycopg.OperationalError, match="Wrong name or password"):
        connect_sql(node, token)
    assert is_logged_in(browser)


@pytest.mark.slow
@pytest.mark.parametrize("groups", [["sales"], GROUPS], ids=["one group", "200 groups"])
def test_a_code_works_once_and_ends_with_the_session_at_the_provider(
    node: ApplicationContext, provider: FakeProvider, browser: httpx.Client, groups: list[str]
) -> None:
    provider.says.claims |= {"sid": "laptop", "groups": groups}
    log_in(browser)
    exchange, unused = allow_program(browser), allow_program(browser)
    with connections_that_end(node, exchange().json()["token"]):
        assert "the code was already used" in exchange().text
        token = provider.sign({"aud": "shop", "sub": None, "sid": "laptop", "events": LOGOUT})
        browser.post("/login/ended", data={"logout_token": token})
    assert [exchange().status_code, unused().status_code] == [401, 401]


def test_a_login_with_other_groups_ends_the_earlier_sessions(provider: FakeProvider, browser: httpx.Client) -> None:
    with new_browser(str(browser.base_url)) as phone:
        still_open = []
        provider.says.claims["groups"] = ["sales", "board"]
        log_in(phone)
        for provider.says.claims["groups"] in (["board", "sales"], ["sales"]):
            assert log_in(browser).status_code == 200
            still_open.append(is_logged_in(phone))
    assert still_open == [True, False]


@pytest.mark.slow
def test_a_logout_also_ends_the_earlier_logins_of_the_browser(node: ApplicationContext, browser: httpx.Client) -> None:
    """A tab may still have a connection of one."""
    browser.post("/login", data=ANA)
    (first,) = browser.cookies.values()
    with connections_that_end(node, f"session-{first}"):
        browser.post("/login", data=ANA)
        browser.post("/login", data=ANA)
        browser.post("/logout")


@component
class Directory(Authenticator):
    """The users of an application that changes them while it runs."""

    groups: tuple[str, ...] = ("sales",)
    failure: Exception | None = None
    checks = 0

    async def authenticate(self, authorization: bytes) -> Principal:
        self.checks += 1
        if self.failure is not None:
            raise self.failure
        return Principal.of("ana", ["reader"], self.groups)

    def session_version(self, name: str) -> str:
        return " ".join(self.groups)


@pytest.mark.slow
def test_access_ends_with_a_change_in_the_directory_of_the_application(tmp_path: Path) -> None:
    """But not while the directory is away."""
    started = ContextRunner([*own_users.AUTO, SqlEndpointAutoConfiguration]).yaml(own_users.MODEL)
    started = started.properties({"server.port": 0, "app.data-dir": str(tmp_path), **SETTINGS})
    with started.sources(router, Directory).run() as node, new_browser(node.addresses["http"]) as browser:
        directory = node[Directory]
        browser.post("/login", data=ANA)
        with connections_that_end(node, "a token") as sql:
            directory.failure, directory.checks = ServiceUnavailableError("away"), 0
            asyncio.run(until(lambda: directory.checks > 12))
            assert sql.execute("SELECT 1").fetchall() == [(1,)]
            assert is_logged_in(browser)
            directory.failure, directory.groups = None, ("interns",)
        assert not is_logged_in(browser)
        with connections_that_end(node, "a token"):
            directory.failure = UnauthenticatedError("invalid username or password")


@pytest.mark.slow
@pytest.mark.parametrize("change", [{"password": "a new password"}, {"groups": "interns"}], ids=["password", "groups"])
def test_a_changed_user_ends_the_sessions_for_good(tmp_path: Path, change: dict[str, str]) -> None:
    """Also if the change is undone. Other users stay logged in, and a session without a stamp never counts."""
    with own_users.runner(tmp_path).run() as node, new_browser(node.addresses["http"]) as browser:
        sessions, forms = node[BrowserSessions], (ANA, {"name": "ben", "password": "ben-pass-1234"})
        cookies = [browser.post("/login", data=form, follow_redirects=False).cookies[sessions.cookie] for form in forms]
        old = Session("ana", time.time() + 600, ("reader",))
        asyncio.run(sessions.records.begin(SessionRecord(old.id, "ana", 0, old.ends_s), SessionDetails()))
        cookies.append(asyncio.run(sessions.key()).seal("session", old.to_document()))
    changed = {f"security.users.ana.{name}": value for name, value in change.items()}
    for properties, expected in (({}, [200, 200, 401]), (changed, [401, 200, 401]), ({}, [401, 200, 401])):
        with own_users.runner(tmp_path, **properties).run() as node, new_browser(node.addresses["http"]) as client:
            sent = [{"cookie": f"{sessions.cookie}={cookie}", "accept": "*/*"} for cookie in cookies]
            assert [client.get("/cubes", headers=each).status_code for each in sent] == expected


@pytest.mark.slow
def test_a_group_that_loses_its_role_loses_it_in_open_sessions(tmp_path: Path, provider: FakeProvider) -> None:
    with runner(tmp_path, provider).run() as node, new_browser(node.addresses["http"]) as browser:
        assert log_in(browser).status_code == 200
    with runner(tmp_path, provider).properties({"security.roles.reader": ["board"]}).run() as node:
        assert httpx.get(f"{node.addresses['http']}/cubes", cookies=browser.cookies).status_code == 403
