"""`/login` belongs to the application unless somebody can log in to the node with a browser."""

import pytest
from fastapi import FastAPI

from app_framework import Application
from app_framework.testing import Client, ContextRunner

BROWSER = {"Accept": "text/html", "User-Agent": "Mozilla/5.0"}
OPEN = {"security.access-rules": [{"path": "/**", "role": "anyone", "for": "application"}]}
VIEWERS = {"security.viewers.secret": "s" * 32}


def prepare(folder, settings):
    (folder / "index.html").write_text("my page")
    api = FastAPI()
    api.frontend("/", directory=folder)
    return ContextRunner.of(Application("shop", sources=[api])).properties({"server.enabled": False, **settings})


def test_with_only_viewers_the_front_end_has_the_login_page(tmp_path, caplog):
    with prepare(tmp_path, OPEN | VIEWERS).run() as context:
        client = Client(context)
        pages = [client.get(path, headers=BROWSER).text for path in ("/login", "/login/callback", "/login/reset")]
        assert pages == ["my page"] * 3
        assert client.get("/studio", headers=BROWSER).status_code == 401
    assert "hides" not in caplog.text


@pytest.mark.slow
def test_it_is_as_closed_as_the_other_pages_of_the_application(tmp_path):
    with prepare(tmp_path, VIEWERS).run() as context:
        assert Client(context).get("/login", headers=BROWSER).status_code == 401


@pytest.mark.slow
def test_with_users_the_start_warns_that_the_node_hides_it(tmp_path, caplog):
    users = {"security.users.ana": {"password": "secret", "roles": ["admin"]}}
    with prepare(tmp_path, OPEN | users).run() as context:
        assert "<form" in Client(context).get("/login", headers=BROWSER).text
    assert caplog.text.count("hides what the application serves") == 1
    assert "the node's own /login hides" in caplog.text
