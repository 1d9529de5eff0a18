"""A starter brings its own access rules, data declarations, pages and assets, with public names only."""

import logging

import pytest
from fastapi import APIRouter

from app_framework.boot import auto_configuration, bean
from app_framework.security import AccessRule, DataUse, Role
from app_framework.security.access_rule import ANYONE
from app_framework.testing import Client, ContextRunner
from app_framework.web import Later, Routes, render_page
from app_framework.web.autoconfigure import WebAutoConfiguration

PASSWORD = "a long password"
USERS = {role: {"password": PASSWORD, "roles": [role]} for role in ("reader", "writer", "admin")}

notes = APIRouter()


@notes.api_route("/notes/{name}", methods=["GET", "PUT", "POST"])
def handle_note(name: str) -> str:
    return name


def node_with(routes, **security):
    @auto_configuration()
    class NotesAutoConfiguration:
        @bean
        def note_routes(self) -> Routes:
            return routes

    settings = {"server.enabled": False, **({"security": security} if security else {})}
    return ContextRunner(auto=[WebAutoConfiguration, NotesAutoConfiguration]).properties(settings)


@pytest.mark.slow
@pytest.mark.parametrize("router", [notes, Later(lambda: notes, ("/notes",))], ids=["loaded", "later"])
def test_its_rules_apply_unless_the_application_overrides_them(router, caplog):
    rules = [AccessRule("/notes/search", Role.READER, frozenset({"POST"})), AccessRule("/notes/**", Role.ADMIN)]
    routes = Routes(router, access_rules=rules, data_use={DataUse.CHANGES_EVERYTHING: ["PUT /notes/{name}"]})
    own = {"access-rules": [{"path": "/notes/shared", "role": "writer"}]}
    with node_with(routes, users=USERS, **own).run() as node, Client(node) as client:
        caplog.set_level(logging.INFO, "app_framework.audit")
        assert client.get("/notes/a", auth=("writer", PASSWORD)).status_code == 403
        assert client.get("/notes/a", auth=("admin", PASSWORD)).json() == "a"
        assert client.post("/notes/search", auth=("reader", PASSWORD)).status_code == 200
        assert client.put("/notes/shared", auth=("writer", PASSWORD)).status_code == 200
    (write,) = [line for line in caplog.messages if line.startswith("write")]
    assert "/notes/shared" in write


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"access_rules": [AccessRule("/note/**", Role.ADMIN)]}, "applies to none"),
        ({"access_rules": [AccessRule("/notes", Role.ADMIN)]}, "applies to none"),
        ({"access_rules": [AccessRule("/notes/*", Role.ADMIN, frozenset({"put"}))]}, "applies to none"),
        ({"access_rules": [AccessRule("/**", ANYONE)]}, "other routes too"),
        ({"access_rules": [AccessRule("/notes/*", Role.READER, groups=frozenset({"hr"}))]}, "groups"),
        ({"data_use": {DataUse.READS_EVERYTHING: ["GET /notes"]}}, "not one of these routes"),
        ({"data_use": {DataUse.READS_EVERYTHING: ["/notes/{name}"]}}, "does not name a route"),
        ({"assets": "missing"}, "does not exist"),
    ],
)
def test_a_declaration_without_its_effect_is_refused(arguments, message):
    with pytest.raises(ValueError, match=message):
        Routes(notes, **arguments)


def test_its_page_has_the_frame_and_its_assets(tmp_path):
    (tmp_path / "page.html").write_text('{% extends "base.html" %}{% block main %}{{ text }}{% endblock %}')
    (tmp_path / "static").mkdir()
    (tmp_path / "static" / "notes.css").write_text("p {}")
    router = APIRouter()
    router.add_api_route("/studio/notes", lambda: render_page(tmp_path / "page.html", text="<b>"))
    with node_with(Routes(router, assets=tmp_path / "static")).sources(notes).run() as node, Client(node) as client:
        page = client.get("/studio/notes").text
        assert "&lt;b&gt;" in page
        assert 'href="/docs"' in page
        assert "This page as JSON" not in page
        assert client.get("/assets/notes.css").text == "p {}"


def test_an_asset_cannot_hide_another_one(tmp_path):
    (tmp_path / "studio.css").touch()
    assert "/assets/studio.css" in node_with(Routes(notes, assets=tmp_path)).fails().description
