"""Access to document databases: readers read, writers write documents, admins create, change and delete databases."""

from __future__ import annotations

import re
from collections.abc import Iterator

import httpx
import pytest

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.testing.nodes.real_process import wait_until
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.documents.http.users import ROLES, USERS

ADMINISTRATION = re.compile(r"/databases(/\{database\}(/nodes|/settings|/indexes.*|/tasks.*)?)?\Z")


@pytest.fixture(scope="module")
def clients(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, httpx.Client]]:
    """A client for each role; only admins may see `Secret`."""
    folder = tmp_path_factory.mktemp("node")
    properties = {
        **USERS,
        "server.enabled": False,
        "app.data-dir": str(folder),
        "security.access-rules": [{"path": "/databases/Secret/**", "role": "admin"}],
        "database.tables.pay.source": {"documents": "Secret/Pay"},
        "database.tables.pay.columns": {"amount": "integer"},
        "database.tables.free.columns": {"amount": "integer"},
        "schemas.S.base": "pay",
        "schemas.S.cubes.pay.measures.total": {"sum": "amount"},
        "schemas.F.base": "free",
        "schemas.F.cubes.free.measures.total": {"sum": "amount"},
    }
    auto = [
        SecurityAutoConfiguration,
        DatabaseAutoConfiguration,
        OlapAutoConfiguration,
        DocumentsAutoConfiguration,
        WebAutoConfiguration,
    ]
    with ContextRunner(auto=auto).properties(properties).run() as context:
        clients = {role: Client(context, auth=user) for role, user in ROLES.items()} | {"nobody": Client(context)}
        for name in ("Spade", "Secret"):
            assert clients["admin"].post("/databases", json={"name": name}).status_code == 201
            assert clients["writer"].put("/databases/Spade/docs/users/1", json={}).is_success
        wait_until(lambda: clients["admin"].post("/cubes/pay/query", json={"measures": ["total"]}).is_success, 60)
        yield clients


@pytest.mark.slow
def test_every_route_needs_the_role_for_what_it_does(clients: dict[str, httpx.Client]) -> None:
    """All routes of the node below `/databases` are walked, also those that are added later."""
    paths = clients["admin"].get("/openapi.json").json()["paths"]
    walked = 0
    for path, operations in paths.items():
        if not path.startswith("/databases"):
            continue
        url = path.replace("{database}", "Spade").replace("{id}", "users/1").replace("{name}", "x")
        for method in operations:
            reads = method in ("get", "head") or path.endswith("/query")
            needed = "reader" if reads else "admin" if ADMINISTRATION.match(path) else "writer"
            for role in ("reader", "writer", "admin"):
                walked += 1
                if role == "admin" and method == "delete":
                    continue  # it would do it
                may = ["reader", "writer", "admin"].index(role) >= ["reader", "writer", "admin"].index(needed)
                if method == "get" and path.endswith("/changes"):
                    continue  # an endless stream
                status = clients[role].request(method.upper(), url).status_code
                assert (status != 403) is may, f"{role}: {method} {path} answers {status}"
            assert clients["nobody"].request(method.upper(), url).status_code == 401
    assert walked > 40


def test_a_protected_database_is_protected_wherever_it_is_named(clients: dict[str, httpx.Client]) -> None:
    """In lists, in the Studio, and in cubes over its documents."""
    reader, admin = clients["reader"], clients["admin"]
    assert [each["name"] for each in reader.get("/databases").json()] == ["Spade"]
    assert [each["name"] for each in admin.get("/databases").json()] == ["Secret", "Spade"]
    assert reader.get("/databases/Secret/topology").status_code == 403
    query = {"measures": ["total"]}
    assert reader.post("/cubes/pay/query", json=query).status_code == 403
    assert reader.post("/cubes/free/query", json=query).status_code == 200
    assert reader.post("/cubes/query", json=[{"cube": "pay", **query}]).json()[0]["status"] == 403
    pay, free = reader.post("/cubes/explain", json=[{"cube": name, **query} for name in ("pay", "free")]).json()
    assert (pay["status"], "sql" in pay, "sql" in free) == (403, False, True)
    assert admin.post("/cubes/pay/query", json=query).status_code == 200


@pytest.mark.slow
def test_backups_are_for_administrators(clients: dict[str, httpx.Client]) -> None:
    """They have everything, whatever other rules protect."""
    for method, path in (
        ("GET", "/backups"),
        ("POST", "/backups/databases/Spade"),
        ("POST", "/backups/tables/entries"),
        ("POST", "/backups/nodes/x"),
        ("PUT", "/backups/databases/Spade"),
        ("GET", "/backups/databases/Spade"),
    ):
        statuses = {role: client.request(method, path).status_code for role, client in clients.items()}
        assert (statuses["nobody"], statuses["reader"], statuses["writer"]) == (401, 403, 403), path
        assert statuses["admin"] not in (401, 403), path
