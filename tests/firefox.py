"""Firefox for tests, through WebDriver. Playwright only drives a build of its own."""

from __future__ import annotations

import shutil
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest

BROWSER = shutil.which("firefox-esr") or shutil.which("firefox")
DRIVER = shutil.which("geckodriver")
WAIT_S = 90

needs_firefox = pytest.mark.skipif(
    not (BROWSER and DRIVER),
    reason="needs GTK 3, and Firefox with its driver: micromamba install -c conda-forge firefox geckodriver",
)

FIND = """
const [selector, text, done] = arguments;
const fits = (each) => each.checkVisibility() && each.textContent.includes(text) && !each.closest("[aria-busy=true]");
const look = () => {
  const found = [...document.querySelectorAll(selector)].find(fits);
  return found ? done(found) : setTimeout(look, 100);
};
look();
"""


class Firefox:
    """A window. Its methods wait until the page has the element that they name."""

    def __init__(self, client: httpx.Client, log: list[str]) -> None:
        self._client = client
        self._log = log

    def open(self, url: str) -> None:
        """Load a page afresh."""
        for each in ("about:blank", url):
            read_value(self._client.post("url", json={"url": each}))

    def find(self, selector: str, text: str = "") -> str:
        """Return the id of the first visible element with a text."""
        script = {"script": FIND, "args": [selector, text]}
        answer = self._client.post("execute/async", json=script)
        if "unloaded" in answer.text:  # a click has led to another page
            answer = self._client.post("execute/async", json=script)
        assert answer.is_success, f"no {selector} with {text!r}: {answer.text}"
        return str(*read_value(answer).values())

    def click(self, selector: str, text: str = "") -> None:
        """Click an element with the mouse."""
        read_value(self._client.post(f"element/{self.find(selector, text)}/click", json={}))

    def run(self, script: str) -> None:
        """Run a script in the page."""
        read_value(self._client.post("execute/async", json={"script": script, "args": []}))

    def list_errors(self) -> list[str]:
        """Return the errors of the scripts of all pages so far."""
        return [line for line in self._log if line.startswith("JavaScript error: http")]


@contextmanager
def start_firefox(folder: Path) -> Iterator[Firefox]:
    """Yield a window whose downloads go into a folder."""
    preferences = {
        "browser.download.folderList": 2,
        "browser.download.dir": str(folder),
        "browser.download.alwaysOpenPanel": False,
        "intl.accept_languages": "en-US",
        # Nothing but the pages of the test is loaded.
        "network.dns.disabled": True,
    }
    options = {"binary": BROWSER, "args": ["-headless", "--width=1366", "--height=850"], "prefs": preferences}
    wanted = {"moz:firefoxOptions": options, "timeouts": {"script": WAIT_S * 1000}}
    command = [str(DRIVER), "--port", "0", "--websocket-port", "0"]
    log: list[str] = []
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as driver:
        assert driver.stdout is not None
        reader = threading.Thread(target=log.extend, args=[driver.stdout], daemon=True)
        try:
            url = f"http://{driver.stdout.readline().split()[-1]}/session"  # "Listening on 127.0.0.1:40000"
            reader.start()
            started = httpx.post(url, json={"capabilities": {"alwaysMatch": wanted}}, timeout=2 * WAIT_S)
            session = f"{url}/{read_value(started)['sessionId']}"
            try:
                with httpx.Client(base_url=session, timeout=2 * WAIT_S) as client:
                    yield Firefox(client, log)
            finally:
                httpx.delete(session, timeout=WAIT_S)
        finally:
            driver.terminate()
            if reader.is_alive():
                reader.join(WAIT_S)


def read_value(answer: httpx.Response) -> Any:
    """Return the result of a command."""
    assert answer.is_success, answer.text
    return answer.json()["value"]
