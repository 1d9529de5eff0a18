"""A pivot of a query cube, and where the Studio shows which nodes serve it."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from app_framework.boot import ApplicationContext
from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.testing import Client, ContextRunner
from tests.studio.shop import AUTO, MODEL, ROWS

pytestmark = pytest.mark.slow

DISTRIBUTED = """
distribution:
  data-cubes: {sales: {application: shop}}
  query-cubes: {world: {applications: {shop: {distributing-levels: [city]}}}}
"""


@pytest.fixture
def node(tmp_path: Path) -> Iterator[ApplicationContext]:
    (tmp_path / "sales.csv").write_text(ROWS)
    (tmp_path / "application.yml").write_text(MODEL + DISTRIBUTED)
    runner = ContextRunner([*AUTO, MessagingAutoConfiguration, DistributionAutoConfiguration]).directory(tmp_path)
    with runner.properties({"server.port": 0, "app.data-dir": tmp_path}).run() as context:
        yield context


def test_the_start_page_shows_which_nodes_serve_a_query_cube(node: ApplicationContext) -> None:
    with Client(node) as client:
        page = client.get("/studio").text
        (cubes,) = [each for each in client.get("/studio?format=json").json()["sections"] if each["title"] == "Cubes"]
    world = next(item for item in cubes["items"] if item["name"] == "world")
    assert world["text"].endswith("query cube of shop, started")
    (told,) = world["parts"]["Data cubes"]
    assert told.startswith("test/sales: active, version ")
    assert told in page
    assert "data cube of shop, joined" in page


def test_the_start_page_shows_where_data_cubes_differ(tmp_path: Path) -> None:
    """While one of them has a measure that the other lacks."""
    model = """
database: {tables: {north: {columns: {city: varchar, units: int}}, south: {columns: {city: varchar, units: int}}}}
schemas:
  N: {base: north, cubes: {north: {dimensions: {City: [city]}, measures: {units: {sum: units}}}}}
  S: {base: south, cubes: {south: {dimensions: {City: [city]}, measures: {units: {sum: units}, peak: {max: units}}}}}
distribution:
  data-cubes: {north: {application: shop}, south: {application: shop}}
  query-cubes: {world: {applications: {shop: {distributing-levels: [city]}}}}
"""
    runner = ContextRunner([*AUTO, MessagingAutoConfiguration, DistributionAutoConfiguration]).yaml(model)
    with (
        runner.properties({"server.port": 0, "app.data-dir": tmp_path}).run() as context,
        Client(context) as http,
    ):
        assert "measure &#39;peak&#39; is missing in &#39;test/north&#39;" in http.get("/studio").text


def test_the_cube_that_people_see_first_is_that_of_all_nodes(node: ApplicationContext) -> None:
    """The whole before its parts, also behind the link to the pivot."""
    with Client(node) as client:
        listed = client.get("/studio/cubes", params={"format": "json"}).json()["cubes"]
        assert [cube["name"] for cube in listed] == ["world", "sales"]
        first = client.get("/studio/cubes", follow_redirects=False)
        assert first.headers["location"] == "/studio/cubes/world/overview"


def test_a_page_is_there_while_no_node_responds(node: ApplicationContext) -> None:
    """A query cube that is stopped has nothing to show, and that is no failure of the page."""
    with Client(node) as client:
        assert client.post("/cubes/world/distribution/stop").status_code == 200
        for path in ("/studio/cubes/world", "/studio/cubes/world?format=json", "/studio/cubes?format=json", "/studio"):
            assert client.get(path).status_code == 200, path


def test_a_query_cube_whose_nodes_have_not_joined_says_whom_it_waits_for(tmp_path: Path) -> None:
    """The page and the start page name the nodes; there is nothing to pivot yet."""
    cubes = "world: {applications: {shop: {distributing-levels: [city], required-nodes: [oslo, bari]}}}"
    runner = ContextRunner([*AUTO, MessagingAutoConfiguration, DistributionAutoConfiguration]).directory(tmp_path)
    runner = runner.yaml(f"distribution: {{query-cubes: {{{cubes}}}}}")
    with (
        runner.properties({"server.port": 0, "app.data-dir": tmp_path}).run() as context,
        Client(context) as http,
    ):
        page = http.get("/studio/cubes/world")
        assert page.status_code == 200
        assert "This needs nodes &#39;oslo&#39; and &#39;bari&#39;" in page.text
        assert "Data cubes" in (start := http.get("/studio").text)
        assert "oslo: not joined yet" in start
