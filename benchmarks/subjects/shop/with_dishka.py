"""The routes in FastAPI, with components from dishka."""

from dishka import FromDishka, Provider, Scope, make_async_container
from dishka.integrations.fastapi import DishkaRoute, setup_dishka
from fastapi import APIRouter, FastAPI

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

provider = Provider(scope=Scope.APP)
provider.provide_all(Catalog, Inventory)
provider.provide(open_basket, scope=Scope.REQUEST)

router = APIRouter(route_class=DishkaRoute)


@router.get("/offers/{article}")
async def offer(
    article: int, catalog: FromDishka[Catalog], inventory: FromDishka[Inventory], basket: FromDishka[Basket]
) -> dict[str, object]:
    return make_offer(article, catalog, inventory, basket)


def create_area(number: int) -> APIRouter:
    area = APIRouter(prefix=f"/area{number}", route_class=DishkaRoute)
    for filler in range(FILLERS):

        @area.get(f"/filler{filler}/{{article}}")
        async def read_title(article: int, catalog: FromDishka[Catalog]) -> str:
            return catalog.find_title(article)

    @area.get("/articles/{article}")
    async def search(
        article: int, catalog: FromDishka[Catalog], limit: int = 10, colour: str | None = None
    ) -> dict[str, object]:
        return search_article(article, limit, colour, catalog)

    @area.post("/orders")
    async def place_order(order: Order, catalog: FromDishka[Catalog]) -> Receipt:
        return confirm_order(order, catalog)

    return area


app = FastAPI()
app.include_router(router)
for number in range(AREAS):
    app.include_router(create_area(number))
setup_dishka(make_async_container(provider), app)
