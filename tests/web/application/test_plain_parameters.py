"""The start names routes that take a settings class or a component without `Autowired`."""

from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated, Any, Literal

import pytest
from fastapi import APIRouter, Depends, FastAPI, Query
from fastapi.exceptions import FastAPIError
from pydantic import BaseModel

from app_framework import Autowired, ConfigProperties, bean, component
from app_framework.boot.autowiring.diagnosis import advise_on_route
from app_framework.testing import ContextRunner

# pydantic says so about each model in a route that is not built yet, as settings classes are.
pytestmark = pytest.mark.filterwarnings("ignore:The 'alias' attribute")

WEB = ContextRunner().only("web").properties({"server.enabled": False})


class Shop(ConfigProperties, prefix="shop"):
    tax_rate: float = 0.2


@component
@dataclass
class Prices:
    discount: float = 0


@dataclass
class Limits:
    daily: int = 1


class Order(BaseModel):
    item: str


@dataclass
class Page:
    size: int = 10


@bean
def limits() -> Limits:
    return Limits()


@bean
def rate() -> Decimal:
    return Decimal(1)


def create_handler(hint: Any) -> Callable[..., None]:
    def pay(wanted: hint) -> None: ...

    return pay


def route_to(handler: Callable[..., None]) -> APIRouter:
    router = APIRouter()
    router.post("/pay")(handler)
    return router


def read_warnings(source: object, **properties: object) -> tuple[str, ...]:
    return WEB.sources(Prices, limits, rate, source).properties(properties).prepare().wiring.warnings


@pytest.mark.slow
@pytest.mark.parametrize("cls", [Shop, Prices, Limits])
@pytest.mark.parametrize("form", [lambda cls: cls, lambda cls: cls | None, lambda cls: Annotated[cls, Depends()]])
def test_a_parameter_without_autowired_is_named(cls: type, form: Callable[[type], object]) -> None:
    router = route_to(create_handler(form(cls)))
    (warning,) = read_warnings(router)
    assert "test_plain_parameters.py:" in warning
    assert f"Write `wanted: Autowired[{cls.__name__}]`" in warning
    assert read_warnings(router, **{"app.ignore-warnings": [warning.split('"')[-2]]}) == ()


def test_dependencies_of_mounted_applications_are_searched() -> None:
    outer, inner = FastAPI(), FastAPI()
    inner.include_router(route_to(lambda: None), dependencies=[Depends(create_handler(Annotated[Shop, Query()]))])
    outer.mount("/v1", inner)
    assert len(read_warnings(outer, shop={"tax-rate": 0.07})) == 1


def test_a_router_that_a_bean_returns_is_searched_at_the_start(caplog: pytest.LogCaptureFixture) -> None:
    @bean
    def routes() -> APIRouter:
        return route_to(create_handler(Prices))

    with WEB.sources(Prices, routes).run():
        assert caplog.text.count("Autowired[Prices]") == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    "hint",
    [Autowired[Shop], Autowired[Prices], Order, list[Order], Annotated[Page, Depends()], Decimal, Literal["a"], Any],
    ids=str,
)
def test_other_parameters_are_not(hint: object) -> None:
    assert read_warnings(route_to(create_handler(hint))) == ()


def test_a_component_that_fastapi_refuses_is_explained() -> None:
    class Mailer: ...

    with pytest.raises(FastAPIError) as refusal:
        route_to(create_handler(Mailer))
    assert advise_on_route(refusal.value).endswith("Autowired[Mailer].")
