"""Ways to damage a file, and an application that has every kind of file."""

from __future__ import annotations

import random
import re
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import httpx
from click.testing import CliRunner

from app_framework.backup.schedule import BackupSchedule
from app_framework.cli.program import program
from app_framework.testing import ContextRunner
from tests.sql.starter import add_sql_starter

PAGE = 4096
WAYS = ("delete", "empty", "truncate", "zeros", "noise")
VALUES = [f"value-{number}-" * (1000 if number % 4 == 0 else 30) for number in range(8)]
"""Some are longer than a page."""
PATHS = {
    "documents": "/databases/Shop/docs/orders/{}",
    "names": "/databases/Shop/compare-exchange/k{}",
    "prices": "/tables/prices/entries/k{}",
    "locks": "/tables/locks/entries/k{}",
}
SHOP = {
    "management.endpoint.health.show-details": "always",
    "documents.databases": {"Shop": {"indexes": {"Orders": ["value"]}}},
    "tables": {"prices": {"partitions": 2}, "locks": {"policy": "consensus", "partitions": 1}},
    "database.tables": {"sales": {"columns": {"note": "varchar"}}, "orders": {"columns": {"id": "varchar"}}},
    "schemas": {
        "Sales": {
            "base": "sales",
            "cubes": {"sales": {"dimensions": {"N": ["note"]}, "measures": {"n": {"count": "*"}}}},
        },
        "Orders": {"base": "orders", "cubes": {"orders": {"measures": {"n": {"count": "*"}}}}},
    },
}


def damage(file: Path, way: str, rng: random.Random) -> None:
    """Damage a file. An overwritten page is one with values, if there is any."""
    data = bytearray(file.read_bytes())
    if way == "delete":
        file.unlink()
    elif way in ("empty", "truncate"):
        file.write_bytes(data[: len(data) // 2 if way == "truncate" else 0])
    else:
        pages = range(0, max(1, len(data)), PAGE)
        at = rng.choice([each for each in pages if b"value-" in data[each : each + PAGE]] or pages)
        size = len(data[at : at + PAGE])
        data[at : at + size] = bytes(size) if way == "zeros" else rng.randbytes(size)
        file.write_bytes(data)


def fill(http: Any) -> None:
    for path in PATHS.values():
        for number, value in enumerate(VALUES):
            http.put(path.format(number), json={"value": value}).raise_for_status()
    http.post("/database/tables/sales/rows", json=[{"note": each} for each in VALUES]).raise_for_status()


def find_refused(http: Any) -> set[str]:
    """Return the kinds of data that a node refuses to serve. Every response that it gives must be right."""
    refused = set()
    for kind, path in PATHS.items():
        for number, value in enumerate(VALUES):
            own_copy = {"consistency": "stale"} if kind == "documents" else {}
            if (answer := http.get(path.format(number), params=own_copy)).status_code == 503:
                refused.add(kind)
                break
            assert answer.json().get("value") == value, answer.text[:300]
    if (answer := http.get("/cubes/sales/query?measures=n&levels=note")).status_code == 503:
        return refused | {"rows"}
    assert answer.json().get("rows") == [[each, 1] for each in VALUES], answer.text[:300]
    return refused


def read_alarms(http: Any) -> str:
    """Return the health of all components that are not UP."""
    components = http.get("/actuator/health").json()["components"]
    return "\n".join(f"{name} {each['status']} {' '.join(map(str, each.get('details', {}).values()))}"
                     for name, each in components.items() if each["status"] != "UP")  # fmt: skip


def af(*words: object) -> str:
    result = CliRunner().invoke(program, [*map(str, words)])
    assert result.exit_code == 0, (result.output, result.exception)
    return result.output


def find_command(text: str) -> list[str]:
    """Return the arguments of the `af restore` that a message recommends, without the address."""
    found = re.search("'af restore(?: ADDRESS)?([^']*)'", text)
    assert found, text
    return found[1].split()


class LoneNode:
    """A node without a cluster, whose backups expire with the next one."""

    def __init__(self, folder: Path, settings: dict[str, Any] = SHOP) -> None:
        self.data, self.backups, self.sqlite = folder / "data", folder / "backups", folder / "volume/app.db"
        self.runner = add_sql_starter(ContextRunner()).properties({
            "app.name": "shop",
            "management.endpoint.health.show-details": "always",
            "server": {"enabled": True, "port": 0},
            "app.data-dir": str(self.data),
            "database.path": str(folder / "volume/shop.duckdb"),
            "sql.url": f"sqlite:///{self.sqlite}",
            "backup": {"to": str(self.backups), "keep": "1ms", "incremental": "", "full": "0 0 29 2 *"},
            **settings,
        })  # fmt: skip

    @contextmanager
    def run(self, more: dict[str, object] | None = None) -> Iterator[httpx.Client]:
        with (
            self.runner.properties(more or {}).run() as self.context,
            httpx.Client(base_url=self.context.addresses["http"], timeout=60) as http,
        ):
            yield http

    def back_up(self, times: int = 1, *, incremental: bool = False) -> None:
        """Do now what the schedule does at its times. Three times let retention pass."""

        async def work() -> None:
            schedule = self.context[BackupSchedule]
            for item in await schedule.items() * times:
                now = schedule._clock.now()
                await schedule._attempt(item, now, now, incremental=incremental)

        self.context.call(work())

    def write_notes(self) -> None:
        self.sqlite.parent.mkdir(exist_ok=True)
        with closing(sqlite3.connect(self.sqlite)) as connection, connection:
            connection.execute("CREATE TABLE notes(text)")
            connection.executemany("INSERT INTO notes VALUES(?)", [(each[:200],) for each in VALUES])

    def has_notes(self) -> bool:
        with closing(sqlite3.connect(self.sqlite)) as connection:
            return connection.execute("SELECT * FROM notes").fetchall() == [(each[:200],) for each in VALUES]
