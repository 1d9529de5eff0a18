"""Opening dashboards and using their cards."""

from __future__ import annotations

import json
from urllib.parse import urlencode

from playwright.sync_api import Locator, Page


def open_dashboard(page: Page, url: str, **state: object) -> None:
    page.goto(f"{url}/studio/dashboards#" + urlencode({key: json.dumps(each) for key, each in state.items()}))


def card(page: Page, name: str) -> Locator:
    return page.get_by_role("article", name=name, exact=True)


def choose(page: Page, button: str, choice: str) -> None:
    page.get_by_role("button", name=button).click()
    page.get_by_role("menuitem", name=choice, exact=True).click()
