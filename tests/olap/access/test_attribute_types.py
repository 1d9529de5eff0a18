"""An id in a user's attribute matches the member with the same digits, be it a number or a text."""

from uuid import UUID

import pytest

from app_framework.olap import CubeQuery, Manager
from app_framework.security import Principal
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from tests.distribution.configured_node import ROOMS

ID = UUID(int=171)
ORDERS = f"code,number,total\n42,42,1\n042,7,2\n42.0,1,4\nTrue,2,8\n{ID},3,16\n"
MODEL = """
database: {tables: {orders: {source: {csv: orders.csv}, columns: {code: text}}}}
schemas:
  Shop:
    cubes:
      whole:
        dimensions: {Code: [code], Number: [number]}
        parts: {sales: {base: orders, measures: {revenue: {sum: total}}}}
security:
  users: {u: {password: a long password, roles: [reader]}}
  cube-rules:
    - {cube: whole, groups: [code], where: {code: {user: shop}}}
    - {cube: whole, groups: [number], where: {number: {user: shop}}}
"""


@pytest.fixture(scope="module")
def manager(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shops")
    (folder / "orders.csv").write_text(ORDERS)
    (folder / "application.yml").write_text(MODEL)
    with ContextRunner([*ROOMS, SecurityAutoConfiguration]).directory(folder).run() as context:
        yield context[Manager]


@pytest.mark.promise
@pytest.mark.parametrize(
    ("level", "value", "revenue"),
    [("code", 42, 1), ("number", "42", 1), ("code", ID, 16), ("code", "042", 2), ("code", True, None)],
)
def test_an_attribute_matches_the_member_with_the_same_digits(manager, level, value, revenue):
    seen = manager.seen_by(Principal.viewer("ana", tenant=42, groups=[level], attributes={"shop": [value]}))
    for cube in ("sales", "whole"):
        rows = seen.query_sync(cube, CubeQuery(["revenue"])).rows
        assert (rows[0][0] if rows else None) == revenue
