"""People log in with a page, and stay logged in on every node until they log out."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import httpx
import pytest
from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import HTMLResponse
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from app_framework.boot import ApplicationContext
from app_framework.cluster.errors import NoQuorumError
from app_framework.login import browser_sessions, session_records
from app_framework.login.browser_sessions import BrowserSessions
from app_framework.login.session import Session, SessionKey
from app_framework.security import login_watch
from app_framework.security.password import QUICK, PasswordHash
from app_framework.testing.virtual_time import until
from app_framework.web import principal_of
from tests.login.own_users import BROWSER, runner

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    with runner(tmp_path_factory.mktemp("data")).run() as context:
        yield context


class Browsers:
    """Opens browsers, and closes them after the test."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack

    def open(self, node: ApplicationContext, *, of: httpx.Client | None = None) -> httpx.Client:
        """Return a browser, with the cookies of another one."""
        client = httpx.Client(base_url=node.addresses["http"], headers=BROWSER, cookies=of.cookies if of else None)
        return self._stack.enter_context(client)

    def logged_in(self, node: ApplicationContext, name: str = "ana", **fields: str) -> httpx.Client:
        """Return the browser of a user who has logged in."""
        client = self.open(node)
        answer = client.post("/login", data={"name": name, "password": f"{name}-pass-1234", **fields})
        assert answer.status_code == 303, answer.text
        return client


@pytest.fixture
def browsers() -> Iterator[Browsers]:
    with ExitStack() as stack:
        yield Browsers(stack)


def test_a_page_leads_to_the_login_and_back(node: ApplicationContext, browsers: Browsers) -> None:
    """And no browser shows its own prompt, which a response that offers Basic would cause."""
    client = browsers.open(node)
    sent = client.get("/studio/cubes/till?by=item")
    assert (sent.status_code, sent.headers["location"]) == (303, "/login?next=%2Fstudio%2Fcubes%2Ftill%3Fby%3Ditem")
    page = client.get(sent.headers["location"])
    assert 'name="next" value="/studio/cubes/till?by=item"' in page.text
    data = client.get("/cubes", headers={"accept": "application/json"})
    assert (data.status_code, data.headers.get_list("www-authenticate")) == (401, ["Bearer"])
    client = browsers.logged_in(node, next="/studio/cubes/till?by=item")
    assert client.get("/cubes").status_code == 200
    assert client.get("/studio/status").json()["user"] == "ana"
    assert client.post("/actuator/loggers/root").status_code == 403  # the session has the rights of its user


def test_programs_still_get_the_challenge_to_which_they_respond(node: ApplicationContext, browsers: Browsers) -> None:
    """Python's own opener sends a password only if it is asked for it."""
    answer = httpx.get(f"{node.addresses['http']}/cubes")
    assert answer.headers["www-authenticate"].startswith("Basic ")
    assert httpx.get(f"{node.addresses['http']}/cubes", auth=("ana", "ana-pass-1234")).status_code == 200


@pytest.mark.parametrize("goal", ["https://evil.example/", "//evil.example", "/\\evil.example", "/a\r\nx: y"])
def test_a_login_never_leads_to_another_site(node: ApplicationContext, goal: str, browsers: Browsers) -> None:
    client = browsers.open(node)
    answer = client.post("/login", data={"name": "ana", "password": "ana-pass-1234", "next": goal})
    assert answer.headers["location"] == "/studio"


def test_a_wrong_password_is_said_without_details(node: ApplicationContext, browsers: Browsers) -> None:
    """Whether the name exists or not."""
    client = browsers.open(node)
    for fields in ({"name": "ana", "password": "x"}, {"name": "nobody", "password": "x"}, {}):
        answer = client.post("/login", data=fields)
        assert answer.headers["location"].startswith("/login?why=wrong")
        assert not client.cookies
    assert "Invalid username or password." in client.get(answer.headers["location"]).text


def test_a_logout_ends_the_session_everywhere(tmp_path: Path, browsers: Browsers) -> None:
    """Also for a copy of the cookie, and after a restart."""
    with runner(tmp_path).run() as node:
        client = browsers.logged_in(node)
        copied = browsers.open(node, of=client)
        assert copied.get("/cubes").status_code == 200
        assert client.post("/logout").headers["location"] == "/login?why=done"
        assert copied.get("/cubes", headers={"accept": "*/*"}).status_code == 401
        asked = copied.get("/studio").headers["location"]
        assert "Your session has ended." in copied.get(asked).text
        open_ = browsers.logged_in(node)
    with runner(tmp_path).run() as node:
        assert browsers.open(node, of=copied).get("/cubes", headers={"accept": "*/*"}).status_code == 401
        assert browsers.open(node, of=open_).get("/cubes").status_code == 200
    with runner(tmp_path / "other").run() as node:  # has another key
        assert browsers.open(node, of=open_).get("/cubes", headers={"accept": "*/*"}).status_code == 401


