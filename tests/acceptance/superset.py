"""Apache Superset with a cube as its data set: in a folder of its own, and operated with a browser."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
from playwright.sync_api import APIResponse, BrowserContext, Locator, sync_playwright

from tests.acceptance.cluster import until
from tests.chromium import FLAGS, PATH

PROGRAM = Path(__file__).parents[2] / ".make/superset/bin/superset"
INSTALL = (
    "python3.11 -m venv .make/superset && .make/superset/bin/pip install "
    "'apache-superset==6.1.*' 'flask-caching<2.4' cachetools rich psycopg2-binary"
)
"""Superset 6.1 imports two libraries that it does not require, and fails with a later version of a third.
The NumPy that it needs has no build for this project's Python."""

ONLY_THIS_MACHINE = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
"""Pages of Superset load fonts, and report visits, elsewhere."""
TIMEOUT_S = 120.0
CONFIGURATION = """
SECRET_KEY = "a secret that only this test has"
SQLALCHEMY_DATABASE_URI = "sqlite:///{folder}/superset.db"
WTF_CSRF_ENABLED = False
"""


@dataclass(frozen=True)
class Superset:
    """A logged-in browser, and a data set.

    Args:
        browser: with the address of Superset as its base URL.
        data_set: its number.
    """

    browser: BrowserContext
    data_set: int

    def chart(self, kind: str, **settings: Any) -> Locator:
        """Save a chart of the data set, open it, and return its rows when they are shown.

        Args:
            kind: the chart's type, such as ``table``.
            settings: as Superset saves them.
        """
        values = {"datasource": f"{self.data_set}__table", "viz_type": kind, "row_limit": 1000, **settings}
        chart = {"slice_name": kind, "viz_type": kind, "datasource_id": self.data_set, "datasource_type": "table"}
        number = _created(self.browser.request.post("/api/v1/chart/", data=chart | {"params": json.dumps(values)}))
        page = self.browser.new_page()
        page.goto(f"/explore/?slice_id={number}&standalone=1")
        rows = page.get_by_role("row")
        rows.first.wait_for()
        return rows


@contextmanager
def superset(folder: Path, port: int, database: str, table: str) -> Iterator[Superset]:
    """Run Superset on a port, with a table of a database as its data set."""
    configuration = folder / "superset_config.py"
    configuration.write_text(CONFIGURATION.format(folder=folder))
    environ = os.environ | {"SUPERSET_CONFIG_PATH": str(configuration), "SUPERSET_HOME": str(folder), "PYTHONPATH": ""}
    environ["FLASK_APP"] = "superset"
    name = ("--username", "ana", "--firstname", "Ana", "--lastname", "Analyst", "--email", "ana@example.org")
    for command in (("db", "upgrade"), ("fab", "create-admin", *name, "--password", "ana"), ("init",)):
        done = subprocess.run([PROGRAM, *command], env=environ, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
    address = f"http://127.0.0.1:{port}"
    with (
        (folder / "superset.log").open("w") as log,
        subprocess.Popen([PROGRAM, "run", "--port", str(port)], env=environ, stdout=log, stderr=log) as server,
    ):
        try:
            until(lambda: _is_up(address), "Superset answers", (folder / "superset.log").read_text, TIMEOUT_S)
            with (
                sync_playwright() as playwright,
                playwright.chromium.launch(executable_path=PATH, args=[*FLAGS, ONLY_THIS_MACHINE]) as chromium,
            ):
                browser = chromium.new_context(base_url=address)
                browser.set_default_timeout(TIMEOUT_S * 1000)
                _log_in(browser)
                api = browser.request
                found = {"database_name": "cubes", "sqlalchemy_uri": database}
                source = _created(api.post("/api/v1/database/", data=found))
                data_set = {"database": source, "schema": "public", "table_name": table}
                yield Superset(browser, _created(api.post("/api/v1/dataset/", data=data_set)))
        finally:
            server.terminate()


def _is_up(address: str) -> bool:
    try:
        return httpx.get(f"{address}/health").is_success
    except httpx.TransportError:
        return False


def _log_in(browser: BrowserContext) -> None:
    page = browser.new_page()
    page.goto("/login/")
    page.locator("#username").fill("ana")
    page.locator("#password").fill("ana")
    page.locator("button[type=submit]").click()
    page.wait_for_url("**/welcome/")


def _created(answer: APIResponse) -> int:
    """Return the number of something new."""
    assert answer.status == 201, answer.text()
    return int(answer.json()["id"])
