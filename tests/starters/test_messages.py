"""Typed messages need only the starter `messaging`, and durable events only `sql` besides."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.starters.installation import Installer

pytestmark = pytest.mark.installed

MAIN = """\
from dataclasses import dataclass
from app_framework import Application, ApplicationContext, component, runner
from app_framework.messaging import Messages, message, on_message

@message("greetings")
@dataclass
class Greeting:
    name: str

@component
class Greeter:
    @on_message({options})
    def greet(self, greeting: Greeting, context: ApplicationContext) -> None:
        print("hello", greeting.name)
        context.request_stop()

    @runner
    async def begin(self, messages: Messages) -> None:
        await messages.publish(Greeting("ada"))

app = Application("greeter", sources=[Greeter])
"""


def test_typed_messages_need_no_database(installer: Installer, tmp_path: Path) -> None:
    installation = installer.install("messaging")
    (tmp_path / "main.py").write_text(MAIN.format(options=""))
    assert "hello ada" in installation.run(tmp_path, "af", "run", "main:app")
    (tmp_path / "main.py").write_text(MAIN.format(options="durable='greeter'"))
    refusal = installation.run(tmp_path, "af", "config", "check", "main:app", code=1)
    assert "main.py:12: Greeter.greet is durable" in refusal
    assert "Set sql.url" in refusal


def test_durable_events_need_no_server(installer: Installer, tmp_path: Path) -> None:
    (tmp_path / "main.py").write_text(MAIN.format(options="durable='greeter'"))
    (tmp_path / "application.yml").write_text("sql.url: sqlite:///greeter.db")
    installation = installer.install("messaging", "sql")
    installation.run(tmp_path, "af", "migrate")
    assert b"af_deliveries" in (tmp_path / "greeter.db").read_bytes()
    assert "hello ada" in installation.run(tmp_path, "af", "run", "main:app")
    row = installation.run(tmp_path, "af", "messages", "--app", "main:app").splitlines()[-1]
    assert row.split(maxsplit=6) == ["greeter", "0", "0", "0", "-", "0", "no running process delivers it"]
    assert "no dead letter" in installation.run(tmp_path, "af", "messages", "retry", "7", "--app", "main:app", code=1)
