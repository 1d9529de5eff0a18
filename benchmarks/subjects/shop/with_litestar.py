"""The routes in Litestar."""

from litestar import Litestar, Router, get, post
from litestar.di import Provide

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


@get("/offers/{article:int}")
async def offer(article: int, catalog: Catalog, inventory: Inventory, basket: Basket) -> dict[str, object]:
    return make_offer(article, catalog, inventory, basket)


def create_area(number: int) -> Router:
    @get([f"/filler{filler}/{{article:int}}" for filler in range(FILLERS)])
    async def read_title(article: int, catalog: Catalog) -> str:
        return catalog.find_title(article)

    @get("/articles/{article:int}")
    async def search(article: int, catalog: Catalog, limit: int = 10, colour: str | None = None) -> dict[str, object]:
        return search_article(article, limit, colour, catalog)

    @post("/orders", status_code=200)
    async def place_order(data: Order, catalog: Catalog) -> Receipt:
        return confirm_order(data, catalog)

    return Router(f"/area{number}", route_handlers=[read_title, search, place_order])


app = Litestar(
    route_handlers=[offer, *map(create_area, range(AREAS))],
    dependencies={
        "catalog": Provide(Catalog, use_cache=True, sync_to_thread=False),
        "inventory": Provide(Inventory, use_cache=True, sync_to_thread=False),
        "basket": Provide(open_basket),
    },
)
