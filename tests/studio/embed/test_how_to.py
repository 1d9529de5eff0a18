"""The page of the how-to "Add analytics to your product", in a browser and under two workers."""

from __future__ import annotations

import asyncio
import re
import sqlite3
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime

import pytest
from playwright.sync_api import expect

from app_framework.testing.virtual_time import until
from tests.chromium import needs_chromium
from tests.docs.conftest import announce, clean_environment
from tests.docs.page import ROOT, blocks
from tests.olap.continuous.balanced_shops import write_accept

PAGE = ROOT / "docs" / "how-to" / "add-analytics-to-your-product.md"
FILES = {block.file: block.text for block in blocks(PAGE) if block.file}
UVICORN = [sys.executable, "-m", "uvicorn", "main:app", "--workers=2", "--port=0", "--timeout-worker-healthcheck=60"]
WAIT_MS = 60_000


@pytest.fixture
def address(tmp_path, monkeypatch):
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    own = {"OWNER_PASSWORD": "open-sesame", "VIEWERS_SECRET": "the-secret-of-the-shops"}
    environment = {**clean_environment(), **own, "PYTHONPATH": announce(tmp_path / "starters", "sql", monkeypatch)}
    subprocess.run([sys.executable, "platform_api.py"], cwd=tmp_path, check=True)
    log = tmp_path / "log.txt"
    with (
        log.open("w") as output,
        subprocess.Popen(UVICORN, cwd=tmp_path, env=environment, stdout=output, stderr=output) as server,
    ):
        try:
            started = until(lambda: log.read_text().count("Application startup") == 2, timeout_s=120)
            with ThreadPoolExecutor() as pool:  # the event loop of this thread is that of the browser
                pool.submit(asyncio.run, started).result()
            assert "startup failed" not in log.read_text(), log.read_text()
            yield re.search(r"http://127.0.0.1:\d+", log.read_text())[0]
        finally:
            server.terminate()


@pytest.mark.processes
@pytest.mark.browser
@needs_chromium
def test_the_owner_of_a_shop_sees_its_orders_live(chromium, address, tmp_path):
    with closing(chromium.new_context(http_credentials={"username": "ana", "password": "open-sesame"})) as context:
        page = context.new_page()
        page.goto(address)
        frame = page.frame_locator("iframe")
        products = frame.get_by_role("article", name="Products", exact=True)
        expect(products).to_contain_text("Skis", timeout=WAIT_MS)
        expect(frame.locator('[aria-busy="true"]')).to_have_count(0, timeout=WAIT_MS)
        expect(page.get_by_role("listitem")).to_have_text([re.compile(rf"Order {1500 - at}: ") for at in range(3)])

        with closing(sqlite3.connect(tmp_path / "shops.db")) as shops, shops:
            orders = [(shop, datetime.now(UTC).isoformat(), new) for shop, new in (("bay", "Leash"), ("alp", "Wax"))]
            shops.executemany("INSERT INTO orders VALUES (NULL, ?, ?, ?, 5)", orders)
        expect(products).to_contain_text("Wax", timeout=WAIT_MS)
        expect(products).not_to_contain_text(re.compile("Leash|Fins"))
        expect(frame.locator(".tile .problem")).to_have_text([""] * 6)

        # Whichever worker responds has read the table lately, so that the page can stop reloading.
        token = page.request.post(f"{address}/analytics-token").json()
        headers = {"Authorization": f"Bearer {token}", "Accept": write_accept("another", {}, WAIT_MS / 1000)}
        response = page.request.post(f"{address}/cubes/sales/query", data={"measures": ["orders"]}, headers=headers)
        assert response.headers["x-signal-wait"] == "0"


def test_the_dashboard_takes_at_most_30_lines_beyond_the_model_and_its_cards():
    settings = FILES["application.yml"].partition("\nsecurity:")[2]
    script = FILES["page.html"].partition("</ul>")[2].partition("const { rows }")[0]
    lines = f'security:{settings}{FILES["main.py"]}<div id="sales"></div>{script}</script>'.splitlines()
    assert len([line for line in lines if line.strip()]) <= 30
