"""The start names conditions that disagree with the settings classes."""

from __future__ import annotations

import re

import pytest

from app_framework import ConfigProperties, any_of, auto_configuration, bean, component, none_of, on_property
from app_framework.boot import Condition
from app_framework.testing import ContextRunner
from tests.boot.projects import Project


class Features(ConfigProperties, prefix="features"):
    fraud_check: bool = True
    beta: bool = False
    mailer: str = "smtp"
    url: str | None = None
    path: str = ""
    limits: dict[str, int] = {}  # noqa: RUF012


def read_warnings(condition: Condition, properties: dict[str, object] | None = None) -> tuple[str, ...]:
    @component(condition)
    class Check: ...

    return ContextRunner(sources=[Features, Check]).properties(properties or {}).prepare().wiring.warnings


@pytest.mark.slow
@pytest.mark.parametrize(
    ("condition", "told"),
    [
        (on_property("features.fraud-check"), "default is True. .* match_if_missing=True"),
        (on_property("features.fraud_check"), "match_if_missing=True"),
        (on_property("features.beta", match_if_missing=True), "default is False. .* match_if_missing=False"),
        (on_property("features.beta", False), "match_if_missing=True"),
        (on_property("features.mailer", "SMTP"), "default is 'smtp'"),
        (on_property("features.fraud-chek"), "no settings class .* Did you mean: features.fraud-check"),
        (none_of(any_of(on_property("flags.new"))), r"on_property\(flags.new\) .* Declare it in a ConfigProperties"),
    ],
    ids=str,
)
def test_a_doubtful_condition_is_named(condition: Condition, told: str) -> None:
    (warning,) = read_warnings(condition)
    assert re.search(r"Check \(\S*test_doubtful_conditions.py:\d+\)", warning)
    assert re.search(told, warning)
    assert read_warnings(condition, {"app.ignore-warnings": [warning.split('"')[-2]]}) == ()


@pytest.mark.slow
@pytest.mark.parametrize(
    "condition",
    [
        on_property("features.fraud-check", match_if_missing=True),
        on_property("features.mailer", "console"),
        on_property("features.url", match_if_missing=True),
        *(on_property(f"features.{each}") for each in ("beta", "url", "path", "limits", "limits.daily")),
        on_property("features"),
        on_property("sql.url"),  # its starter is absent
    ],
    ids=str,
)
def test_a_sound_condition_is_not(condition: Condition) -> None:
    assert read_warnings(condition) == ()


def test_the_default_does_not_matter_once_the_key_is_set() -> None:
    assert read_warnings(on_property("features.fraud-check"), {"features.fraud-check": False}) == ()


def test_the_conditions_of_a_starter_are_checked() -> None:
    @auto_configuration(properties=[Features])
    class Starter:
        @bean(on_property("features.bata"))
        def number(self) -> int:
            return 1

    (warning,) = ContextRunner(auto=[Starter]).prepare().wiring.warnings
    assert "Did you mean: features.beta" in warning


def test_only_a_whole_application_needs_the_class(project: Project) -> None:
    project.write(
        {"main.py": "app = Application(scan='shop')", "shop/a.py": "@component(on_property('flags.a'))\nclass A: ..."}
    )
    assert len(project.runner().prepare().wiring.warnings) == 1
    assert ContextRunner(sources=[project.load("shop.a").A]).prepare().wiring.warnings == ()
