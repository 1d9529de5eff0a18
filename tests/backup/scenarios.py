"""Applications and commands that the tests of backups share."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
from click.testing import CliRunner, Result

from app_framework import Application
from app_framework.cli.program import program
from app_framework.testing import ContextRunner
from tests.documents.http.document_nodes import DocumentNode

WORLD = """\
  data-cubes: {sales: {application: shops}}
  query-cubes: {world: {applications: {shops: {distributing-levels: [region]}}}}
"""


def af(node: DocumentNode, *arguments: str) -> Result:
    """Run a command of `af` for a node."""
    return CliRunner().invoke(program, arguments, env={"AF_URL": node.url})


def done(node: DocumentNode, *arguments: str) -> str:
    """Run a command that succeeds, and return what it prints."""
    result = af(node, *arguments)
    assert result.exit_code == 0, result.stderr
    return result.stdout


def run(*arguments: str) -> str:
    """Run a command of `af` that succeeds, and return what it prints."""
    result = CliRunner().invoke(program, arguments)
    assert result.exit_code == 0, result.output
    return result.stdout


SHOP = {
    "documents.databases": {"Shop": {}},
    "tables": {"prices": {"partitions": 2}, "carts": {"on-split": "available"}},
    "database.tables": {"sales": {"columns": {"city": "varchar", "amount": "integer"}}},
    "schemas.Shop": {
        "base": "sales",
        "cubes": {"sales": {"dimensions": {"City": ["city"]}, "measures": {"amount": {"sum": "amount"}}}},
    },
}


def configure(folder: Path, address: Path | None = None, **more: object) -> ContextRunner:
    own = {"server.port": 0, "app.data-dir": str(folder), "database.path": f"{folder}.duckdb"}
    restore = {"backup.restore-from": str(address)} if address else {}
    return ContextRunner.of(Application("shop")).properties(SHOP | own | restore | {"server.enabled": True} | more)


@contextmanager
def node(folder: Path, address: Path | None = None, **more: object) -> Iterator[httpx.Client]:
    with (
        configure(folder, address, **more).run() as context,
        httpx.Client(base_url=context.addresses["http"], timeout=60) as http,
    ):
        yield http


def back_up(http: httpx.Client, address: Path) -> None:
    run("backup", "--to", str(address), "--url", str(http.base_url), "--incremental")
