"""HEAD returns what GET does, without the body."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from fastapi import APIRouter
from starlette.responses import FileResponse, Response, StreamingResponse

from app_framework.boot import ApplicationContext
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.studio.autoconfigure import StudioAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web import WebApp
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.olap.http.shop import MODEL, ROWS

PROPERTIES = {"server.port": 0, "management.endpoint.health.probes.add-additional-paths": True}
VARYING = {"date", "x-request-id"}
router = APIRouter()


@router.get("/download")
async def download() -> Response:
    return FileResponse(__file__, filename="test.py")


@router.get("/endless")
async def endless() -> Response:
    return StreamingResponse(itertools.repeat(b"more"), media_type="text/plain")


@router.head("/own")
async def own_head() -> Response:
    return Response(headers={"X-Answered-By": "HEAD"})


@router.get("/own")
async def own_get() -> Response:
    return Response("text", headers={"X-Answered-By": "GET"})


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    """A node with cubes, the Studio and routes of its own, on a port."""
    folder: Path = tmp_path_factory.mktemp("shop")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    auto = [WebAutoConfiguration, StudioAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration]
    runner = ContextRunner(auto).directory(folder).sources(router).properties(PROPERTIES)
    with runner.run() as context:
        yield context


@pytest.fixture
def client(node: ApplicationContext) -> Iterator[httpx.Client]:
    with httpx.Client(base_url=node.addresses["http"]) as client:
        yield client


@pytest.mark.slow
def test_every_route_that_serves_get_serves_head(node: ApplicationContext, client: httpx.Client) -> None:
    """Pages, files, data and problems: the same status and headers; the connection goes on."""
    patterns = {route.pattern for route in node[WebApp].mappings if "GET" in (route.methods or ("GET",))}
    paths = {re.sub(r"{\w+(:path)?}", "sales", pattern) for pattern in patterns} - {"/endless", "/own"}
    found = {}
    for path in sorted({*paths, "/assets/studio.css", "/cubes/sales/members?level=shop", "/nothing"}):
        get, head = client.get(path), client.head(path)
        assert head.content == b""
        assert (head.status_code, *headers(head)) == (get.status_code, *headers(get)), path
        found[path] = head.status_code
    assert len(found) > 25
    assert {found[path] for path in ("/studio", "/cubes", "/download", "/assets/studio.css", "/livez")} == {200}
    assert found["/nothing"] == 404


def headers(answer: httpx.Response) -> list[tuple[str, str]]:
    return sorted((name, value) for name, value in answer.headers.items() if name not in VARYING)


def test_a_response_in_pieces_ends_with_its_head(client: httpx.Client) -> None:
    """What nobody reads is not made."""
    assert client.head("/endless").headers["content-type"].startswith("text/plain")
    assert client.get("/actuator").status_code == 200


def test_a_handler_may_serve_head_itself(client: httpx.Client) -> None:
    assert client.head("/own").headers["x-answered-by"] == "HEAD"
    assert client.get("/own").headers["x-answered-by"] == "GET"


def test_a_route_without_get_has_no_head(client: httpx.Client) -> None:
    answer = client.head("/cubes/sales/explain")
    assert (answer.status_code, answer.headers["allow"]) == (405, "POST")
