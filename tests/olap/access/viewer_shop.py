"""A platform of shops whose owners are viewers, with a cube of each kind over the same orders."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
from fastapi import APIRouter

from app_framework import Application, Autowired, component
from app_framework.boot import ApplicationContext
from app_framework.client import AsyncCubes
from app_framework.olap import CubeQuery, Drillthrough, Manager
from app_framework.security import Authenticator, Principal, UnauthenticatedError
from app_framework.testing import ContextRunner
from app_framework.web import requires

ORDERS = """id,shop,created,product,total,cost,note
1,alp,2025-03-01T02:00:00Z,Tea,10,4,private
2,alp,2025-03-01T20:00:00Z,Ink,20,5,private
3,bay,2025-03-05T12:00:00Z,Gold,900,7,private
"""
MODEL = """
server.port: 0
database:
  tables:
    orders: {source: {csv: orders.csv}, key: id, columns: {created: timestamptz}}
    visits: {source: {csv: visits.csv}}
    staff: {columns: {person: text}}
    towns: {columns: {town: text}}
schemas:
  Shop:
    base: orders
    cubes:
      sales: &sales
        dimensions:
          Shop: [shop]
          Time: {date: created, levels: [year, month, date]}
          Product: [product]
        measures:
          revenue: {sum: total}
          margin: {sum: total - cost}
      lean: *sales
      totals: *sales
      unfiltered: *sales
      whole:
        parts:
          sold: {<<: *sales, base: orders}
          seen: {base: visits, dimensions: {Shop: [shop]}, measures: {visitors: {sum: visitors}}}
  Staff: {base: staff, cubes: {people: {dimensions: {Person: [person]}, measures: {heads: {count: "*"}}}}}
  Open: {base: towns, cubes: {towns: {dimensions: {Town: [town]}, measures: {towns: {count: "*"}}}}}
distribution:
  data-cubes: {sales: {application: shop}}
  query-cubes: {world: {applications: {shop: {distributing-levels: [shop]}}}}
security:
  roles: {admin: ["*"]}
  cube-rules:
    - {cube: towns, groups: "*"}
    - {cube: sales, groups: staff}
    - {cube: sales, groups: customer, where: &own {shop: {user: shop}}, columns: &columns [id, created, total]}
    - {cube: sales, groups: partner, where: {shop: bay}, columns: [id]}
    - {cube: lean, groups: customer, where: *own, columns: *columns, hide: margin}
    - {cube: totals, groups: customer, where: *own}
    - {cube: unfiltered, groups: partner, where: all}
    - {cube: world, groups: customer, where: *own, columns: *columns, hide: margin}
    - {cube: whole, groups: customer, where: *own}
    - {cube: sold, groups: customer, where: *own, columns: *columns}
"""
ALP = {"tenant": "alp", "groups": ["customer"], "attributes": {"shop": ["alp"]}}
USERS = {
    "alp": Principal.viewer("ana", **ALP),
    "west": Principal.viewer("wes", **ALP, time_zone="America/Los_Angeles"),
    "both": Principal.viewer("bo", **{**ALP, "groups": ["customer", "partner"]}),
    "reader": Principal.of("rea", ["reader"], ["customer"], {"shop": ["alp"]}),
    "root": Principal.of("root", ["admin"], ["staff"]),
}
router = APIRouter(prefix="/own", dependencies=[requires()])


@component
class Users(Authenticator):
    async def authenticate(self, authorization: bytes) -> Principal:
        name = "alp" if authorization.startswith(b"Basic ") else authorization.decode().removeprefix("Bearer ")
        if name not in USERS:
            raise UnauthenticatedError("an unknown token")
        return USERS[name]


@router.get("/{work}")
async def use_cubes(work: str, manager: Autowired[Manager], cubes: Autowired[AsyncCubes]) -> object:
    """Make a request that no route of the node has parsed."""
    costs = CubeQuery(["x"], define={"x": {"sum": "cost"}})
    match work:
        case "query":
            return (await manager.query("sales", costs)).rows
        case "cube":
            return (await manager.cube("sales").query(query=costs)).rows
        case "batch":
            results = await manager.query_all([("sales", costs), ("sales", costs)])
            raise next(result for result in results if isinstance(result, Exception))
        case "rows":
            with await manager.drillthrough("sales", Drillthrough(columns=["cost"])) as rows:
                return list(rows)
        case "explain":
            return await manager.explain("sales", CubeQuery(["revenue"]))
        case "delete":
            return str(await cubes["unfiltered"].delete("orders", {"id": 1}))
    return (await cubes["sales"].query("revenue")).rows


def prepare(folder: Path, model: str = MODEL, *sources: object) -> ContextRunner:
    (folder / "orders.csv").write_text(ORDERS)
    (folder / "visits.csv").write_text("shop,visitors\nalp,5\nbay,70\n")
    (folder / "application.yml").write_text(model)
    return ContextRunner.of(Application("shops", sources=[Users, router, *sources])).directory(folder)


@contextmanager
def connect_as(node: ApplicationContext, token: str) -> Iterator[httpx.Client]:
    headers = {"Authorization": f"Bearer {token}"}
    with httpx.Client(base_url=node.addresses["http"], headers=headers, timeout=120, trust_env=False) as client:
        yield client
