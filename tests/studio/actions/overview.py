"""Opening the overview and finding its tiles."""

from __future__ import annotations

import json
from urllib.parse import urlencode

from playwright.sync_api import Locator, Page


def open_overview(page: Page, url: str, **state: object) -> None:
    page.goto(f"{url}/studio/cubes/sales/overview#" + urlencode({key: json.dumps(each) for key, each in state.items()}))


def tile(page: Page, name: str) -> Locator:
    return page.get_by_role("region", name=name, exact=True)
