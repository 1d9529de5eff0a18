"""Starts an application with each section of the settings, and writes what happened to `outcomes.json`.

It runs as a script inside an installation, so it imports only the core. Its arguments are settings for every start.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from pkgutil import resolve_name
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from app_framework.boot import ApplicationContext
from app_framework.errors import UserError
from app_framework.testing import ContextRunner

TABLE = "database.tables.orders.source.csv: orders.csv\n"
CUBE = TABLE + "schemas: {Sales: {base: orders, cubes: {sales: auto}}}\n"
TOKEN = "a-token-of-the-tests-that-is-long-enough"
LOGIN = f"security.tokens.job: {{token: {TOKEN}, roles: [reader], groups: [staff]}}\n"


@dataclass(frozen=True)
class Sample:
    """Settings, the starters without which they cannot work, and a test of their effect."""

    settings: str
    starters: str
    has_effect: Callable[[Node], object]


@dataclass(frozen=True)
class Node:
    """A running application."""

    context: ApplicationContext
    folder: Path

    def __getitem__(self, name: str) -> Any:
        return self.context[resolve_name(f"app_framework.{name}")]

    def get(self, path: str, address: str = "http", **headers: str) -> tuple[int, str]:
        try:
            answer = urlopen(Request(self.context.addresses[address] + path, headers=headers), timeout=120)
        except HTTPError as error:
            answer = error
        with answer:
            return answer.status, answer.read().decode()

    def has_rows(self, table: str) -> bool:
        return eventually(lambda: self["database:Database"].query(f"SELECT * FROM {table}"))

    def has_component(self, name: str) -> bool:
        return name in self.context.definitions


def eventually(check: Callable[[], object]) -> bool:
    end_s = time.monotonic() + 30
    while not check() and time.monotonic() < end_s:
        time.sleep(0.05)
    return bool(check())


def copies_a_write(node: Node, path: str, body: object) -> bool:
    url, headers = node.context.addresses["http"] + path, {"Content-Type": "application/json"}
    urlopen(Request(url, json.dumps(body).encode(), headers, method="PUT"), timeout=120).close()
    return node.has_rows("copy")


def refuses_two_rows(node: Node) -> bool:
    query = resolve_name("app_framework.olap:CubeQuery")(measures=["amount.sum"], levels=["country"])
    try:
        result = node.context.call(node["olap:Manager"].query("sales", query))
    except UserError as error:
        return "rows" in str(error)
    return len(result.rows) == 1


def hides_a_level(node: Node) -> bool:
    status, text = node.get("/cubes/sales", Authorization=f"Bearer {TOKEN}")
    return status == 200 and "country" not in text


SAMPLES = {
    "app": Sample("app.name: shop", "", lambda node: node.context.application_name == "shop"),
    "backup": Sample(
        "backup: {to: saved, full: '* * * * * *'}",
        "database|documents",
        lambda node: eventually(lambda: any(node.folder.glob("saved/*/*/*"))),
    ),
    "catalogs": Sample(
        CUBE + "catalogs: {Main: {cubes: [sales]}}", "olap", lambda node: "Main" in node["olap:Manager"].catalogs
    ),
    "cluster": Sample("cluster.node.name: first", "cluster", lambda node: '"first"' in node.get("/api/cluster")[1]),
    "database": Sample(TABLE, "database", lambda node: node.has_rows("orders")),
    "database.tables.copy.source.documents": Sample(
        "database.tables.copy: {source: {documents: Shop/Users}, columns: {id: text, name: text}}",
        "database documents",
        lambda node: copies_a_write(
            node, "/databases/Shop/docs/users/1", {"name": "Ada", "@metadata": {"@collection": "Users"}}
        ),
    ),
    "database.tables.copy.source.table": Sample(
        "database.tables.copy: {source: {table: entries}, columns: {key: text, name: text}}",
        "database documents",
        lambda node: copies_a_write(node, "/tables/entries/entries/1", {"value": {"name": "Ada"}}),
    ),
    "database.tables.copy.source.sql": Sample(
        "database.tables.copy.source.sql: SELECT 1 AS id", "database sql", lambda node: node.has_rows("copy")
    ),
    "distribution": Sample(
        CUBE + "distribution.data-cubes.sales.application: shop",
        "olap messaging",
        lambda node: node.has_component("distribution"),
    ),
    "documents": Sample(
        "documents.databases.Shop: {}",
        "documents",
        lambda node: eventually(lambda: "Shop" in node.get("/databases")[1]),
    ),
    "engines": Sample(
        "engines.warehouse.url: ${engine}", "olap clickhouse|spark", lambda node: node["engines.engine:CellEngine"]
    ),
    "feeds": Sample(
        "database.tables.fed.columns: {country: text, amount: bigint}\n"
        "feeds.files: {table: fed, directory: incoming, interval: 100ms}",
        "olap",
        lambda node: node.has_rows("fed"),
    ),
    "management": Sample(
        "management.endpoints.web.base-path: /manage", "web", lambda node: node.get("/manage/health")[0] == 200
    ),
    "management.audit": Sample("management.audit.keep: 7d", "web", lambda node: any(node.folder.glob("**/audit.log"))),
    "management.server": Sample(
        "management.server.port: 0", "web", lambda node: node.get("/actuator/health", "management")[0] == 200
    ),
    "manager": Sample("manager.name: Mine", "olap", lambda node: node["olap:Manager"].name == "Mine"),
    "messaging": Sample("messaging.type: in-memory", "messaging", lambda node: node["messaging:Messenger"]),
    "nats": Sample("nats.embedded: true", "nats", lambda node: any(node.folder.glob("state/**/nats*"))),
    "olap": Sample(CUBE + "olap.max-rows: 1", "olap", refuses_two_rows),
    "opened": Sample(
        CUBE + "opened.files: [incoming]",
        "studio",
        lambda node: "orders.csv" in node.get("/studio/cubes/sales/warnings")[1],
    ),
    "schemas": Sample(CUBE, "olap", lambda node: node["olap:Manager"].cube("sales")),
    "security": Sample(LOGIN, "web", lambda node: node.get("/api/cluster")[0] == 401),
    "security.cube-rules": Sample(
        LOGIN + "security.cube-rules: [{cube: sales, groups: [staff], hide: [country]}]", "web olap", hides_a_level
    ),
    "security.oidc": Sample(
        "security.oidc: {issuer: '${issuer}', client-id: shop, client-secret: secret}\nsecurity.roles.reader: [staff]",
        "web oidc",
        lambda node: node.get("/api/cluster")[0] == 401,
    ),
    "server": Sample("server.docs: false", "web", lambda node: node.get("/docs")[0] == 404),
    "server.answer-cache": Sample(
        "server.answer-cache: 1MB", "web olap", lambda node: node.has_component("answer_cache")
    ),
    "sql": Sample("sql.url: sqlite:///shop.db", "sql", lambda node: node["sql.database:SqlDatabase"]),
    "sql-endpoint": Sample("sql-endpoint.port: 0", "sql-endpoint", lambda node: "postgresql" in node.context.addresses),
    "studio": Sample(
        CUBE + "studio.max-cells: 4321", "studio", lambda node: "4321" in node.get("/studio/cubes/sales")[1]
    ),
    "tables": Sample(
        "tables.stock: {}", "documents", lambda node: eventually(lambda: "stock" in node.get("/tables")[1])
    ),
}


def try_sample(sample: Sample, folder: Path, settings: str) -> dict[str, object]:
    """Return the refusal of a start, or its warnings, or else whether the settings have their effect."""
    (folder / "incoming").mkdir(parents=True)
    for name in ("orders.csv", "incoming/orders.csv"):
        (folder / name).write_text("country,amount\nFrance,20\nJapan,30\n")
    (folder / "application.yml").write_text(settings)
    runner = ContextRunner().installed().directory(folder).arguments(*sys.argv[1:], f"--app.data-dir={folder}/state")
    context = None
    try:
        if warnings := runner.prepare().environment.warnings:
            return {"warning": " ".join(f"{each}. {each.action}" for each in warnings)}
        with runner.run() as context:
            return {"effect": bool(sample.has_effect(Node(context, folder)))}
    except Exception as error:
        return {"effect": repr(error)} if context else {"refusal": runner.fails().to_text()}


if __name__ == "__main__":
    texts = json.loads(Path("settings.json").read_text())
    outcomes = {key: try_sample(SAMPLES[key], Path(key).absolute(), text) for key, text in texts.items()}
    Path("outcomes.json").write_text(json.dumps(outcomes))
