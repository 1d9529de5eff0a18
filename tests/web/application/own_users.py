"""A FastAPI application with users of its own."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Annotated

from fastapi import APIRouter, Depends, FastAPI, Request
from starlette.routing import Mount

from app_framework.security import Authenticator, Principal, UnauthenticatedError
from app_framework.testing import Client, ContextRunner
from app_framework.web import requires

MODEL = """
server: {enabled: false}
management: {endpoints: {web: {exposure: {include: "*"}}}}
database: {tables: {sales: {columns: {city: varchar, amount: bigint}}}}
schemas: {Sales: {base: sales, cubes: {sales: {dimensions: {City: [city]}, measures: {total: {sum: amount}}}}}}
"""
EVERYTHING = {"path": "/**", "role": "anyone"}


class Users(Authenticator):
    """Takes a token for the names of its groups. `root` is an administrator of the node."""

    async def authenticate(self, authorization: bytes) -> Principal:
        name = authorization.decode().removeprefix("Bearer ")
        if name in ("unknown", "guessed"):
            raise UnauthenticatedError("invalid username or password", "root" if name == "guessed" else "")
        return Principal.of(name, ["admin"] if name == "root" else [], groups=name.split("+"))


def of(name: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {name}"}


def runner_of(sources: list[object], *rules: Mapping[str, object], has_cubes: bool = False) -> ContextRunner:
    runner = ContextRunner(sources=[Users, *sources]).only("web", "security", *(["database", "olap"] * has_cubes))
    runner = runner.yaml(MODEL) if has_cubes else runner.properties({"server.enabled": False})
    return runner.properties({"security.access-rules": list(rules)})


@contextmanager
def serving(sources: list[object], *rules: Mapping[str, object], has_cubes: bool = False) -> Iterator[Client]:
    with runner_of(sources, *rules, has_cubes=has_cubes).run() as context, Client(context) as client:
        yield client


def show_token(request: Request) -> str:
    return request.headers.get("authorization", "")


def editor(user: Annotated[Principal, requires("editor", "owner")]) -> str:
    return user.name


def guarded(place: str) -> object:
    guard = [requires("editor", "owner")]
    router = APIRouter(dependencies=guard if place == "router" else [])
    router.post("/articles", dependencies={"route": guard, "nested": [Depends(editor)]}.get(place))(show_token)
    if place in ("route", "router", "nested"):
        outer = APIRouter()
        outer.include_router(router, prefix="/v1")
        return outer
    own = FastAPI(dependencies=guard if place != "include" else [])
    own.include_router(
        router, prefix="" if place == "mount" else "/v1", dependencies=guard if place == "include" else []
    )
    return Mount("/v1", own) if place == "mount" else own
