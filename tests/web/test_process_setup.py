"""The log handlers and request ids that an application has set up itself stay in effect."""

from __future__ import annotations

import json
import logging
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from fastapi import FastAPI, Request
from fastapi.testclient import TestClient
from starlette.datastructures import MutableHeaders

from app_framework import Application, Autowired, Clock
from app_framework.boot.management.log_context import LogOwner, set_log_owner
from app_framework.boot.management.logs import LoggingSystem
from app_framework.errors import FrameworkError
from app_framework.web.asgi import asgi_app

api = FastAPI()


@api.middleware("http")
async def identify(request: Request, call_next: Any) -> Any:
    if "early" in request.query_params:
        MutableHeaders(scope=request.scope)["X-Request-ID"] = "own"
    response = await call_next(request)
    response.headers["X-Request-ID"] = "own"
    return response


@api.get("/pay")
def pay(clock: Autowired[Clock]) -> None:
    logging.getLogger("shop").info("paid with %s and %s", "4111", "open-sesame")


class ColouredHandler(logging.StreamHandler):  # type: ignore[type-arg]
    pass


def hide_cards(record: logging.LogRecord) -> bool:
    record.msg, record.args = record.getMessage().replace("4111", "a card"), ()
    return True


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    yield
    for each in [each for each in logging.getLogger().handlers if hide_cards in each.filters]:
        logging.getLogger().removeHandler(each)


def request_ids(path: str, settings: str = "") -> list[str]:
    Path("application.yml").write_text(f"info: {{password: open-sesame}}\nserver.access-log: true\n{settings}")
    with TestClient(asgi_app(Application("shop", sources=[api])), base_url="http://localhost") as client:
        return client.get(path).headers.get_list("X-Request-ID")


@pytest.mark.slow
@pytest.mark.parametrize("kind", [logging.StreamHandler, ColouredHandler])
def test_an_own_console_handler_replaces_ours(kind: type[Any], capsys: pytest.CaptureFixture[str]) -> None:
    handler = kind(sys.stdout)
    handler.setFormatter(logging.Formatter("own: %(message)s"))
    handler.addFilter(hide_cards)
    logging.getLogger().addHandler(handler)
    request_ids("/pay")
    request_ids("/pay", "logging.structured.format.console: ecs")
    printed = capsys.readouterr()
    own, structured = (line for line in printed.out.splitlines() if "paid" in line)
    assert own == f"own: {json.loads(structured)['message']}" == "own: paid with a card and ******"
    assert (printed.err, handler in logging.getLogger().handlers) == ("", True)


@pytest.mark.slow
@pytest.mark.parametrize(("path", "lines"), [("/pay", 1), ("/pay?early", 2)])
def test_an_own_request_id_is_the_only_one(path: str, lines: int, capsys: pytest.CaptureFixture[str]) -> None:
    assert request_ids(path) == ["own"]
    assert capsys.readouterr().err.count("[request_id=own]") == lines


def test_workers_follow_the_rotation_of_a_shared_file(tmp_path: Path) -> None:
    workers = [LoggingSystem(LogOwner(name), file=tmp_path / "log", file_size_max=500) for name in "ab"]
    for each in workers:
        each.start()
    for number in range(40):
        set_log_owner(workers[number % 2].owner)
        logging.getLogger("shop").info("%d", number)
    for each in workers:
        each.stop()
    lines = [line for file in sorted(tmp_path.glob("log*"), reverse=True) for line in file.read_text().splitlines()]
    assert [int(line.split()[-1]) for line in lines] == list(range(40))


def test_autowired_without_an_application_says_what_to_write() -> None:
    with pytest.raises(FrameworkError, match=r"TestClient\(asgi_app\(app\)\)"):
        TestClient(api).get("/pay")
