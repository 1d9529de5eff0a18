"""The route with `Autowired`."""

from collections.abc import AsyncIterator

from fastapi import APIRouter

from app_framework import Application, Autowired, bean
from benchmarks.subjects.shop.components import Basket, Catalog, Inventory, make_offer

router = APIRouter()


@bean
def catalog() -> Catalog:
    return Catalog()


@bean
def inventory() -> Inventory:
    return Inventory()


@bean(scope="request")
async def basket() -> AsyncIterator[Basket]:
    opened = Basket()
    yield opened
    opened.articles.clear()


@router.get("/offers/{article}")
async def offer(
    article: int, catalog: Autowired[Catalog], inventory: Autowired[Inventory], basket: Autowired[Basket]
) -> dict[str, object]:
    return make_offer(article, catalog, inventory, basket)


app = Application(name="shop", sources=[catalog, inventory, basket, router])
