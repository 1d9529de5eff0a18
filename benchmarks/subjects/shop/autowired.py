"""The routes with `Autowired`."""

from collections.abc import AsyncIterator

from fastapi import APIRouter

from app_framework import Application, Autowired, bean
from benchmarks.subjects.shop.components import (
    AREAS,
    FILLERS,
    Basket,
    Catalog,
    Inventory,
    Order,
    Receipt,
    confirm_order,
    make_offer,
    search_article,
)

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


def create_area(number: int) -> APIRouter:
    area = APIRouter(prefix=f"/area{number}")
    for filler in range(FILLERS):

        @area.get(f"/filler{filler}/{{article}}")
        async def read_title(article: int, catalog: Autowired[Catalog]) -> str:
            return catalog.find_title(article)

    @area.get("/articles/{article}")
    async def search(
        article: int, catalog: Autowired[Catalog], limit: int = 10, colour: str | None = None
    ) -> dict[str, object]:
        return search_article(article, limit, colour, catalog)

    @area.post("/orders")
    async def place_order(order: Order, catalog: Autowired[Catalog]) -> Receipt:
        return confirm_order(order, catalog)

    return area


app = Application(name="shop", sources=[catalog, inventory, basket, router, *map(create_area, range(AREAS))])
