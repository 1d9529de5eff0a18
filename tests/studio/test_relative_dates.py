"""Relative periods in the pivot table, in a real Chromium."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from app_framework.boot import Clock
from tests.chromium import needs_chromium
from tests.olap.set_clock import SetClock
from tests.studio.actions.views import choose, save, shop
from tests.studio.pivot_page import Pivot

pytestmark = [pytest.mark.browser, needs_chromium]


def test_a_view_keeps_its_period_in_words_and_moves_on_at_midnight(tmp_path: Path, page: Page) -> None:
    clock = SetClock(datetime(2025, 2, 1, 23, 59, tzinfo=UTC))
    with shop(tmp_path).override(Clock, clock).run() as context:
        pivot = Pivot(page, context.addresses["http"]).open(rows=["item"], values=["lines"], where={"day": None})
        pivot.place("Filters").get_by_role("button", name="day: ").first.click()
        dialog = page.get_by_role("dialog")
        dialog.get_by_role("radio", name="Relative dates").check()
        expect(dialog).to_contain_text("Now: 2025-01-26 to 2025-02-01")
        dialog.get_by_role("combobox").select_option(label="Custom\N{HORIZONTAL ELLIPSIS}")
        dialog.get_by_label("Custom period").fill("last 90 days")
        dialog.get_by_label("Count from the last day with data").check()
        expect(dialog).to_contain_text("Now: 2025-07-08 to 2025-10-05")
        dialog.get_by_label("Count from the last day with data").uncheck()
        dialog.get_by_role("combobox").select_option(label="Today")
        dialog.get_by_role("button", name="Apply").click()
        pivot.shows(("Total", "2"), ("cup", "1"), ("pot", "1"))
        save(pivot, "Today")

        page.goto("about:blank")  # so that the next WebSocket cannot be a late one of this page
        frames = []  # the page follows the day from its start, so the first frame may come at any time
        page.on("websocket", lambda socket: socket.on("framereceived", lambda frame: frames.append(frame)))
        with page.expect_websocket() as opened:
            pivot.open(rows=["city"], values=["lines"])
        choose(page, "Views", "Today")
        while not any("periods" in frame for frame in frames):
            opened.value.wait_for_event("framereceived")
        expect(pivot.place("Filters")).to_contain_text("day: today")
        clock.moment = datetime(2025, 2, 2, tzinfo=UTC)
        pivot.shows(("Total", "1"), ("cup", "1"))
        expect(page.get_by_test_id("answered")).to_contain_text("today: 2025-02-02")
        page.goto("about:blank")
