"""What a new user sees of the demo, and that no first use of a feature blocks a node with an import."""

from __future__ import annotations

import json
import os
import shutil
import signal
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import duckdb
import httpx
import pytest
from playwright.sync_api import Browser, expect
from websockets.sync.client import connect

from app_framework.olap.http.workbook import XLSX
from sample_app.demo import FLIGHT, VIEWS
from tests.acceptance.cluster import until
from tests.acceptance.processes import DEADLINE_S, running
from tests.chromium import chromium as chromium, needs_chromium, window
from tests.sample_app.running_demo import ROOT, Demo, running_demo
from tests.studio.actions.dashboards import card

pytestmark = [pytest.mark.processes, pytest.mark.skipif(sys.platform != "linux", reason="looks for processes in /proc")]

OWN_MODULES_MAX = 40
"""The modules of the framework that one function may import on the loop. They are small."""
LIBRARY_MODULES_MAX = 3
"""The same for other packages: enough for a helper of a loaded library, and too few for a new one."""
PAGES = (
    *("/studio", "/studio/status", "/studio/dashboards", "/studio/databases", "/studio/tables", "/studio/cluster"),
    *("/studio/application", "/studio/application/components", "/actuator/health", "/actuator/prometheus"),
    *("/tables", "/databases", "/docs", "/openapi.json"),
)


def install_probe(folder: Path) -> dict[str, str]:
    shutil.copy(Path(__file__).with_name("import_probe.py"), folder / "sitecustomize.py")
    return {"PYTHONPATH": str(folder), "LOOP_IMPORTS": str(folder / "imports")}


def find_large_imports(folder: Path) -> dict[str, set[str]]:
    """Return the packages that were imported on an event loop, by the functions that did it."""
    modules = defaultdict(set)
    for line in (folder / "imports").read_text().splitlines():
        record = json.loads(line)
        modules[" < ".join(record["callers"][:4])].add(record["module"])
    large = {}
    for callers, names in modules.items():
        packages = [name.partition(".")[0] for name in names]
        libraries = [name for name in packages if name not in (*sys.stdlib_module_names, "app_framework")]
        if len(libraries) > LIBRARY_MODULES_MAX or packages.count("app_framework") > OWN_MODULES_MAX:
            large[callers] = set(packages) - sys.stdlib_module_names
    return large


def use_features(url: str, cube: str) -> None:
    query = {"measures": ["flights", "planes"], "levels": ["origin"]}
    with httpx.Client(base_url=url, timeout=DEADLINE_S) as client:
        for media_type in ("application/json", "application/vnd.apache.arrow.stream", "text/csv", XLSX):
            response = client.post(f"/cubes/{cube}/query", json=query, headers={"Accept": media_type})
            assert response.headers["content-type"].startswith(media_type)
        client.post("/cubes/query", json=[{"cube": cube, **query}]).raise_for_status()
        client.post(f"/cubes/{cube}/drillthrough", json={"limit": 1}).raise_for_status()
        client.post("/ops/flights", json=json.loads(FLIGHT)).raise_for_status()
        client.post(
            "/sql", json={"sql": f"select origin, measure(planes) from {cube} group by origin"}
        ).raise_for_status()
        with connect(f"{url.replace('http', 'ws')}/cubes/{cube}/stream", open_timeout=DEADLINE_S, proxy=None):
            pass
        for path in (f"/studio/cubes/{cube}/overview", f"/studio/cubes/{cube}", *PAGES):
            client.get(path).raise_for_status()


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("demo")


@pytest.fixture(scope="module")
def demo(folder: Path) -> Iterator[Demo]:
    with running_demo(folder, TMPDIR=str(folder), **install_probe(folder)) as demo:
        yield demo


