"""The words for a start that fails name the real cause, and advice that helps."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework.boot import FailureAnalysis, bean, component, runner
from app_framework.boot.failure import analyze_failure
from app_framework.database import Database
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration, NatsAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration


class Rates: ...


def test_a_runner_that_fails_is_named() -> None:
    """With the line that raised."""

    @component
    class Rates:
        @runner
        async def fill(self) -> None:
            raise ValueError("no data")

    told = ContextRunner(sources=[Rates]).fails().description
    assert told.startswith("ValueError: no data\nIt was raised at test_failure.py:")
    assert "The runner 'fill' of component 'rates' (tests/boot/test_failure.py:" in told


def test_the_line_of_the_application_is_named_and_not_that_of_a_library() -> None:
    """Where a person can change something."""

    @bean
    def rates() -> Rates:
        Path("/nowhere/rates.csv").read_text()
        return Rates()

    assert "It was raised at test_failure.py:" in ContextRunner(sources=[rates]).fails().description


def test_what_was_only_being_handled_is_no_cause(tmp_path: Path) -> None:
    """A component that tries one thing and fails with another is reported with the second error."""

    @bean
    def rates() -> Rates:
        try:
            Database.open(tmp_path)
        except Exception:
            raise RuntimeError("the rates are stale")  # noqa: B904 what users write
        return Rates()

    told = ContextRunner([DatabaseAutoConfiguration]).sources(rates).fails().description
    assert "RuntimeError: the rates are stale" in told


def test_another_database_than_the_configured_one_is_not_blamed_on_its_setting(tmp_path: Path) -> None:
    """A component may open files of its own."""

    @bean
    def rates() -> Rates:
        Database.open(tmp_path)
        return Rates()

    runner = ContextRunner([DatabaseAutoConfiguration]).sources(rates)
    failure = runner.properties({"database.path": str(tmp_path / "own.duckdb")}).fails()
    assert f"The database {tmp_path} cannot be used" in failure.description
    assert "database.path" not in failure.description + failure.action


@pytest.mark.slow
def test_a_damaged_file_is_not_blamed_on_the_model(tmp_path: Path) -> None:
    """The model may be right."""
    (tmp_path / "rates.parquet").write_text("no Parquet")
    model = "database: {tables: {rates: {source: {parquet: rates.parquet}}}}"
    failure = ContextRunner([DatabaseAutoConfiguration]).directory(tmp_path).yaml(model).fails()
    assert failure.action == "Fix the data or the model and restart."


def test_an_address_of_another_machine_names_its_setting() -> None:
    """Not only the words of the operating system."""
    users = {"security.users.ana": {"password": "ana-pass-1234", "roles": ["reader"]}}
    node = ContextRunner([WebAutoConfiguration, SecurityAutoConfiguration]).properties(users)
    failure = node.properties({"server.port": 0, "server.address": "::2", "server.ssl.enabled": False}).fails()
    assert "could not listen on ::2, port 0 (server.address, " in failure.description
    assert "an address of this machine" in failure.action


@pytest.mark.parametrize("program", ["/nonexistent", "/bin/false"])
def test_a_wrong_program_is_corrected_and_not_installed(program: str) -> None:
    """The setting is to blame."""
    auto = [MessagingAutoConfiguration, NatsAutoConfiguration]
    node = ContextRunner(auto).properties({"messaging.type": "nats", "nats.embedded": True})
    assert node.properties({"nats.binary": program}).fails().action.startswith("Correct nats.binary")


def test_an_analyzer_that_fails_does_not_hide_the_error(caplog: pytest.LogCaptureFixture) -> None:
    def broken(error: ValueError) -> FailureAnalysis:
        raise KeyError("place")

    report = analyze_failure(ValueError("no data"), [broken])
    assert report.description.startswith("ValueError: no data")
    assert "broken failed" in caplog.text