def test_a_user_sees_and_ends_own_sessions(node: ApplicationContext, browsers: Browsers) -> None:
    """And never those of others."""
    ben = browsers.logged_in(node, "ben")
    other = browsers.logged_in(node, "ben")
    ana = browsers.logged_in(node)
    page = ben.get("/login/sessions", params={"format": "json"}).json()
    assert (page["name"], [each["current"] for each in page["sessions"]].count(True)) == ("ben", 1)
    assert {each["client"] for each in page["sessions"]} == {"Chrome on Linux"}
    theirs = next(each["id"] for each in page["sessions"] if not each["current"])
    ana.post(f"/login/sessions/{theirs}/end")
    assert other.get("/cubes").status_code == 200
    ben.post(f"/login/sessions/{theirs}/end")
    assert other.get("/cubes", headers={"accept": "*/*"}).status_code == 401
    assert ben.get("/cubes").status_code == 200


def test_a_node_ends_a_session_whose_record_it_has_not_received_yet(
    node: ApplicationContext, browsers: Browsers, monkeypatch: pytest.MonkeyPatch
) -> None:
    ben = browsers.logged_in(node, "ben")
    other = browsers.logged_in(node, "ben")
    ana = browsers.logged_in(node)
    listed = other.get("/login/sessions", params={"format": "json"}).json()["sessions"]
    (theirs,) = (session["id"] for session in listed if session["current"])
    store = node[BrowserSessions].records._store
    known = store.known
    for user, status in ((ana, 200), (ben, 401)):
        with monkeypatch.context() as patch:
            patch.setattr(store, "known", lambda prefix: [entry for entry in known(prefix) if theirs not in entry.key])
            assert user.post(f"/login/sessions/{theirs}/end").status_code == 303
        assert other.get("/cubes", headers={"accept": "*/*"}).status_code == status
    assert ben.post("/login/sessions/no such id */end").status_code == 303


def test_a_login_and_a_logout_need_no_majority(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, browsers: Browsers
) -> None:
    """The node records them when the cluster can decide again. Until then, the logout holds on this node."""
    changing, can_decide = session_records.change_record, [False]

    async def change_record(*arguments: Any) -> Any:
        if not can_decide[0]:
            raise NoQuorumError
        return await changing(*arguments)

    with runner(tmp_path).run() as node:
        first = browsers.logged_in(node)
        monkeypatch.setattr(browser_sessions, "AGAIN_S", 0.01)
        monkeypatch.setattr(session_records, "change_record", change_record)
        second = browsers.logged_in(node)
        copied = browsers.open(node, of=first)
        left = first.post("/logout").headers["location"]
        assert "on the others as soon as the cluster can decide" in first.get(left).text
        assert not any("session" in name for name in first.cookies)
        assert copied.get("/cubes", headers={"accept": "*/*"}).status_code == 401
        assert second.get("/login/sessions", params={"format": "json"}).json()["sessions"] == []
        can_decide[0] = True
        asyncio.run(until(lambda: len(node[BrowserSessions].records.of("ana")) == 1))
        asyncio.run(until(lambda: not node[BrowserSessions]._tasks))
    with runner(tmp_path).run() as node:
        assert browsers.open(node, of=copied).get("/cubes", headers={"accept": "*/*"}).status_code == 401
        assert browsers.open(node, of=second).get("/cubes").status_code == 200


def test_a_changed_or_outdated_cookie_is_no_login(node: ApplicationContext, browsers: Browsers) -> None:
    sessions = node[BrowserSessions]
    client = browsers.logged_in(node)
    (name, cookie), *_ = client.cookies.items()
    forged = SessionKey(b"x" * 32).seal("session", Session("ben", 9e9, ("admin",)).to_document())
    for wrong in (cookie[:-2], forged, "", ".", "ä.ö", f"{cookie}.x"):
        assert sessions.principal(f"{name}={wrong}".encode()) is None
    key = sessions._known_key()
    assert key is not None
    past = key.seal("session", Session("ana", 1.0).to_document())
    gone = key.seal("session", Session("former user", 9e9, ("admin",)).to_document())
    assert [sessions.principal(f"{name}={each}".encode()) for each in (past, gone)] == [None, None]
    assert sessions.principal(f"{name}={cookie}".encode()) is not None


