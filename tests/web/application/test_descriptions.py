"""The API descriptions of an application and of its node."""

from __future__ import annotations

import json
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from fastapi import APIRouter, Depends, FastAPI
from fastapi.security import OAuth2PasswordBearer
from pydantic import BaseModel, create_model
from starlette.routing import Mount

from tests.examples import sample_combinations
from tests.web.application.own_routes import mine, serving
from tests.web.application.own_users import EVERYTHING, guarded, of, serving as secured, show_token


def shop(field: str, **options: Any) -> FastAPI:
    """Return an application whose types have the same names as those of the others, and another field."""
    own = FastAPI(**options)
    order = create_model("Order", item=(create_model("Item", **{field: (int, ...)}), ...))  # type: ignore[call-overload]
    own.get("/orders", response_model=order, dependencies=[Depends(OAuth2PasswordBearer(f"/{field}"))])(mine)
    return own


@pytest.mark.slow
def test_the_only_application_keeps_its_description() -> None:
    own = shop("price", title="Shop")
    with serving(own) as client:
        assert (
            client.get("/openapi.json").json() == own.openapi() == client.get("/studio/application/openapi.json").json()
        )
        assert "Shop - Swagger UI" in client.get("/docs").text
        assert "/actuator/health" in client.get("/studio/openapi.json").json()["paths"]
        assert 'data-openapi="/studio/openapi.json"' in client.get("/studio/docs").text
        assert 'href="/studio/docs"' in client.get("/studio").text


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/docs", "/openapi.json"])
def test_an_application_that_hides_its_description_shows_none(path: str) -> None:
    with serving(shop("price", openapi_url=None)) as client:
        assert client.get(path).status_code == 404
        assert client.get(f"/studio{path}").status_code == 200


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "kind"), sample_combinations(["/openapi.json", "/studio/application/openapi.json"], [APIRouter, FastAPI])
)
def test_probes_are_served_while_a_description_is_created(kind: type[APIRouter | FastAPI], path: str) -> None:
    begun, probed = threading.Event(), threading.Event()

    def wait_for_probe(_: object) -> None:
        begun.set()
        assert probed.wait(20)

    class Slow(BaseModel, json_schema_extra=wait_for_probe):
        pass

    own = kind()
    own.get("/slow", response_model=Slow)(mine)
    with serving(own) as client, ThreadPoolExecutor() as threads:
        described = threads.submit(client.get, path)
        assert begun.wait(20)
        assert client.get("/actuator/health/liveness").status_code == 200
        probed.set()
        assert "/slow" in described.result().json()["paths"]


def test_several_sources_are_merged_and_keep_their_types() -> None:
    router, first = APIRouter(), shop("price")
    router.get("/mine")(mine)
    before = json.dumps(first.openapi())
    with serving(router, first, Mount("/v2", shop("cents")), Mount("/hidden", shop("x", openapi_url=None))) as client:
        whole, alone = (client.get(path).json() for path in ("/openapi.json", "/studio/application/openapi.json"))
        assert client.get("/studio/openapi.json").json() == whole
    assert sorted(alone["paths"]) == ["/mine", "/orders", "/v2/orders"]
    assert {*alone["paths"], "/actuator/health"} <= whole["paths"].keys()
    for schema in (whole, alone):
        types, logins = schema["components"]["schemas"], schema["components"]["securitySchemes"]
        assert set(re.findall(r'"#/components/schemas/([^"]+)"', json.dumps(schema))) <= types.keys()
        for path, field in (("/orders", "price"), ("/v2/orders", "cents")):
            operation = schema["paths"][path]["get"]
            order = types[operation["responses"]["200"]["content"]["application/json"]["schema"]["$ref"].split("/")[-1]]
            assert list(types[order["properties"]["item"]["$ref"].split("/")[-1]]["properties"]) == [field]
            assert logins[next(iter(operation["security"][0]))]["flows"]["password"]["tokenUrl"] == f"/{field}"
        ids = [operation["operationId"] for item in schema["paths"].values() for operation in item.values()]
        assert len(ids) == len(set(ids))
    assert json.dumps(first.openapi()) == before


@pytest.mark.slow
def test_the_description_follows_the_owner_of_each_route() -> None:
    router = APIRouter()
    router.get("/actuator/health", dependencies=[Depends(OAuth2PasswordBearer("/token"))])(show_token)
    with secured([router, guarded("route")], {**EVERYTHING, "for": "application"}) as client:
        schema = client.get("/openapi.json", headers=of("root")).json()
    paths = schema["paths"]
    assert paths["/actuator/health"]["get"]["security"] == [{"OAuth2PasswordBearer": []}]
    assert "OAuth2PasswordBearer" in schema["components"]["securitySchemes"]
    assert "role" not in paths["/v1/articles"]["post"]["responses"]["403"]["description"]
    assert "`admin`" in paths["/api/cluster/stop"]["post"]["responses"]["403"]["description"]
