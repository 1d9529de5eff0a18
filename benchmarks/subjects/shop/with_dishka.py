"""The route in FastAPI, with components from dishka."""

from dishka import FromDishka, Provider, Scope, make_async_container
from dishka.integrations.fastapi import DishkaRoute, setup_dishka
from fastapi import APIRouter, FastAPI

from benchmarks.subjects.shop.components import Basket, Catalog, Inventory, make_offer, open_basket

provider = Provider(scope=Scope.APP)
provider.provide_all(Catalog, Inventory)
provider.provide(open_basket, scope=Scope.REQUEST)

router = APIRouter(route_class=DishkaRoute)


@router.get("/offers/{article}")
async def offer(
    article: int, catalog: FromDishka[Catalog], inventory: FromDishka[Inventory], basket: FromDishka[Basket]
) -> dict[str, object]:
    return make_offer(article, catalog, inventory, basket)


app = FastAPI()
app.include_router(router)
setup_dishka(make_async_container(provider), app)
