"""Chromium for tests: one browser for the tests of a file, and windows that are used again."""

from __future__ import annotations

import re
import shutil
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from weakref import WeakKeyDictionary

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright

PATH = shutil.which("chromium-headless-shell") or shutil.which("chromium")
"""The shell needs half of the processor time."""
FLAGS = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run"]
FLAGS += ["--disable-background-networking", "--disable-component-update", "--disable-sync"]

SIZE = {"width": 1400, "height": 800}
CLIPBOARD = ["clipboard-read", "clipboard-write"]

needs_chromium = pytest.mark.skipif(PATH is None, reason="needs Chromium: apt-get install chromium-headless-shell")

free_windows: WeakKeyDictionary[Browser, defaultdict[str, list[Page]]] = WeakKeyDictionary()
"""Windows of each browser that no test uses, by their settings."""


@pytest.fixture(scope="module")
def chromium() -> Iterator[Browser]:
    expect.set_options(timeout=60_000)
    with (
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=PATH, args=FLAGS, timeout=120_000) as browser,
    ):
        yield browser


@contextmanager
def window(browser: Browser, errors: list[str] | None = None, answer: str = "", **settings: object) -> Iterator[Page]:
    """A window that loads nothing from other machines and has no errors on its console.

    Scripts are compiled once for each window, so the next test with the same settings gets the same window, without
    what this test stored and routed.

    Args:
        browser: the browser.
        errors: receives all errors on the console, also those of requests that the node refused.
        answer: what is typed when the page asks; every dialog is accepted.
        settings: those of a browser context.
    """
    foreign: list[str] = []
    errors = [] if errors is None else errors
    listeners = {
        "request": lambda each: None if is_ours(each.url) else foreign.append(each.url),
        "pageerror": lambda error: errors.append(str(error)),
        "console": lambda each: errors.append(each.text) if each.type == "error" else None,
        "dialog": lambda dialog: dialog.accept(answer),
    }
    free = free_windows.setdefault(browser, defaultdict(list))[repr(sorted(settings.items()))]
    usual = {"viewport": SIZE, "color_scheme": "light", "reduced_motion": "reduce", "permissions": CLIPBOARD}
    page = free.pop() if free else browser.new_context(**usual | settings).new_page()  # type: ignore[arg-type]
    for event, listener in listeners.items():
        page.on(event, listener)  # type: ignore[call-overload]
    yield page
    page.evaluate("origin === 'null' || localStorage.clear()")
    for event, listener in listeners.items():
        page.remove_listener(event, listener)
    page.goto("about:blank")  # which ends requests, so that the page may complain
    page.unroute_all(behavior="ignoreErrors")
    page.context.clear_cookies()
    page.set_viewport_size(settings.get("viewport", SIZE))  # type: ignore[arg-type]
    free.append(page)
    # The node of a module may stop before its shared page is closed, and the page then tries to reconnect.
    unreachable = re.compile("Failed to load resource|ERR_CONNECTION_REFUSED")
    complaints = [*foreign, *(each for each in errors if not unreachable.search(each))]
    assert not complaints, complaints


def is_ours(address: str) -> bool:
    """Whether a request stays on this machine."""
    return re.match(r"(blob:)?(http|ws)://127\.0\.0\.1[:/]|data:", address) is not None
