"""The route with FastAPI's `Depends`. The dependencies are coroutines, which need no thread."""

from typing import Annotated

from fastapi import APIRouter, Depends, FastAPI

from benchmarks.subjects.shop.components import Basket, Catalog, Inventory, make_offer, open_basket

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


app = FastAPI()
app.include_router(router)
