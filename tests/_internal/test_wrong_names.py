"""What users of Spring and FastAPI write first is refused with what to write instead."""

from __future__ import annotations

import re

import pytest

import app_framework
from app_framework.testing import ContextRunner

PRELUDE = """
import app_framework
from app_framework import *
from app_framework.sql import transactional
from app_framework.web import exception_handler
app = Application("shop")
"""


@pytest.mark.parametrize(
    ("written", "kind", "advice"),
    [
        ("from app_framework import Qualifier", ImportError, 'Named("name")'),
        ("from app_framework import post_construct", ImportError, "`yield` in a `@bean`"),
        ("from app_framework.boot import PreDestroy", ImportError, "`yield` in a `@bean`"),
        ("from app_framework.web import controller", ImportError, "fastapi.APIRouter()"),
        ("from app_framework.testing import MockBean", ImportError, ".override(Type, fake)"),
        ("from app_framework import transactional", ImportError, "from app_framework.sql import transactional"),
        ("from app_framework.web import component", ImportError, "from app_framework import component"),
        ("from app_framework import componnet", ImportError, "Did you mean: component"),
        ("app_framework.Service", AttributeError, "`@component`"),
        ("app_framework.service()", AttributeError, "`@component`"),
        ("component(profile='dev')", TypeError, 'on_profile("prod")'),
        ("bean(initMethod='up')", TypeError, "`yield`"),
        ("component(colour='red')", TypeError, "Its keywords are name=, primary="),
        ("scheduled(fixedRate=5000)", TypeError, 'every="10s"'),
        ("scheduled('0 * * * *')", TypeError, "Its keywords are every=, cron="),
        ("on_property('shop.demo', having_value='true')", TypeError, "equals="),
        ("on_event(int)", TypeError, "The type of the method's parameter"),
        ("transactional(propagation='REQUIRES_NEW')", TypeError, "new=True"),
        ("exception_handler(KeyError, status_code=404)", TypeError, "status=409"),
        ("Autowired(print)", TypeError, "greeter: Autowired[Greeter]"),
        ("Application(title='Shop')", TypeError, "name="),
        ("app.run(port=8000)", TypeError, "--server.port="),
        ("app.get('/')", AttributeError, "@router.get"),
        ("app.include_router(None)", AttributeError, "sources=[router]"),
        ("app.dependency_overrides[int] = int", AttributeError, ".override(Type, fake)"),
        ("app.dependency_overrides = {}", AttributeError, ".override(Type, fake)"),
        ("app.context().getBean(int)", AttributeError, "context[Type]"),
        ("app.context().events.publish_event(1)", AttributeError, "await events.publish(event)"),
    ],
)
def test_the_error_names_our_way(written: str, kind: type[Exception], advice: str) -> None:
    with pytest.raises(kind, match=re.escape(advice)):
        exec(PRELUDE + written, {})


def test_foreign_names_are_no_aliases() -> None:
    assert not hasattr(app_framework, "Qualifier")
    assert not hasattr(app_framework.Application("shop"), "get")


def test_an_error_inside_of_a_function_is_left_alone() -> None:
    with pytest.raises(TypeError, match=r"for a name$"):
        app_framework.component("sms")  # type: ignore[call-overload]


@pytest.mark.parametrize(
    ("runner", "action"),
    [
        (ContextRunner().yaml("datasource: {url: x}"), "Write sql.url instead of datasource.url."),
        (ContextRunner().yaml("app.application.name: x"), "Write app.name instead of app.application.name."),
        (
            ContextRunner().yaml("spring: {profiles: {active: [dev]}, main: {banner-mode: x}}"),
            "Write app.profiles.active instead of spring.profiles.active. Remove the other keys of 'spring'.",
        ),
        (
            ContextRunner().yaml("spring.config.activate.on-profile: dev"),
            "Write app.config.activate.on-profile instead of spring.config.activate.on-profile.",
        ),
        (
            ContextRunner().arguments("--spring.profiles.active=dev"),
            "Write app.profiles.active instead of spring.profiles.active.",
        ),
    ],
)
def test_the_report_names_our_setting(runner: ContextRunner, action: str) -> None:
    assert runner.fails().action == action


def test_the_start_names_our_variable(caplog: pytest.LogCaptureFixture) -> None:
    with ContextRunner.of(app_framework.Application("shop")).only().environ({"SPRING_PROFILES_ACTIVE": "dev"}).run():
        assert "Rename it to APP_PROFILES_ACTIVE." in caplog.text
