"""The node of `af open`, without a process of its own."""

from __future__ import annotations

import asyncio
import re
import shlex
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest

from app_framework.boot import Application, ApplicationContext
from app_framework.cli.commands import open as open_command
from app_framework.cli.selection import Selection
from app_framework.testing import ContextRunner
from tests.cli.conftest import Af
from tests.studio.shop import AUTO


@pytest.fixture
def opened(af: Af, installed: Callable[..., Path], monkeypatch: pytest.MonkeyPatch) -> Callable[..., str]:
    """`af open` in this process. Its node stops when it is ready, and what it has printed is returned.

    `visit` is called before it stops, with a client of the node.
    """
    installed("server")
    visits: list[Callable[[httpx.Client], object]] = []

    def run(
        selection: Selection,
        _: Path | None,
        *,
        make: Callable[[], Application],
        before_start: Callable[[ApplicationContext], object],
    ) -> None:
        async def start_and_stop() -> None:
            context = make().context(selection.settings, config=selection.config)
            context.prepare()
            before_start(context)
            async with context:
                for visit in visits:
                    with httpx.Client(base_url=context.addresses["http"], timeout=60) as client:
                        await asyncio.to_thread(visit, client)

        asyncio.run(start_and_stop())

    monkeypatch.setattr(open_command, "run_in_foreground", run)

    def told(*words: str, visit: Callable[[httpx.Client], object] | None = None) -> str:
        visits[:] = [visit] if visit else []
        done = af("open", *words, "--no-browser", "--port", "0", catch_exceptions=False)
        assert done.exit_code == 0, done.output
        return done.stdout

    return told


def find_cube(client: httpx.Client) -> str:
    return str(client.get("/studio/cubes?format=json").json()["cubes"][0]["name"])


def correct(client: httpx.Client, **changes: object) -> Any:
    response = client.patch(f"/studio/cubes/{find_cube(client)}/application", json=changes)
    assert response.is_success, response.text
    return response.json()


def query(client: httpx.Client, *measures: str, **others: object) -> Any:
    response = client.post(f"/cubes/{find_cube(client)}/query", json={"measures": measures, **others})
    assert response.is_success, response.text
    return response.json()["rows"]


def refuse(client: httpx.Client, measure: str = "amount") -> str:
    """Return the questions with which a query is refused."""
    response = client.post(f"/cubes/{find_cube(client)}/query", json={"measures": [measure]})
    assert (response.status_code, response.json().get("retryable")) == (503, False), response.text
    return str(response.json()["detail"])


def list_options(text: str, name: str) -> list[list[str]]:
    """Return the options of each choice in a text that begins with some option."""
    return [shlex.split(found) for found in re.findall(f"open the files with ({name} .*)", text)]


def save_view(client: httpx.Client) -> None:
    view = {"cube": find_cube(client), "name": "Monday", "layout": "#values=amount"}
    client.post("/studio/views/file", json=view).raise_for_status()


def list_warnings(client: httpx.Client) -> list[str]:
    response = client.get(f"/studio/cubes/{find_cube(client)}/warnings").raise_for_status()
    return [warning["text"] for warning in response.json()["warnings"] if not warning["is_minor"]]


def read(opened: Callable[..., str], *words: str, visit: Callable[[httpx.Client], object]) -> tuple[str, Any]:
    """Return what `af open` prints, and what a visit of its node returns."""
    results = []
    printed = opened(*words, visit=lambda client: results.append(visit(client)))
    return printed, results[0]


@contextmanager
def run_saved(folder: Path) -> Iterator[httpx.Client]:
    with (
        ContextRunner(AUTO).directory(folder).properties({"server.port": 0}).run() as context,
        httpx.Client(base_url=context.addresses["http"], timeout=60) as client,
    ):
        yield client
