"""`af login` lets commands and the Python client act as the person who allows it in the browser."""

from __future__ import annotations

import re
import socket
import stat
import threading
from collections.abc import Iterator
from hashlib import sha256
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import httpx
import pytest
from click.testing import CliRunner

from app_framework.boot import ApplicationContext
from app_framework.cli.program import program
from app_framework.client import ProblemError, connect
from app_framework.security.password import encoded
from app_framework.testing import ContextRunner
from tests.login.own_users import AUTO, BROWSER, runner


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    with runner(tmp_path_factory.mktemp("data")).run() as context:
        yield context


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr("app_framework.cli.commands.login.WAIT_S", 30)
    return tmp_path


def allow(url: str) -> str:
    """Log in as ana and allow the program, as a person does in a browser. Returns the last page."""
    base = str(httpx.URL(url).copy_with(raw_path=b"/"))
    with httpx.Client(base_url=base, headers=BROWSER, follow_redirects=True) as browser:
        page = browser.get(url)
        assert "Log in" in page.text, "the page needs a login first"
        form = {"name": "ana", "password": "ana-pass-1234", "next": url.removeprefix(base[:-1])}
        asked = browser.post("/login", data=form)
        assert "Allow af to act as ana?" in asked.text
        fields = dict(re.findall(r'name="(\w+)" value="([^"]*)"', asked.text))
        return browser.post("/login/cli", data=fields).text


def test_a_login_with_the_browser_is_used_until_the_logout(
    node: ApplicationContext, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only its owner can read the file with the token. After `af logout`, a copy of the token is worth nothing."""
    url = node.addresses["http"]
    monkeypatch.setattr("webbrowser.open", lambda page: threading.Thread(target=allow, args=(page,)).start())
    done = CliRunner().invoke(program, ["login", url])
    assert f"Logged in to {url} as ana." in done.output
    file = home / "app-framework" / "logins.json"
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    with connect(url) as client:
        assert client.cubes["till"].name == "till"
        token = (client.authorization or "").removeprefix("Bearer ")
    with connect(url, token=lambda: token) as client:
        assert client.get_json("/cubes/till")["name"] == "till"
    assert "Logged out of" in CliRunner().invoke(program, ["logout", url]).output
    for given in (None, token):
        with pytest.raises(ProblemError, match="no credentials"):
            connect(url, token=given)


@pytest.mark.slow
def test_the_code_can_be_copied_from_a_browser_on_another_machine(node: ApplicationContext) -> None:
    """As over SSH. Another code is refused, whatever its letters are."""
    url, wrong = node.addresses["http"], "wrong, or older than a minute"
    for form, outcome in (("{}", "Logged in to"), ("{}x", wrong), ("é{}", wrong), ("漢字 😀 é", wrong)):
        codes: list[str] = []

        def typed(_: str, form: str = form, codes: list[str] = codes, **__: object) -> str:
            return form.format(codes[0])

        def shown(text: str, codes: list[str] = codes) -> None:
            if found := re.search(r"http\S+/login/cli\S+", text):
                codes.append(re.search(r'data-testid="code">([^<]+)<', allow(found[0]))[1])

        with pytest.MonkeyPatch.context() as patched:
            patched.setattr("click.prompt", typed)
            patched.setattr("app_framework.cli.commands.login.say", lambda text: (shown(text), print(text)))
            result = CliRunner().invoke(program, ["login", url, "--no-browser"])
        assert outcome in result.output + str(result.exception)


@pytest.mark.slow
def test_a_wrong_address_is_said_at_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Before a browser opens: where nothing responds, at a node without users, and at another server."""
    opened: list[str] = []
    monkeypatch.setattr("webbrowser.open", opened.append)

    class Other(SimpleHTTPRequestHandler):
        def log_message(self, *_: object) -> None:
            pass

    without_users = ContextRunner(AUTO).properties({"server.port": 0, "app.data-dir": str(tmp_path)})
    with without_users.run() as plain, socket.socket() as closed, HTTPServer(("127.0.0.1", 0), Other) as other:
        closed.bind(("127.0.0.1", 0))
        threading.Thread(target=other.serve_forever, daemon=True).start()
        for url, sentence in (
            (f"http://127.0.0.1:{closed.getsockname()[1]}", "no node responds"),
            (plain.addresses["http"], "there is no login at"),
            (f"http://127.0.0.1:{other.server_port}", "there is no login at"),
        ):
            for options in ([], ["--no-browser"]):
                result = CliRunner().invoke(program, ["login", url, *options])
                assert sentence in result.output + str(result.exception)
        other.shutdown()
    assert opened == []


@pytest.mark.slow
@pytest.mark.parametrize("port", ["", "x", "-1", "65536", "0000080", "9" * 5000, "\u0661"])
def test_a_form_with_a_wrong_port_is_refused(node: ApplicationContext, port: str) -> None:
    with httpx.Client(base_url=node.addresses["http"], headers=BROWSER) as browser:
        browser.post("/login", data={"name": "ana", "password": "ana-pass-1234"})
        assert browser.post("/login/cli", data={"port": port, "challenge": "x"}).status_code == 401


@pytest.mark.promise
def test_a_code_needs_its_secret_and_its_session_and_counts_once(node: ApplicationContext) -> None:
    def allow_code(port: str = "1") -> httpx.Response:
        return browser.post("/login/cli", data={"port": port, "challenge": encoded(sha256(b"secret").digest())})

    def exchange(code: str, secret: str = "secret") -> httpx.Response:
        return httpx.post(f"{url}/login/token", data={"code": code, "secret": secret})

    url = node.addresses["http"]
    with httpx.Client(base_url=url, headers=BROWSER) as browser:
        assert browser.post("/login/cli", data={"port": "1"}, auth=("ana", "ana-pass-1234")).status_code == 401
        browser.post("/login", data={"name": "ana", "password": "ana-pass-1234"})
        assert allow_code("65536").status_code == 401
        code, late = (httpx.URL(allow_code().headers["location"]).params["code"] for _ in range(2))
        assert "the code is wrong" in exchange(code, "guess").text
        assert exchange(code).json()["name"] == "ana"
        assert "already used" in exchange(code).text
        browser.post("/logout")
        assert "has ended" in exchange(late).text
