"""Plain models, dataclasses and dictionaries inside a section follow the same rules as the section."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import timedelta
from typing import TypedDict

import pytest
from pydantic import BaseModel, Field as PydanticField

from app_framework import component
from app_framework.boot import ConfigProperties, Duration, Field
from app_framework.testing import ContextRunner


@dataclass
class Store:
    max_size: int = 1
    names: list[str] = field(default_factory=list)


class Age(TypedDict, total=False):
    max_age: int


class Retry(BaseModel):
    max_attempts: int = 3
    store: Store = Store()


class Shop(ConfigProperties, prefix="shop"):
    """A shop."""

    retry: Retry = Retry()
    stores: tuple[Store, ...] = ()
    age: Age = Age()
    by_name: dict[str, Retry] = Field(default_factory=dict)


@component
class Till:
    def __init__(self, shop: Shop) -> None:
        self.shop = shop


def test_keys_are_written_with_hyphens_at_every_depth() -> None:
    text = """
shop:
  retry: {max-attempts: 7, store: {max-size: 5, names: [a]}}
  stores: [{max-size: 2}]
  age: {max-age: 9}
  by-name: {some-key: {max-attempts: 1}}
"""
    with ContextRunner(sources=[Till]).yaml(text).run() as context:
        shop = context[Till].shop
    assert shop.retry == Retry(max_attempts=7, store=Store(5, ["a"]))
    assert (shop.stores, shop.age, shop.by_name) == ((Store(2),), {"max_age": 9}, {"some-key": Retry(max_attempts=1)})


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("retry: {max-attempt: 7}", "unknown key 'max-attempt' in 'shop.retry'. Did you mean: max-attempts"),
        ("retry: {max-attempts: x}", "shop.retry.max-attempts: 'x' is not a whole number"),
        ("stores: [{max-size: x}]", "'x' is not a whole number"),
        ("age: {max-aeg: 1}", "unknown key 'max-aeg' in 'shop.age'. Did you mean: max-age"),
    ],
)
def test_an_error_in_them_is_reported_with_its_place(text: str, told: str) -> None:
    assert told in ContextRunner(sources=[Till]).yaml(f"shop: {{{text}}}").fails().description


class Pool(BaseModel):
    size: int = PydanticField(default=-1, ge=0)
    wait: Duration = PydanticField(default="200ms")  # type: ignore[arg-type]


@dataclass(frozen=True)
class Backoff:
    first: Duration = "3s"  # type: ignore[assignment]
    tries: int = "many"  # type: ignore[assignment]


class Pools(ConfigProperties, prefix="pools"):
    """Pools with wrong defaults at every depth."""

    main: Pool = Field(default_factory=Pool, description="Main.")
    more: list[Pool] = Field(default=[], description="More.")
    named: dict[str, Pool] = Field(default={}, description="Named.")
    backoff: Backoff | None = Field(default=None, description="Backoff.")


@component
class Swimmer:
    def __init__(self, pools: Pools) -> None:
        self.pools = pools


def test_defaults_of_nested_models_are_validated() -> None:
    text = "pools: {more: [{size: 1}, {}], named: {a-b: {wait: 1s}}}"
    description = ContextRunner(sources=[Swimmer]).yaml(text).fails().description
    for place in ("main.size", "more[1].size", "named.a-b.size"):
        assert f"pools.{place}: its default '-1' must be greater than or equal to 0" in description
    assert "more[0]" not in description
    description = ContextRunner(sources=[Swimmer]).yaml("pools: {backoff: {first: 1s}}").fails().description
    assert "pools.backoff.tries: its default 'many' is not a whole number" in description


def test_defaults_of_nested_models_are_converted() -> None:
    text = "pools: {main: {size: 1}, more: [{size: 2}], backoff: {tries: 2}}"
    with ContextRunner(sources=[Swimmer]).yaml(text).run() as context:
        pools = context[Swimmer].pools
    assert pools.main.wait == pools.more[0].wait == timedelta(milliseconds=200)
    assert pools.backoff == Backoff(timedelta(seconds=3), 2)
