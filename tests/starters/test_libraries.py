"""The recipes of "Use your libraries" with the real libraries, in an installation of the starters `web` and `sql`."""

from __future__ import annotations

import json
import re
import shutil
import sqlite3
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import httpx
import pytest

from tests.acceptance.cluster import until
from tests.docs.page import blocks
from tests.starters.installation import DEADLINE_S, ROOT, Installation, Installer

pytestmark = pytest.mark.installed

HERE = Path(__file__).parent
SETTINGS = "sql: {url: 'sqlite:///shop.db'}\nmanagement.endpoints.web.exposure.include: [info, prometheus]"


def write_files(page: str, folder: Path) -> None:
    for block in blocks(ROOT / "docs" / "how-to" / page):
        if block.file:
            (folder / block.file).write_text(block.text)


def read_items(folder: Path) -> set[str]:
    with closing(sqlite3.connect(folder / "shop.db")) as connection:
        return {name for (name,) in connection.execute("SELECT name FROM items")}


@pytest.fixture(scope="module")
def installation(installer: Installer, tmp_path_factory: pytest.TempPathFactory) -> Installation:
    own = Installation(tmp_path_factory.mktemp("libraries"))
    wheels = (installer.framework, installer.starters["web"], installer.starters["sql"])
    own.add(*map(str, wheels), f"--requirement={HERE / 'libraries.in'}", lock=HERE / "libraries.lock")
    own.environ = {
        name: value for name, value in own.environ.items() if not name.startswith(("CELERY", "OTEL", "SENTRY"))
    }
    own.environ |= {"JWT_SECRET": "0123456789" * 4, "BROKER_URL": "filesystem://"}
    return own


@pytest.fixture(scope="module")
def folder(installation: Installation, tmp_path_factory: pytest.TempPathFactory) -> Path:
    project = tmp_path_factory.mktemp("shop")
    write_files("use-your-libraries.md", project)
    shutil.copy(HERE / "observed_shop.py.txt", project / "observed.py")
    (project / "application.yml").write_text(SETTINGS)
    (project / "queue").mkdir()
    installation.run(project, "af", "migrate", "new", "users and items")
    return project


@pytest.fixture(scope="module")
def client(installation: Installation, folder: Path) -> Iterator[httpx.Client]:
    with (
        installation.start(folder, "observed:app", "--server.port=0") as node,
        httpx.Client(base_url=node.url, timeout=DEADLINE_S, trust_env=False) as opened,
    ):
        yield opened


def test_errors_traces_logs_and_counters_arrive(client: httpx.Client, folder: Path) -> None:
    paths = ("/fail/route", "/fail/route", "/fail/later", "/actuator/info", "/nothing")
    assert [client.get(path).status_code for path in paths] == [500, 500, 200, 200, 404]
    observed = client.get("/observed").json()
    assert observed["errors"] == ["after the commit", "background", "route", "route", "schedule"]
    assert observed["spans"][:3] == [["GET /fail/{where}", 1]] * 3
    assert observed["spans"][3][0].startswith("GET /actuator/")
    lines = [json.loads(line) for line in (folder / "node.log").read_text().splitlines()]
    assert lines.count({"event": "failing", "where": "later", "level": "info"}) == 1
    metrics = client.get("/actuator/prometheus").text.splitlines()
    names = [line.split()[2] for line in metrics if line.startswith("# TYPE")]
    assert ("visits_total 1.0" in metrics, len(names)) == (True, len(set(names)))


def test_users_register_and_log_in(client: httpx.Client) -> None:
    user = {"email": "user@example.com", "password": "long enough"}
    assert [client.post("/auth/register", json=user).status_code for _ in range(2)] == [201, 400]
    assert "access_token" in client.post("/auth/login", data={"username": user["email"], **user}).json()


def test_repositories_commit_and_mutations_are_atomic(client: httpx.Client, folder: Path) -> None:
    assert client.post("/items/tea").status_code == 200
    client.post("/graphql", json={"query": 'mutation { a: add(names: ["half", "tea"]) b: add(names: ["milk"]) }'})
    stored = read_items(folder)
    assert stored & {"tea", "half", "milk"} == {"tea", "milk"}
    counted = client.post("/graphql", json={"query": "{ a: count b: count c: count }"}).json()
    assert counted == {"data": dict.fromkeys("abc", len(stored))}


def test_the_repository_for_users_of_spring_responds_as_its_page_says(
    installation: Installation, tmp_path: Path
) -> None:
    page = ROOT / "docs" / "how-to" / "coming-from-spring-boot.md"
    exchanges = re.findall(r"^\| `(GET|POST) (\S+)` \| (\d+) \| `(.+)` \|$", page.read_text("utf-8"), re.MULTILINE)
    assert {"200", "201", "404", "409"} <= {status for _, _, status, _ in exchanges}
    (tmp_path / "main.py").write_text(next(block.text for block in blocks(page) if block.file == "catalog.py"))
    (tmp_path / "application.yml").write_text(SETTINGS)
    installation.run(tmp_path, "af", "migrate", "new", "products")
    with (
        installation.start(tmp_path, "main:app", "--server.port=0") as node,
        httpx.Client(base_url=node.url, timeout=DEADLINE_S, trust_env=False) as catalog,
    ):
        for method, path, status, content in exchanges:
            response = catalog.request(method, path)
            assert response.status_code == int(status), response.text
            assert content in response.text
            assert response.is_error == (response.headers["content-type"] == "application/problem+json")


@pytest.mark.usefixtures("client")
def test_typer_and_forked_workers_run_beside_the_node(installation: Installation, folder: Path) -> None:
    before, of_node, log = read_items(folder), set(folder.glob("*.open")), folder / "worker.log"
    expected = before | {"command", "before the fork", "attempt 1", "job"}
    installation.run(folder, "python", "observed.py", "command")
    command = ["celery", "-A", "observed.celery", "worker", "-c", "2", "--without-mingle", "--without-gossip"]
    environ = installation.environ | {"BEFORE_FORK": "1"}
    with log.open("w") as output, subprocess.Popen(command, cwd=folder, env=environ, stderr=output) as worker:
        try:
            until(lambda: read_items(folder) >= expected, "the jobs are done", log.read_text, 120)
            until(lambda: "SoftTimeLimitExceeded" in log.read_text(), "a job is ended", log.read_text, 120)
        finally:
            worker.terminate()
    assert (read_items(folder), set(folder.glob("*.open"))) == (expected, of_node)


FORKING = """
import multiprocessing
from app_framework import Application, Autowired, Environment
app = Application()
@app.unit
def show(environment: Autowired[Environment]):
    print(environment.get("app.name"))
with app.open(["--app.name=rehearsal"]):
    child = multiprocessing.get_context("fork").Process(target=show)
    child.start()
    child.join()
"""


def test_a_forked_process_has_the_settings_of_its_parent(installer: Installer, tmp_path: Path) -> None:
    assert installer.install("sql").run(tmp_path, "python", "-c", FORKING).endswith("rehearsal\n")


def test_a_command_needs_no_web_server(installer: Installer, tmp_path: Path) -> None:
    write_files("run-jobs-and-commands.md", tmp_path)
    (tmp_path / "application.yml").unlink()  # it belongs to the example of schedules, which starts a server
    words = ("af", "exec", "--sql.url=sqlite:///shop.db", "restock", "tea")
    assert installer.install("sql").run(tmp_path, *words) == "tea is in stock\n"