def test_one_node_imports_no_library_on_its_event_loop(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "sample_app", tmp_path / "nyc_sample")
    exposure = "--management.endpoints.web.exposure.include=*"
    with running(tmp_path / "nyc_sample", "main:app", exposure, environ=install_probe(tmp_path)) as node:
        use_features(node.url, "flights")
    assert find_large_imports(tmp_path) == {}, "await `import_in_thread` first"


def test_the_address_of_the_studio_comes_first_and_last(demo: Demo) -> None:
    addresses = [word for word in demo.printed.split() if word.startswith("http://")]
    assert addresses[0] == demo.printed.split()[-1] == f"{demo.nodes()['ewr']}/studio"
    assert demo.printed.index(addresses[0]) < demo.printed.index("kill -9")


def test_the_cubes_of_notes_and_gates_have_rows(demo: Demo) -> None:
    def query(cube: str, measure: str) -> object:
        url = f"{demo.nodes()['lga']}/cubes/{cube}/query"
        return httpx.post(url, json={"measures": [measure]}, timeout=DEADLINE_S).json().get("rows")

    until(lambda: (query("nyc-notes", "minutes"), query("gates", "events")) == ([[140]], [[48]]), "rows", demo.log)


def test_a_cluster_imports_no_library_on_its_event_loops(demo: Demo, folder: Path) -> None:
    url = demo.nodes()["lga"]
    use_features(url, "nyc")
    with httpx.Client(base_url=url, timeout=DEADLINE_S) as client:
        client.put("/databases/ops/docs/notes/1", json={"origin": "JFK", "minutes": 25}).raise_for_status()
        operations = [{"do": "add", "key": "JFK-B22", "value": 1}]
        client.post("/tables/gates/operations", json={"operations": operations}).raise_for_status()
    assert find_large_imports(folder) == {}, "await `import_in_thread` first"
    assert 'File "' not in demo.log()


@pytest.mark.browser
@needs_chromium
def test_the_start_page_leads_to_a_dashboard_whose_cards_all_work(demo: Demo, chromium: Browser) -> None:
    flights = duckdb.connect().read_parquet(str(ROOT / "sample_app/data/nycflights13/flights.parquet"))
    ((now, before),) = (
        flights.filter("dep_time is null").aggregate("count_if(month > 6), count_if(month <= 6)").fetchall()
    )
    with window(chromium) as page:
        page.goto(f"{demo.nodes()['ewr']}/studio")
        expect(page.get_by_role("group", name="Cancelled", exact=True)).to_contain_text(f"{now + before:,}")
        expect(page.get_by_role("region", name="Saved views").get_by_role("link")).to_have_count(2)
        expect(page.get_by_role("link", name="Flight operations")).to_contain_text("delay, min · 5 more")
        page.get_by_role("link", name="Flight operations").click()
        expect(card(page, "Cancelled")).to_contain_text(f"{now:,}{now / before - 1:+.1%} vs. {before:,}")
        expect(page.locator("article[aria-busy=false] .problem")).to_have_text([""] * 8)
        expect(page.get_by_test_id("view").get_by_role("button").first).to_be_disabled()  # nothing is to be saved


def test_a_view_that_is_saved_in_the_demo_reaches_all_nodes_but_not_the_sample(demo: Demo) -> None:
    sample = VIEWS.read_bytes()
    view = {"cube": "flights", "name": "Mine", "layout": "#values=flights"}
    httpx.post(f"{demo.nodes()['ewr']}/studio/views/file", json=view, timeout=DEADLINE_S).raise_for_status()
    assert view in httpx.get(f"{demo.nodes()['jfk']}/studio/views/file", timeout=DEADLINE_S).json()
    assert VIEWS.read_bytes() == sample


def test_ctrl_c_prints_no_warning(demo: Demo) -> None:
    """This comes last, because it ends the demo."""
    logged = demo.log()
    os.killpg(demo.process.pid, signal.SIGINT)
    assert demo.process.wait(timeout=DEADLINE_S) == 0
    printed = demo.log().removeprefix(logged)
    assert "majority" not in printed
    assert "data cube" not in printed
