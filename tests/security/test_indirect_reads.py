"""A rule also holds for the requests that reach its data under another path."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from app_framework.boot import ApplicationContext
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.studio.autoconfigure import StudioAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.promise

STARTERS = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration, SecurityAutoConfiguration]
RUNNER = ContextRunner([*STARTERS, StudioAutoConfiguration]).yaml("""
server.enabled: false
management.endpoints.web.exposure.include: [cubes]
database.tables.sales.columns: {city: text}
schemas.Shop: {base: sales, cubes: {sales: {dimensions: {City: [city]}, measures: {sold: {count: "*"}}}}}
security:
  tokens:
    ana: {token: ana-0123456789abcdef, roles: reader, groups: [oslo]}
    ada: {token: ada-0123456789abcdef, roles: admin, groups: [staff]}
    ben: {token: ben-0123456789abcdef, roles: writer, groups: [staff]}
  access-rules:
    - {path: /database/branches/plan/**, role: admin}
    - {path: /actuator/cubes, methods: [GET], role: reader}
  cube-rules:
    - {cube: sales, groups: [staff]}
    - {cube: sales, groups: [oslo], where: {city: Oslo}}
""")


@pytest.fixture(scope="module")
def node() -> Iterator[ApplicationContext]:
    with RUNNER.run() as context:
        yield context


def log_in(node: ApplicationContext, user: str) -> Client:
    return Client(node, token=f"{user}-0123456789abcdef")


def test_a_protected_branch_is_not_read_through_a_cube_or_as_a_scenario(node: ApplicationContext) -> None:
    with log_in(node, "ada") as admin, log_in(node, "ben") as writer:
        admin.post("/database/branches", json={"name": "plan"}).raise_for_status()
        for path in ("/cubes/sales/query?measures=sold&branch=plan", "/studio/cubes/sales/scenarios/plan/review"):
            assert (admin.get(path).status_code, writer.get(path).status_code) == (200, 403), path


@pytest.mark.parametrize(("user", "listed"), [("ben", ["sales"]), ("ana", [])])
def test_only_unrestricted_users_get_facts_about_all_rows(
    node: ApplicationContext, user: str, listed: list[str]
) -> None:
    with log_in(node, user) as client:
        assert list(client.get("/actuator/cubes").json()["cubes"]) == listed


def test_a_cube_without_rules_over_a_copy_of_the_same_file_stops_the_start(tmp_path: Path) -> None:
    (file := tmp_path / "sales.csv").write_text("city\nOslo\n")
    cube = {"dimensions": {"City": ["city"]}, "measures": {"copied": {"count": "*"}}}
    settings = {
        "database.tables": {name: {"source": {"csv": str(file)}} for name in ("sales", "copy")},
        "schemas.Open": {"base": "copy", "cubes": {"open": cube}},
    }
    assert "a table with the same source as the table 'sales'" in RUNNER.properties(settings).fails().description
