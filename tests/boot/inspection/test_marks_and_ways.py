"""Each marker, reached in each way, either takes effect or is named in a warning: never both, and never neither."""

from __future__ import annotations

import asyncio
import re
from dataclasses import dataclass
from textwrap import indent

import pytest

from app_framework.boot import Events
from app_framework.messaging import Messages
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.messaging.typed.autoconfigure import MessagesAutoConfiguration
from app_framework.testing import Client
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.boot.projects import Project
from tests.examples import sample_combinations

pytestmark = pytest.mark.slow

COMMON = """
import threading
from fastapi import APIRouter
from pydantic import BaseModel
from app_framework.messaging import message, on_message
from app_framework.web import exception_handler
called = threading.Event()
@message("pings")
class Ping(BaseModel): ...
class Made: ...
class Refusal(Exception): ...
router = APIRouter()
@router.get("/refuse")
def refuse(): raise Refusal
"""
IMPORTS = "from common import Made, Ping, Refusal, called, exception_handler, on_message\n"
METHODS = {
    "@on_event": "async def work(self, event: Ping) -> None",
    "@after_commit": "async def work(self, event: Ping) -> None",
    "@on_message": "async def work(self, event: Ping) -> None",
    "@scheduled(every='1h')": "async def work(self) -> None",
    "@runner": "async def work(self) -> None",
    "@background_task": "async def work(self) -> None",
    "@bean": "def work(self) -> Made",
    "@exception_handler(Refusal)": "def work(self, error: Refusal) -> None",
}
"""Each marker of a method, with a signature that fits it."""
WHOLE = {
    "@component": "class Worker:\n    def __init__(self) -> None: called.set()",
    "@configuration": "class Worker:\n    @bean\n    def made(self) -> Made: called.set(); return Made()",
    "@bean": "def Worker() -> Made: called.set(); return Made()",
    "@exception_handler(Refusal)": "def Worker(error: Refusal) -> None: called.set()",
}
"""Each marker of a class or a function, with one that it fits."""


@dataclass(frozen=True)
class Way:
    """A project in which `shop.a.b` has the marker."""

    is_reached: bool
    main: str  # the code before the application
    arguments: str = ""  # further sources, and other arguments
    init: str | None = ""  # `shop/__init__.py`; None if no folder has one


FROM = "from shop.a.b import Worker\n"
WAYS = {
    "listed": Way(True, FROM, "Worker]"),
    "module": Way(True, "import shop.a.b", "shop.a.b]"),
    "package": Way(True, "import shop", "shop]"),
    "scanned": Way(True, "", "], scan='shop'"),
    "scanned without __init__": Way(True, "", "], scan='shop'", None),
    "scanned and listed": Way(True, FROM, "Worker], scan='shop'"),
    "package with a component": Way(False, "import shop", "shop]", "@component\nclass Other: ..."),
    "folder without __init__": Way(False, "import shop", "shop]", None),
    "only imported": Way(False, FROM, "]"),
    "never imported": Way(False, "", "]"),
    "beside the scanned package": Way(False, "", "], scan='shop.other'"),
}
STARTER = "@auto_configuration()\nclass Starter:\n    @bean\n    def child(self) -> Child: return Child()\n"
SUBCLASSES = {
    "listed": ("", "Child]"),
    "bean": ("@bean\ndef child() -> Child: return Child()", "child]"),
    "bean of the base class": ("@bean\ndef child() -> Worker: return Child()", "child]"),
    "starter": (STARTER, "]"),
}
"""The ways to reach a subclass: more code, and further sources."""
NEEDED = {
    "@on_message": [MessagingAutoConfiguration, MessagesAutoConfiguration],
    "@exception_handler(Refusal)": [WebAutoConfiguration],
}


def write_method(mark: str, *, is_marked: bool = True) -> str:
    result = "; return Made()" if mark == "@bean" else ""
    return indent(f"{mark if is_marked else ''}\n{METHODS[mark]}: called.set(){result}\n", "    ")


