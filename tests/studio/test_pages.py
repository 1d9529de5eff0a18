"""`/studio/cubes` without a browser: pages, twins, queries of a layout, and what the policy allows."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from app_framework.boot import ApplicationContext
from app_framework.database import Database
from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.documents.databases import DocumentDatabases
from app_framework.studio.autoconfigure import StudioAutoConfiguration
from app_framework.studio.views import SharedViews
from app_framework.testing import Client, ContextRunner
from app_framework.web.pages import CONTENT_SECURITY_POLICY
from tests.documents.http.users import ROLES, USERS
from tests.studio.shop import AUTO, MODEL, ROWS


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    folder: Path = tmp_path_factory.mktemp("shop")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    with ContextRunner(AUTO).directory(folder).properties({"server.enabled": False}).run() as context:
        yield context


@pytest.fixture(scope="module")
def client(node: ApplicationContext) -> Iterator[Client]:
    with Client(node, follow_redirects=True) as client:
        yield client


@pytest.mark.slow
def test_the_start_page_leads_to_the_pivot_of_each_cube(client: Client) -> None:
    """And `/studio/cubes` to the first one."""
    assert 'href="/studio/cubes/sales/overview"' in client.get("/studio").text
    assert client.get("/studio/cubes").url.path == "/studio/cubes/sales/overview"
    assert client.get("/studio/cubes?format=json").json()["cubes"] == [
        {"name": "sales", "caption": "sales", "url": "/studio/cubes/sales"}
    ]


@pytest.mark.slow
def test_without_the_starter_the_start_page_leads_to_the_description(tmp_path: Path) -> None:
    """The web alone has no pivot."""
    (tmp_path / "sales.csv").write_text(ROWS)
    (tmp_path / "application.yml").write_text(MODEL)
    auto = [each for each in AUTO if each is not StudioAutoConfiguration]
    runner = ContextRunner(auto).directory(tmp_path).properties({"server.enabled": False})
    with runner.run() as context, Client(context) as client:
        assert 'href="/cubes/sales"' in client.get("/studio").text
        assert client.get("/studio/cubes").status_code == 404


@pytest.mark.slow
def test_the_page_creates_the_database_of_views_again_after_it_was_deleted(tmp_path: Path) -> None:
    """The record of a deleted database stays for a while."""
    auto = [*AUTO, DocumentsAutoConfiguration]
    runner = ContextRunner(auto).directory(tmp_path).properties({"server.enabled": False, "app.data-dir": tmp_path})
    with runner.run() as context, Client(context) as client:

        def has_views() -> bool:
            return bool(client.get("/studio/dashboards?format=json").json()["has_views"])

        assert not has_views()
        assert client.post("/databases", json={"name": "Studio"}).status_code == 201
        assert has_views()
        assert client.delete("/databases/Studio?confirm=Studio").status_code == 200
        assert not has_views()


@pytest.mark.slow
def test_the_first_writer_shares_a_view_on_a_secured_node(tmp_path: Path) -> None:
    """The page creates the database for it, which otherwise needs an admin."""
    runner = ContextRunner([*AUTO, DocumentsAutoConfiguration]).directory(tmp_path)
    with runner.properties({**USERS, "server.enabled": False, "app.data-dir": tmp_path}).run() as context:
        reader, writer = (Client(context, auth=ROLES[role]) for role in ("reader", "writer"))
        assert reader.post("/studio/views").status_code == 403
        assert writer.post("/databases", json={"name": "Studio"}).status_code == 403
        assert writer.post("/studio/views").status_code == writer.post("/studio/views").status_code == 200
        assert writer.put("/databases/Studio/docs/views/sales/Mine", json={"Name": "Mine"}).status_code == 201
        assert reader.get("/databases/Studio/docs/views/sales/Mine").json()["Name"] == "Mine"


@pytest.mark.slow
@pytest.mark.parametrize("copies", [1, None])
def test_views_with_one_copy_get_more(tmp_path: Path, copies: int | None) -> None:
    """The supervisor of the cluster places them as soon as there are other nodes."""
    runner = ContextRunner([*AUTO, DocumentsAutoConfiguration]).directory(tmp_path)
    with runner.properties({"server.enabled": False, "app.data-dir": tmp_path}).run() as context:
        client = Client(context)
        client.post("/databases", json={"name": "Studio", "replicationFactor": copies}).raise_for_status()
        databases = context[DocumentDatabases]
        views = SharedViews(lambda: databases)
        context.call(views.start())
        context.call(databases.registry.until(lambda: databases.record("Studio").is_dynamic))
        context.call(views.stop())
        assert client.get("/databases/Studio").json()["replicationFactor"] == 3
        assert client.get("/databases/Studio/settings").json()["conflicts"] == {"default": "latest"}


def test_a_node_without_cubes_says_how_to_get_one() -> None:
    """The page is there, and says what to write."""
    with ContextRunner(AUTO).properties({"server.enabled": False}).run() as context, Client(context) as client:
        assert "application.yml" in client.get("/studio/cubes").text
        assert client.get("/studio/cubes?format=json").json()["cubes"] == []
        assert client.get("/studio/cubes/sales").json()["code"] == "UNKNOWN_CUBE"


def test_the_twin_says_what_a_pivot_can_be_made_of(client: Client) -> None:
    """Levels and measures with types and formats, and the first layout."""
    twin = client.get("/studio/cubes/sales?format=json").json()
    assert twin["first"] == {"rows": ["city"], "values": ["lines", "items", "amount", "revenue"]}
    levels = [
        level for each in twin["dimensions"] for hierarchy in each["hierarchies"] for level in hierarchy["levels"]
    ]
    assert {level["name"]: level["type"] for level in levels}["day"] == "date"
    assert {measure["name"]: measure["format"] for measure in twin["measures"]}["revenue"] == "#,##0.00"


@pytest.mark.slow
def test_the_page_runs_nothing_that_is_not_ours(client: Client) -> None:
    """Scripts and styles only from this node, none in the page itself, and every link works."""
    page = client.get("/studio/cubes/sales")
    assert page.headers["content-security-policy"] == CONTENT_SECURITY_POLICY
    assert not re.search(r"<script[^>]*>[^<]|<style|\sstyle=|\son\w+=", page.text)
    links = re.findall(r'(?:src|href)="([^"]+)"', page.text)
    assert all(link.startswith("/") for link in links), links
    assert {link: client.get(link).status_code for link in links} == dict.fromkeys(links, 200)


@pytest.mark.slow
def test_the_page_is_small(client: Client) -> None:
    """With all files that its table waits for, at most 217 kB.

    Vectors and branches need 7, labels 5, translations 5, and the code for parts, gaps and embedded frames about 5.
    Formats as in spreadsheets, and leaving out the running totals that the node refuses, need 2.
    Retrying scripts needs 2, and so do the states of the head after an ended session or an outage.
    Reloading the partial result of another process needs a few hundred bytes.
    """
    page = client.get("/studio/cubes/sales")
    files = set(re.findall(r'(?:src|href)="(/assets/[^"]+)"', page.text))
    assert len(page.content) + sum(len(client.get(file).content) for file in files) <= 217_000


@pytest.mark.slow
def test_a_name_in_the_model_is_no_markup(tmp_path: Path) -> None:
    """A caption with a tag in it is text on the page."""
    (tmp_path / "sales.csv").write_text(ROWS)
    caption = "        caption: <b>&\"'\n"
    (tmp_path / "application.yml").write_text(MODEL.replace("        dimensions", caption + "        dimensions"))
    runner = ContextRunner(AUTO).directory(tmp_path).properties({"server.enabled": False})
    with runner.run() as context, Client(context) as client:
        page = client.get("/studio/cubes/sales").text
        assert "<b>" not in page
        assert "&lt;b&gt;" in page


@pytest.mark.slow
@pytest.mark.parametrize("path", [":memory:", "sales.duckdb"])
def test_the_pivot_says_when_branches_end_with_the_process(tmp_path: Path, path: str) -> None:
    (tmp_path / "sales.csv").write_text(ROWS)
    (tmp_path / "application.yml").write_text(MODEL)
    runner = ContextRunner(AUTO).directory(tmp_path).properties({"server.enabled": False, "database.path": path})
    note = "Branches end with this process"
    with runner.run() as context, Client(context) as client:
        assert note not in client.get("/studio/cubes/sales").text
        context[Database].create_branch("plan").result()
        assert (note in client.get("/studio/cubes/sales").text) == (path == ":memory:")