def test_a_session_ends_after_its_time(tmp_path: Path, browsers: Browsers) -> None:
    """And leaves the list of open sessions."""
    with runner(tmp_path, **{"security.session": "1s"}).run() as node:
        client = browsers.logged_in(node)
        asyncio.run(until(lambda: client.get("/studio").status_code == 303))
        assert "Your session has ended." in client.get(client.get("/studio").headers["location"]).text
        again = browsers.logged_in(node)
        assert len(again.get("/login/sessions", params={"format": "json"}).json()["sessions"]) == 1


def test_an_open_stream_ends_with_its_session(
    node: ApplicationContext, monkeypatch: pytest.MonkeyPatch, browsers: Browsers
) -> None:
    monkeypatch.setattr(login_watch, "CHECK_EVERY_S", 0.05)
    client = browsers.logged_in(node)
    cookies = "; ".join(f"{name}={value}" for name, value in client.cookies.items())
    url = re.sub("^http", "ws", node.addresses["http"]) + "/cubes/till/stream"
    with connect(url, additional_headers={"cookie": cookies}, origin=node.addresses["http"]) as socket:  # type: ignore[arg-type]
        client.post("/logout")
        with pytest.raises(ConnectionClosed) as closed:
            socket.recv(timeout=30)
    assert closed.value.rcvd is not None
    assert closed.value.rcvd.code == 4401


def test_pages_of_other_sites_cannot_log_anybody_in_or_out(node: ApplicationContext, browsers: Browsers) -> None:
    client = browsers.logged_in(node)
    for path in ("/login", "/logout"):
        answer: Any = client.post(path, headers={"origin": "https://evil.example"})
        assert answer.status_code == 403
    assert client.get("/cubes").status_code == 200


def test_logins_are_audited(node: ApplicationContext, browsers: Browsers, caplog: pytest.LogCaptureFixture) -> None:
    """With the names of users, and never with what else somebody typed."""
    caplog.set_level("INFO", "app_framework.audit")
    browsers.logged_in(node).post("/logout")
    browsers.open(node).post("/login", data={"name": "ana", "password": "a secret"})
    browsers.open(node).post("/login", data={"name": "a secret as name", "password": "x"})
    lines = [record.getMessage() for record in caplog.records if record.name == "app_framework.audit"]
    assert lines == [
        "login user=ana from=127.0.0.1 by=users",
        "logout user=ana from=127.0.0.1 by=users",
        "refused login user=ana from=127.0.0.1 by=users",
        "refused login user=- from=127.0.0.1 by=users",
    ]


LETTERS = [("zoë", "pässwörd-漢字-😀"), ("漢字", " space at both ends "), ("😀", "naïve:colon")]


@pytest.fixture(scope="module", params=["plain", "hashed"])
def node_of_letters(tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Iterator[str]:
    """The address of a node whose users have names and passwords with any letters."""
    users = {
        name: {"password": str(PasswordHash.of(each, QUICK)) if request.param == "hashed" else each, "roles": "reader"}
        for name, each in LETTERS
    }
    with runner(tmp_path_factory.mktemp("letters"), **{"security.users": users}).run() as node:
        yield node.addresses["http"]


@pytest.mark.parametrize(("name", "password"), LETTERS)
def test_names_and_passwords_have_any_letters(node_of_letters: str, name: str, password: str) -> None:
    """In the form and in the header of programs, plain or as a hash. A similar password is refused."""
    with httpx.Client(base_url=node_of_letters, headers=BROWSER) as client:
        assert client.post("/login", data={"name": name, "password": password[:-1]}).headers["location"] != "/studio"
        assert client.post("/login", data={"name": name, "password": password}).headers["location"] == "/studio"
        assert client.get("/studio/status").json()["user"] == name
        assert client.get("/login/sessions", params={"format": "json"}).json()["name"] == name
        assert httpx.get(f"{node_of_letters}/cubes", auth=(name, password)).status_code == 200


def test_pages_of_the_application_have_the_same_login(tmp_path: Path, browsers: Browsers) -> None:
    """And their handlers know the user."""
    router = APIRouter()

    @router.get("/orders", response_class=HTMLResponse)
    async def orders(request: Request) -> str:
        user = principal_of(request)
        return f"orders of {user.name if user else 'nobody'}"

    with runner(tmp_path).sources(router).run() as node:
        asked = browsers.open(node).get("/orders")
        assert asked.headers["location"] == "/login?next=%2Forders"
        assert browsers.logged_in(node).get("/orders").text == "orders of ana"