def write_project(project: Project, marked: str, way: Way) -> None:
    inits = {} if way.init is None else {"shop/__init__.py": way.init, "shop/a/__init__.py": ""}
    main = f"{IMPORTS}from common import router\n{way.main}\napp = Application(sources=[router, {way.arguments})"
    other = "@component(on_profile('never'))\nclass Unused: ..."
    project.write(
        {"common.py": COMMON, "shop/a/b.py": IMPORTS + marked, "shop/other.py": other, "main.py": main, **inits}
    )


def check(project: Project, caplog: pytest.LogCaptureFixture, mark: str, *, is_reached: bool) -> None:
    """Start the application, and cause everything that a marker can wait for."""
    main, common = project.load(), project.load("common")
    runner = project.runner().auto(*NEEDED.get(mark, ()), *([main.Starter] if hasattr(main, "Starter") else []))
    if is_served := mark.startswith("@exception_handler"):
        runner = runner.properties({"server.enabled": False})
    with runner.run() as context:
        context.call(context[Events].publish(common.Ping()))
        if mark == "@on_message":
            context.call(context[Messages].publish(common.Ping()))
        elif is_served:
            with Client(context) as client:
                client.get("/refuse")
        context.call(asyncio.sleep(0))
        has_effect = common.called.wait(10 if is_reached else 0)
    name = re.escape(mark.partition("(")[0])
    named = re.search(rf"{name} on (shop\.a\.b\.Worker|main\.Child).*\.py:\d+\)", caplog.text) is not None
    assert (has_effect, named) == (is_reached, not is_reached), caplog.text


@pytest.mark.parametrize(("mark", "way"), sample_combinations(WHOLE, WAYS))
def test_a_marked_class_or_function(project: Project, caplog: pytest.LogCaptureFixture, mark: str, way: str) -> None:
    write_project(project, f"{mark}\n{WHOLE[mark]}", WAYS[way])
    check(project, caplog, mark, is_reached=WAYS[way].is_reached)


@pytest.mark.parametrize(("mark", "way"), sample_combinations(METHODS, WAYS))
def test_a_marked_method(project: Project, caplog: pytest.LogCaptureFixture, mark: str, way: str) -> None:
    """Where its class is not reached, that has no marker, so that the warning has to name the method."""
    is_reached = WAYS[way].is_reached
    write_project(project, f"{'@component' * is_reached}\nclass Worker:\n{write_method(mark)}", WAYS[way])
    check(project, caplog, mark, is_reached=is_reached)


@pytest.mark.parametrize("mark", METHODS)
def test_a_method_of_a_scanned_class_that_is_no_component(
    project: Project, caplog: pytest.LogCaptureFixture, mark: str
) -> None:
    write_project(project, f"class Worker:\n{write_method(mark)}", WAYS["scanned"])
    check(project, caplog, mark, is_reached=False)
    assert "Mark Worker with @component" in caplog.text


@pytest.mark.parametrize("form", ["inherited", "overridden", "overridden with the mark"])
@pytest.mark.parametrize(("mark", "way"), sample_combinations(METHODS, SUBCLASSES))
def test_a_method_of_a_base_class(
    project: Project, caplog: pytest.LogCaptureFixture, mark: str, form: str, way: str
) -> None:
    body = "    ...\n" if form == "inherited" else write_method(mark, is_marked=form != "overridden")
    code, sources = SUBCLASSES[way]
    main = f"{FROM}class Child(Worker):\n{body}{code}"
    write_project(project, f"class Worker:\n{write_method(mark)}", Way(True, main, sources))
    is_read = mark != "@bean" or way == "listed"  # beans are read from the classes that the container creates
    is_declared = (mark, way) == ("@on_message", "bean of the base class")  # these are read from the return type
    check(project, caplog, mark, is_reached=is_read and (form != "overridden" or is_declared))
