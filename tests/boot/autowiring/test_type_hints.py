"""Each row of the table in `type_hints.md` holds wherever a hint is resolved."""

from __future__ import annotations

import logging
import re
import sys
import types
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from fastapi import APIRouter

from app_framework import Autowired, Lazy, bean, component, on_event, runner
from app_framework.boot import ApplicationContext, Ready
from app_framework.errors import FrameworkError
from app_framework.testing import Client, ContextRunner

PAGE = Path(__file__).with_name("type_hints.md").read_text(encoding="utf-8")
MANUAL = Path(__file__).parents[3] / "docs" / "concepts" / "components.md"
TABLE = PAGE.partition("| hint | what is injected | rule |\n| --- | --- | --- |\n")[2].partition("\n\n")[0]
CELLS = [[cell.strip().replace("\\|", "|") for cell in re.split(r"(?<!\\)\|", row)] for row in TABLE.splitlines()]
REFUSED = {row[1].strip("`"): row[2].split("`")[1] for row in CELLS if row[2].startswith("refused")}
INJECTED = {row[1].strip("`"): row[2].split("`")[1] for row in CELLS if not row[2].startswith("refused")}
WARNINGS = {row[1].strip("`"): row[2].split("`")[3] for row in CELLS if "warning" in row[2]}
WAYS = ("constructor", "bean", "runner", "listener")


@pytest.fixture(scope="module")
def shop() -> Iterator[types.ModuleType]:
    """The components of the page."""
    module = sys.modules["shop_of_hints"] = types.ModuleType("shop_of_hints")
    exec(PAGE.partition("```python\n")[2].partition("```")[0], vars(module))
    yield module
    del sys.modules["shop_of_hints"]


def show(value: Any) -> str:
    """Return a value as the table writes it."""
    if isinstance(value, Lazy):
        return f"Lazy({show(value.get())})"
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key!r}: {show(each)}" for key, each in value.items()) + "}"
    if isinstance(value, list | tuple | set):
        items = ", ".join(sorted(map(show, value)) if isinstance(value, set) else map(show, value))
        return {list: "[%s]", tuple: "(%s)", set: "{%s}"}[type(value)] % items
    return repr(value) if isinstance(value, str | int | None) else getattr(value, "__name__", type(value).__name__)


def asker(way: str, hint: object, received: dict[str, object], name: str) -> object:
    """Return a source that asks for a hint in one way, and stores what it receives."""

    def method(self: object, value: object) -> None:
        received[name] = value

    def listener(self: object, event: object, value: object) -> None:
        received[name] = value

    def factory(value: object) -> Ready:
        received[name] = value
        return Ready("")

    method.__annotations__ = {"value": hint}
    listener.__annotations__ = {"event": Ready, "value": hint}
    factory.__annotations__ = {"value": hint, "return": Ready}
    if way == "bean":
        return bean(name=name)(factory)
    members = {"__init__": method} if way == "constructor" else {"run": runner(method)}
    return component(name=name)(type("Asker", (), {"hear": on_event(listener)} if way == "listener" else members))


def router_of(hints: list[object]) -> APIRouter:
    router = APIRouter()
    for at, hint in enumerate(hints):

        async def handler(value: object) -> str:
            return show(value)

        handler.__annotations__ = {"value": Autowired[hint], "return": str}  # type: ignore[valid-type]
        router.get(f"/hints/{at}")(handler)
    return router


def test_the_table_is_read() -> None:
    assert len(INJECTED) > 30
    assert len(REFUSED) > 10
    assert len(INJECTED) + len(REFUSED) == len(CELLS)


def test_the_hints_of_the_manual_are_in_the_table() -> None:
    table = MANUAL.read_text(encoding="utf-8").partition("| hint | receives |\n")[2].partition("\n\n")[0]
    cells = re.findall(r"^\| (`.*?`) \| ", table, re.MULTILINE)
    hints = {hint.replace("\\|", "|") for cell in cells for hint in re.findall("`(.+?)`", cell)}
    assert len(hints) > 10
    assert hints <= {*INJECTED}


@pytest.mark.slow
@pytest.mark.parametrize("way", WAYS)
def test_parameters_receive_what_the_table_says(
    way: str, shop: types.ModuleType, caplog: pytest.LogCaptureFixture
) -> None:
    received: dict[str, object] = {}
    askers = [asker(way, eval(text, vars(shop)), received, f"asker_{at}_") for at, text in enumerate(INJECTED)]
    with caplog.at_level(logging.WARNING), ContextRunner(sources=[shop, *askers]).run():
        assert {text: show(received[f"asker_{at}_"]) for at, text in enumerate(INJECTED)} == INJECTED
    for at, text in enumerate(INJECTED):
        warnings = [each for each in caplog.messages if f"asker_{at}_" in each]
        assert [WARNINGS.get(text, "no warning") in each for each in warnings] == [True] * (text in WARNINGS), text


def test_routes_and_look_ups_receive_what_the_table_says(shop: types.ModuleType) -> None:
    hints = [eval(text, vars(shop)) for text in INJECTED]
    application = ContextRunner(sources=[shop, router_of(hints)]).installed().only("web")
    with application.properties({"server.enabled": False}).run() as context, Client(context) as client:
        assert {text: client.get(f"/hints/{at}").json() for at, text in enumerate(INJECTED)} == INJECTED
        assert {text: show(context[hint]) for text, hint in zip(INJECTED, hints, strict=True)} == INJECTED


@pytest.fixture(scope="module")
def running(shop: types.ModuleType) -> Iterator[ApplicationContext]:
    with ContextRunner(sources=[shop]).run() as context:
        yield context


@pytest.mark.slow
@pytest.mark.parametrize("text", REFUSED)
def test_the_start_refuses_what_the_table_says(text: str, shop: types.ModuleType, running: ApplicationContext) -> None:
    hint = eval(text, vars(shop))
    for way in ("constructor", "listener"):
        description = ContextRunner(sources=[shop, asker(way, hint, {}, "asker")]).fails().description
        assert REFUSED[text] in description
    assert re.search(r"test_type_hints\.py:\d+|<string>:\d+", description)
    with pytest.raises(FrameworkError):
        running[hint]
