"""Code that works in Spring, but means something else here, gets a warning with the right spelling."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import pytest

from app_framework import Autowired, Named, bean, configuration
from app_framework.testing import ContextRunner


class Pool:
    pass


@dataclass
class Reports:
    pool: Autowired[Pool]


class WithField:
    pool: Autowired[Pool]


class WithQuotedField:
    pool: Autowired[Pool]


class Inheriting(WithField):
    pass


class Assigning(WithField):
    def __init__(self, given: Pool) -> None:
        self.pool = given


@configuration
class Pools:
    @bean
    def pool(self) -> Pool:
        return Pool()


@configuration
class Calling(Pools):
    @bean
    def reports(self) -> Reports:
        return Reports(self.pool())


@configuration
class CallingThroughHelper(Pools):
    @bean
    async def reports(self) -> Reports:
        return self._build()[0]

    def _build(self) -> list[Reports]:
        return [Reports(self.pool()) for _ in range(1)]


@bean
def pool() -> Pool:
    return Pool()


@bean
def calling() -> Reports:
    return Reports(pool())


@bean
def calling_another_class(pools: Pools) -> Reports:
    return Reports(pools.pool())


@bean
def receiving(pool: Pool) -> Reports:
    return Reports(pool)


@bean
def api_key() -> str:
    return "secret"


@bean
def key_file() -> Path:
    return Path("key")


@dataclass
class Greeter:
    greeting: str = "Hello"
    title: str | None = None
    templates: Path = Path()


@dataclass
class Caller:
    api_key: str = ""
    token: Annotated[str, Named("api_key")] = ""


def list_warnings(*sources: object) -> tuple[str, ...]:
    with ContextRunner(sources=sources).run() as context:
        return context.wiring.warnings


@pytest.mark.parametrize("source", [WithField, WithQuotedField, Inheriting])
def test_an_autowired_attribute_is_not_injected(source: type) -> None:
    (warning,) = list_warnings(Pool, source)
    assert "`def __init__(self, pool: Pool)`" in warning


@pytest.mark.slow
@pytest.mark.parametrize(
    "sources", [[Calling], [CallingThroughHelper], [pool, calling], [Pools, calling_another_class]]
)
def test_a_bean_that_calls_another_creates_a_second_instance(sources: list[object]) -> None:
    (warning,) = list_warnings(*sources)
    assert warning.endswith("a second instance. To receive the component, add the parameter `pool: Pool`")


def test_a_default_value_is_replaced_by_an_unrelated_bean() -> None:
    greeting, _title, _templates = list_warnings(api_key, key_file, Greeter)
    assert greeting.startswith("parameter 'greeting' of component 'greeter'")
    assert "Annotated[str, Named('api_key')]" in greeting


def test_the_right_spellings_get_no_warning() -> None:
    assert list_warnings(pool, receiving, Reports, Assigning, api_key, Caller) == ()
