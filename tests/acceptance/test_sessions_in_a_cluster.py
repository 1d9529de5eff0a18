"""Sessions hold on every node and end on every node, also beside a node of the last release."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest
import yaml
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from tests.acceptance.cluster import AF, ClusterNode, until
from tests.acceptance.former_releases import former_af as former_af
from tests.login.fake_provider import LOGOUT, FakeProvider, fake_provider
from tests.login.openid_login import GROUPS, ME, is_logged_in, log_in, new_browser
from tests.login.own_users import MODEL
from tests.login.program_access import ANA, allow_program

pytestmark = pytest.mark.acceptance
ENDED_WITHIN_S = 5.0


@pytest.fixture
def provider() -> Iterator[FakeProvider]:
    with fake_provider() as running:
        yield running


@contextmanager
def two_nodes(folder: Path, provider: FakeProvider, second: Path = AF) -> Iterator[tuple[ClusterNode, ClusterNode]]:
    settings = yaml.safe_load(MODEL) | {"app.name": "shop", "server.forwarded-headers.trusted": ["127.0.0.1"]}
    (folder / "application.yml").write_text(yaml.safe_dump(settings | provider.settings()))
    config = ("--config", str(folder / "application.yml"))
    a = ClusterNode(folder, "a", *config).start().ready()
    environ = {} if second == AF else {"PYTHONPATH": ""}
    b = ClusterNode(folder, "b", *config, "--peer", a.url, program=second, environ=environ).start()
    try:
        yield a, b.ready()
    finally:
        for node in (b, a):
            node.kill_machine()


def status_at(node: ClusterNode, browser: httpx.Client) -> int:
    return node.get("/cubes", cookies=browser.cookies, timeout=30).status_code


def test_a_session_with_many_groups_holds_and_ends_on_every_node(tmp_path: Path, provider: FakeProvider) -> None:
    provider.says.claims |= {"groups": GROUPS, "sid": "laptop"}
    with two_nodes(tmp_path, provider) as (a, b), new_browser(a.url) as browser:
        log_in(browser)
        assert b.get(ME, cookies=browser.cookies, timeout=30).json()["groups"] == sorted(GROUPS)

        created = a.post("/databases", {"name": "Notes", "members": ["a"]}, auth=("ben", "ben-pass-1234"))
        assert created.status_code == 201, created.text
        below = {"cookies": browser.cookies, "headers": {"x-forwarded-prefix": "/shop"}, "timeout": 30}
        until(lambda: b.get("/studio/databases/Notes", **below).status_code != 404, "b knows the database")
        forwarded = b.get("/studio/databases/Notes", **below).text
        assert "Showing the copy on" in forwarded
        assert 'href="/shop/assets/studio.css"' in forwarded

        exchange = allow_program(browser)
        headers = {"authorization": f"Bearer {exchange().json()['token']}"}
        browser.base_url = httpx.URL(b.url)
        assert "the code was already used" in exchange().text
        with connect(b.url.replace("http", "ws") + "/cubes/till/stream", additional_headers=headers) as socket:
            token = provider.sign({"aud": "shop", "sub": None, "sid": "laptop", "events": LOGOUT})
            httpx.post(f"{a.url}/login/ended", data={"logout_token": token}, timeout=30).raise_for_status()
            with pytest.raises(ConnectionClosed, match="4401"):
                socket.recv(timeout=ENDED_WITHIN_S)
        assert not is_logged_in(browser)


def test_nodes_of_two_releases_share_their_sessions(tmp_path: Path, provider: FakeProvider, former_af: Path) -> None:
    """And the first node that starts with a new password ends those of the old one on both."""
    with two_nodes(tmp_path, provider, former_af) as (new, old):
        for first, other in ((new, old), (old, new)):
            with new_browser(first.url) as browser:
                assert log_in(browser).json()["name"] == "carl"
                assert status_at(other, browser) == 200
                exchange = allow_program(browser)
                browser.base_url = httpx.URL(other.url)
                token = {"authorization": f"Bearer {exchange().json()['token']}"}
                assert [node.get("/cubes", headers=token, timeout=30).status_code for node in (new, old)] == [200, 200]
                kept = httpx.Cookies(browser.cookies)
                browser.post("/logout", follow_redirects=False)
                browser.cookies = kept
                until(lambda: status_at(first, browser) == 401, "the logout arrives")  # noqa: B023
        with new_browser(new.url) as browser:
            provider.says.claims["groups"] = GROUPS
            log_in(browser)
            assert old.get(ME, cookies=browser.cookies, timeout=30).json()["groups"] == sorted(GROUPS)
            browser.post("/login", data=ANA)
            assert status_at(old, browser) == 200
            new.stop()
            new.start("--security.users.ana.password=a new password").ready()
            until(lambda: status_at(old, browser) == 401, "the session ends", deadline_s=ENDED_WITHIN_S)
