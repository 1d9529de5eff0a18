"""The route in Litestar."""

from litestar import Litestar, get
from litestar.di import Provide

from benchmarks.subjects.shop.components import Basket, Catalog, Inventory, make_offer, open_basket


@get("/offers/{article:int}")
async def offer(article: int, catalog: Catalog, inventory: Inventory, basket: Basket) -> dict[str, object]:
    return make_offer(article, catalog, inventory, basket)


app = Litestar(
    route_handlers=[offer],
    dependencies={
        "catalog": Provide(Catalog, use_cache=True, sync_to_thread=False),
        "inventory": Provide(Inventory, use_cache=True, sync_to_thread=False),
        "basket": Provide(open_basket),
    },
)
