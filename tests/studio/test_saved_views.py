"""Saving an application again keeps the views that its users have saved in it."""

import json
from contextlib import contextmanager

import httpx
import pytest

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.inference.autoconfigure import InferenceConfiguration
from app_framework.testing import ContextRunner
from tests.studio.shop import AUTO, ROWS

pytestmark = pytest.mark.slow
VIEWS = "/studio/views/file"


@contextmanager
def connect(runner):
    with (
        runner.properties({"server.port": 0}).run() as context,
        httpx.Client(base_url=context.addresses["http"], timeout=60) as client,
    ):
        yield client


@pytest.fixture
def opened(tmp_path):
    """A node with opened data, which it has saved in the folder `app`."""
    (tmp_path / "sales.csv").write_text(ROWS)
    runner = ContextRunner(AUTO, [InferenceConfiguration]).directory(tmp_path)
    runner = runner.yaml("database: {tables: {sales: {source: {csv: sales.csv}}}}\nstudio.views-file: opened.json")
    with connect(runner) as client:
        assert save(client) == ""
        yield client


def save(client):
    response = client.post("/studio/cubes/sales/application", json={"folder": "app", "overwrite": True})
    return response.raise_for_status().json().get("warning", "")


def save_views(client, cube="sales", **layouts):
    for name, layout in layouts.items():
        client.post(VIEWS, json={"cube": cube, "name": name, "layout": layout}).raise_for_status()


def test_the_log_names_the_views_of_a_missing_cube_once(opened, caplog):
    save_views(opened, Kept="#values=amount")
    save_views(opened, "*", Board="#cards=[]")
    save_views(opened, "nyc", Airlines="#rows=airline", Hours="#rows=hour")
    for _ in range(2):
        assert len(opened.get(VIEWS).json()) == 4
    (message,) = [message for message in caplog.messages if "studio.views-file" in message]
    assert "the cube 'nyc', which this node does not have: 'Airlines', 'Hours'" in message


@pytest.mark.parametrize("file", ["views.json", "shared/ours.json"])
def test_the_views_of_both_sides_stay(opened, tmp_path, file):
    configuration = tmp_path / "app" / "application.yml"
    configuration.write_text(configuration.read_text().replace("views.json", file))
    application = ContextRunner(AUTO).directory(tmp_path / "app")
    with connect(application) as client:
        save_views(client, Board="#board", Both="#theirs", Same="#same")
        save_views(client, "*", Wall="#wall")
    assert save(opened) == ""  # without any views of its own
    save_views(opened, Both="#mine", Same="#same", **{"Both (2)": "#second"})
    assert save(opened).endswith("another view 'Both', so that of the opened data is saved as 'Both (3)'.")
    assert save(opened) == ""
    with connect(application) as client:
        assert {view["name"]: view["layout"] for view in client.get(VIEWS).json()} == {
            "Wall": "#wall",
            "Board": "#board",
            "Both": "#theirs",
            "Both (2)": "#second",
            "Both (3)": "#mine",
            "Same": "#same",
        }


def test_a_damaged_file_and_the_views_of_another_cube_stay_and_are_named(opened, tmp_path):
    file = tmp_path / "app" / "views.json"
    save_views(opened, Mine="#mine")
    file.write_text("<<<<<<< HEAD")
    assert "no views were copied" in save(opened)
    assert file.read_text() == "<<<<<<< HEAD"
    file.write_text(json.dumps([{"cube": "orders", "name": "Board", "layout": "#board"}]))
    assert "no longer has the cube 'orders', whose views stay in views.json: 'Board'" in save(opened)
    assert [view["name"] for view in json.loads(file.read_text())] == ["Board", "Mine"]


def test_no_file_hides_the_views_in_the_database_of_an_application(opened, tmp_path):
    configuration = tmp_path / "app" / "application.yml"
    text = configuration.read_text().replace("studio: {views-file: views.json}", "")
    configuration.write_text(text.replace("{name: sales}", "{name: shop}"))
    application = ContextRunner([*AUTO, DocumentsAutoConfiguration]).directory(tmp_path / "app")
    with connect(application.properties({"app.data-dir": tmp_path / "app" / ".app" / "shop"})) as client:
        client.post("/studio/views", json={}).raise_for_status()
    save_views(opened, Mine="#mine")
    assert "so these were not copied: 'Mine'" in save(opened)
    assert "views-file" not in configuration.read_text()
    assert "app: {name: shop}" in configuration.read_text()
