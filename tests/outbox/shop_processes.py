"""Shops in processes of their own, which a test can kill."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.outbox.shop import check_invoices, list_billed, query, wait_until

ROOT = Path(__file__).parents[2]
STORING = ["after INSERT INTO af_deliveries", "committed INSERT INTO af_deliveries"]
DELIVERING = [
    *(f"{moment} UPDATE af_deliveries SET begun" for moment in ("after", "committed")),
    *(f"{moment} DELETE FROM af_deliveries" for moment in ("before", "after", "committed")),
]


class Shops:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.programs: dict[str, subprocess.Popen[bytes]] = {}

    def start(
        self, name: str, application: str, steps: list[str], address: str, more: dict | None = None, code: Path = ROOT
    ) -> None:
        settings = {
            "sql.url": address,
            "messaging.durable": {"timeout": "2s", "poll-interval": "200ms"},
            **(more or {}),
        }
        self.programs[name] = subprocess.Popen(
            [sys.executable, "-m", "tests.outbox.killed_shop", json.dumps([name, application, steps, settings])],
            cwd=self.folder,
            env={**os.environ, "PYTHONPATH": f"{code}:{ROOT}:{os.environ['PYTHONPATH']}"},
            start_new_session=True,
        )

    def have_survived(self) -> bool:
        assert all(each.poll() is None for each in self.programs.values())
        return all((self.folder / f"{name}.survived").exists() for name in self.programs)

    def wait_for_invoices(self, shop: str, billing: str) -> None:
        """Wait until every process has survived, and an order that is placed from now on has been billed."""
        wait_until(self.have_survived, 400)
        last = max(query(shop, "SELECT number FROM orders"))
        wait_until(lambda: max(list_billed(billing), default=0) > last)

    def finish(self, shop: str, billing: str) -> None:
        self.wait_for_invoices(shop, billing)
        (self.folder / "enough").touch()
        wait_until(lambda: all((self.folder / f"{name}.finished").exists() for name in self.programs))
        wait_until(lambda: set(list_billed(billing)) >= set(query(shop, "SELECT number FROM orders")))
        wait_until(lambda: not any(query(each, "SELECT 1 FROM af_deliveries") for each in (shop, billing)))
        check_invoices(shop, billing)


@pytest.fixture
def shops(tmp_path: Path) -> Iterator[Shops]:
    yield (started := Shops(tmp_path))
    for each in started.programs.values():
        with suppress(ProcessLookupError):
            os.killpg(each.pid, signal.SIGKILL)
        each.wait()
