"""The components of an application come from its sources and overrides, each once."""

from __future__ import annotations

import importlib
import typing
from pathlib import Path

import pytest

from app_framework import component
from app_framework.boot import FailureAnalysis, bean, configuration, failure_analyzer
from app_framework.testing import ContextRunner


class Clock: ...


def test_an_override_of_an_absent_type_keeps_a_component_with_the_same_short_name() -> None:
    other_clock = type("Clock", (), {})
    with ContextRunner(sources=[Clock]).override(other_clock, other_clock()).run() as context:
        assert isinstance(context[Clock], Clock)
        assert isinstance(context[other_clock], other_clock)


def test_an_instance_that_is_given_twice_is_one_component() -> None:
    """A module may import a router that another source module defines."""
    clock = Clock()
    definitions = ContextRunner(sources=[clock, clock]).prepare().definitions.values()
    assert len([each for each in definitions if each.provides is Clock]) == 1


def test_the_program_of_a_package_does_not_run_when_its_components_are_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    package = tmp_path / "kiosk"
    package.mkdir()
    (package / "__init__.py").touch()
    (package / "__main__.py").write_text("raise SystemExit('the program ran')")
    (package / "parts.py").write_text("from app_framework import component\n\n@component\nclass Till: ...\n")
    monkeypatch.syspath_prepend(tmp_path)
    assert "till" in ContextRunner(sources=[importlib.import_module("kiosk")]).prepare().definitions


def test_a_list_without_an_item_type_is_reported_as_missing() -> None:
    @component
    class Drawer:
        def __init__(self, clocks: typing.List) -> None: ...  # type: ignore[type-arg]  # noqa: UP006

    assert "requires List (parameter 'clocks')" in ContextRunner(sources=[Drawer]).fails().description


def test_a_configuration_of_the_application_explains_errors() -> None:
    @configuration
    class Kiosk:
        @bean
        def till(self) -> Clock:
            raise LookupError("no till")

        @failure_analyzer
        def explain(self, error: LookupError) -> FailureAnalysis:
            return FailureAnalysis("The till is missing.", "Buy one.")

    assert ContextRunner(sources=[Kiosk]).fails().action == "Buy one."


def test_a_function_can_be_marked_as_a_component() -> None:
    @component(name="opening", order=3)
    def hours(retries: int = 7) -> Hours:
        return Hours(f"{retries} to 5")

    with ContextRunner(sources=[hours]).run() as context:
        assert context.get(Hours, "opening") == "7 to 5"


class Hours(str):
    """What a function makes."""
