"""The routes with FastAPI's `Depends`. The dependencies are coroutines, which need no thread."""

from typing import Annotated

from fastapi import APIRouter, Depends, FastAPI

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
    open_basket,
    search_article,
)

router = APIRouter()
CATALOG = Catalog()
INVENTORY = Inventory()


async def get_catalog() -> Catalog:
    return CATALOG


async def get_inventory() -> Inventory:
    return INVENTORY


@router.get("/offers/{article}")
async def offer(
    article: int,
    catalog: Annotated[Catalog, Depends(get_catalog)],
    inventory: Annotated[Inventory, Depends(get_inventory)],
    basket: Annotated[Basket, Depends(open_basket)],
) -> dict[str, object]:
    return make_offer(article, catalog, inventory, basket)


def create_area(number: int) -> APIRouter:
    area = APIRouter(prefix=f"/area{number}")
    for filler in range(FILLERS):

        @area.get(f"/filler{filler}/{{article}}")
        async def read_title(article: int, catalog: Annotated[Catalog, Depends(get_catalog)]) -> str:
            return catalog.find_title(article)

    @area.get("/articles/{article}")
    async def search(
        article: int, catalog: Annotated[Catalog, Depends(get_catalog)], limit: int = 10, colour: str | None = None
    ) -> dict[str, object]:
        return search_article(article, limit, colour, catalog)

    @area.post("/orders")
    async def place_order(order: Order, catalog: Annotated[Catalog, Depends(get_catalog)]) -> Receipt:
        return confirm_order(order, catalog)

    return area


app = FastAPI()
app.include_router(router)
for number in range(AREAS):
    app.include_router(create_area(number))
