"""What the tests of the pivot share."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page

from tests.chromium import chromium as chromium, window


@pytest.fixture(scope="module")
def shared_page(chromium: Browser) -> Iterator[Page]:
    """A page that stays on this machine and has nothing to complain about."""
    with window(chromium) as page:
        yield page


@pytest.fixture
def page(shared_page: Page) -> Iterator[Page]:
    """The page of the test before, whose requests are served by the node alone again."""
    yield shared_page
    shared_page.unroute_all(behavior="ignoreErrors")
