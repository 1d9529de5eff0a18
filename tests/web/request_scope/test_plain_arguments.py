"""Handlers receive the same arguments from a plan as from FastAPI's solver."""

import functools
from typing import Annotated, Any

import fastapi.routing
import pytest
from fastapi import APIRouter, FastAPI, Header
from fastapi.dependencies.utils import get_dependant
from fastapi.routing import APIRoute

from app_framework.testing import Client, ContextRunner
from tests.web.request_scope.generated_routes import compare_responses


@pytest.mark.slow
def test_generated_requests_get_the_bytes_of_plain_fastapi() -> None:
    counts = compare_responses(seed=1)
    assert min(counts["planned"], counts["200"], counts["422"]) > 200, counts


def test_a_parameter_that_is_added_to_a_finished_route_is_read(web: ContextRunner) -> None:
    app = FastAPI()

    @app.get("/{key}")
    async def read(key: int) -> int:
        return key

    def require_tenant(tenant: Annotated[str, Header()]) -> None: ...

    route = app.routes[-1]
    assert isinstance(route, APIRoute)
    with web.sources(app).run() as context, Client(context) as client:
        assert client.get("/1").json() == 1
        route.dependant.header_params += get_dependant(path="", call=require_tenant).header_params
        assert client.get("/1").status_code == 422


def test_a_header_that_a_wrapper_of_the_solver_sets_reaches_no_other_request(
    web: ContextRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    router = APIRouter()

    @router.get("/{key}")
    async def read(key: int) -> int:
        return key

    with web.sources(router).run() as context, Client(context) as client:
        client.get("/0")
        solve = vars(fastapi.routing)["solve_dependencies"]

        @functools.wraps(solve)
        async def add_header(**arguments: Any) -> Any:
            solved = await solve(**arguments)
            solved.response.headers.append("x-key", str(solved.values["key"]))
            return solved

        monkeypatch.setattr(fastapi.routing, "solve_dependencies", add_header)
        assert [client.get(f"/{key}").headers["x-key"] for key in (1, 2)] == ["1", "2"]
