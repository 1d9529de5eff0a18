"""Each starter works with only the libraries that it declares."""

from __future__ import annotations

import doctest
import json
import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from app_framework.boot.config.shape import shape_of_models
from docs.generate import _every_starter
from tests.acceptance.trouble import free_port
from tests.login.fake_provider import fake_provider
from tests.login.openid_login import log_in, new_browser
from tests.starters import settings_probe
from tests.starters.installation import ROOT, Installation, Installer
from tests.starters.settings_probe import CUBE, SAMPLES

pytestmark = pytest.mark.slow

INCLUDED = {
    "clickhouse": "olap",
    "cluster": "nats web",
    "documents": "messaging web",
    "nats": "messaging",
    "olap": "database",
    "server": "cluster documents sql-endpoint studio",
    "spark": "olap",
    "sql-endpoint": "olap web",
    "studio": "olap web",
}
"""The starters that each one promises to include."""
STARTERS = sorted(each.name for each in (ROOT / "starters").iterdir())
INSTALLATIONS = ["core", *STARTERS, "web+database", "web+olap", "web+sql"]
BLOCK = re.compile(r"^```(\w+) ?(\S*)\n(.*?)^```", re.MULTILINE | re.DOTALL)
PASSWORD = "a password of the tests"
NAMES_IN_PATHS = {"cube": "sales", "database": "Shop", "level": "country", "table": "orders"}
MISTAKE = """
from app_framework import Application, component

class Mailer: ...

@component
class Orders:
    def __init__(self, mailer: Mailer) -> None: ...

app = Application(sources=[Orders])
"""


def expand(*starters: str) -> set[str]:
    """Return starters with all that they include."""
    return {*starters, *(each for name in starters for each in expand(*INCLUDED.get(name, "").split()))}


def installations(having: str = "", among: list[str] = INSTALLATIONS, in_ci: str = "") -> pytest.MarkDecorator:
    """Run a test in the installations that have these starters. `a|b` asks for one of two.

    CI tries those that `in_ci` names, or else all but Spark. `make acceptance` tries the others.
    """
    chosen = [name for name in among if not find_missing(having, expand(*name.split("+")))]
    quick = in_ci.split() or [name for name in chosen if name != "spark"]
    marks = {name: [pytest.mark.installed, *[pytest.mark.acceptance] * (name not in quick)] for name in chosen}
    return pytest.mark.parametrize("project", [pytest.param(name, marks=marks[name]) for name in chosen], indirect=True)


def find_missing(needed: str, present: set[str]) -> list[str]:
    return [name for each in needed.split() if present.isdisjoint(each.split("|")) for name in each.split("|")]


@dataclass
class Project:
    """An empty folder and an installation."""

    names: list[str]
    installation: Installation
    folder: Path
    engine: str  # the address of a server with the table `orders`, if a starter needs one
    sql_port: int

    @property
    def starters(self) -> set[str]:
        return expand(*self.names)

    @property
    def settings(self) -> list[str]:
        """Free ports, and no warnings about a busy machine."""
        return [
            "--management.watchdog.enabled=false",
            *["--server.port=0"] * ("web" in self.starters),
            *[f"--sql-endpoint.port={self.sql_port}"] * ("sql-endpoint" in self.names),
        ]

    @property
    def blocks(self) -> list[tuple[str, str, str]]:
        """The language, file name and text of each block in the README of the last starter."""
        return BLOCK.findall((ROOT / "starters" / self.names[-1] / "README.md").read_text(encoding="utf-8"))

    def write_example(self) -> list[str]:
        """Write the files of the README, and return the arguments of `af run`."""
        for _, name, text in self.blocks:
            if name:
                (self.folder / name).write_text(re.sub(r'(clickhouses|spark)://[^"]+', self.engine, text))
        return [*["main:app"] * (self.folder / "main.py").exists(), *self.settings]

    def run(self, *command: str, code: int = 0) -> str:
        return self.installation.run(self.folder, *command, code=code)

    def run_commands(self, url: str) -> None:
        """Run the commands of the README against a node, and compare what they print."""
        sessions = "".join(text for language, _, text in self.blocks if language == "console")
        for step in re.split(r"^\$ ", sessions, flags=re.MULTILINE)[1:]:
            line, _, expected = step.partition("\n")
            command = shlex.split(line.replace("localhost:8080", url).replace("-p 5432", f"-p {self.sql_port}"))
            printed = self.run(*command, *["--url", url] * (command[0] == "af"))
            assert doctest.OutputChecker().check_output(expected.strip(), printed.strip(), doctest.ELLIPSIS), printed


@pytest.fixture
def project(request: pytest.FixtureRequest, installer: Installer, tmp_path: Path) -> Project:
    names = [name for name in request.param.split("+") if name != "core"]
    engine = request.getfixturevalue(f"{request.param}_url") if request.param in ("clickhouse", "spark") else ""
    return Project(names, installer.install(*names), tmp_path, engine, free_port())


@installations(among=STARTERS)
def test_the_example_of_the_readme_works_without_a_warning(project: Project) -> None:
    with project.installation.start(project.folder, *project.write_example()) as node:
        project.run_commands(node.url)
    assert node.warnings() == []
    assert {"text", "console"} & {language for language, _, _ in project.blocks}, "the example shows a result"
    for language, _, text in project.blocks:
        assert language != "text" or text in node.log.read_text()


@installations(in_ci="core server")
def test_a_missing_component_is_named(project: Project) -> None:
    (project.folder / "main.py").write_text(MISTAKE)
    report = " ".join(project.run("af", "run", "main:app", *project.settings, code=1).split())
    assert "requires main.Mailer (parameter 'mailer'), and no component provides it" in report
    assert "Traceback" not in report


@installations("web", in_ci="web documents studio")
def test_every_get_route_responds_after_a_login(project: Project) -> None:
    user = [f"--security.users.ana.password={PASSWORD}", "--security.users.ana.roles=admin"]
    exposed = "--management.endpoints.web.exposure.include=*"
    with (
        project.installation.start(project.folder, *project.write_example(), *user, exposed) as node,
        httpx.Client(base_url=node.url) as browser,
    ):
        assert browser.get("/actuator/mappings").status_code == 401
        browser.post("/login", data={"name": "ana", "password": PASSWORD})
        statuses = {}
        for path in list_get_paths(browser):
            with browser.stream("GET", path) as answer:  # some responses never end
                statuses[path] = answer.status_code
        assert {path: status for path, status in statuses.items() if status >= 500 or status == 401} == {}
        assert (statuses["/studio"], statuses["/login/sessions"], statuses["/login/company"]) == (200, 200, 404)
        assert browser.post("/login/ended").status_code == 404
        page = browser.get("/studio").text
        assert ("cubes" in page.lower()) == ("olap" in project.starters)
        for link in re.findall(r'(?:href|src)="(/[^"]*)"', page):
            assert browser.get(link, follow_redirects=True).is_success, link
    assert "Traceback" not in node.log.read_text()


@installations(among=["web"])
def test_the_application_pages_name_a_missing_starter(project: Project) -> None:
    exposed = "--management.endpoints.web.exposure.include=*"
    with project.installation.start(project.folder, *project.write_example(), exposed) as node:
        pages = f"{node.url}/studio/application"
        assert "starter-nats is not installed" in httpx.get(f"{pages}/auto-configuration?search=nats").text
        assert "starters: web" in httpx.get(f"{pages}/logs").text
        assert httpx.get(f"{node.url}/assets/studio-application/pages.js").is_success


def list_get_paths(client: httpx.Client) -> Iterator[str]:
    """Yield a path for each GET route, with the names of the examples."""
    (context,) = client.get("/actuator/mappings").json()["contexts"].values()
    for handler in context["mappings"]["dispatcherHandlers"]["webHandler"]:
        route = handler["details"]["requestMappingConditions"]
        if "GET" in route["methods"]:
            pattern = re.sub(r"^(/studio)?/tables/{\w+}", r"\1/tables/entries", route["patterns"][0])
            yield re.sub(r"{(\w+)[^}]*}", lambda found: NAMES_IN_PATHS.get(found[1], "1"), pattern)


@installations("web", among=STARTERS, in_ci="web")
def test_the_company_login_works_with_its_extra(project: Project, installer: Installer) -> None:
    installation = installer.install(*project.names, extras=["oidc"])
    with fake_provider() as provider:
        (project.folder / "application.yml").write_text(json.dumps(provider.settings()))
        with installation.start(project.folder, *project.settings) as node, new_browser(node.url) as browser:
            assert httpx.get(f"{node.url}/api/cluster").status_code == 401
            assert log_in(browser).json()["name"] == "carl"


@installations("web database|documents", in_ci="documents web+database")
def test_a_backup_is_written_checked_and_restored(project: Project) -> None:
    arguments = [*project.write_example(), "--app.name=shop"]
    with project.installation.start(project.folder, *arguments) as node:
        if "documents" in project.starters:
            httpx.put(f"{node.url}/databases/Shop/docs/users/1", json={"Name": "Ada"}).raise_for_status()
        project.run("af", "backup", "--to", "saved", "--url", node.url)
        project.run("af", "backup", "check", "saved")
        if "documents" in project.starters:
            project.run("af", "restore", "saved", "--database", "Shop", "--as", "Again", "--url", node.url)
            assert httpx.get(f"{node.url}/databases/Again/docs/users/1").json()["Name"] == "Ada"
    if "database" in project.starters:
        project.run("af", "restore", "saved", "--node", "shop", "--into", "new.db")
        total = "import duckdb; print(*duckdb.connect('new.db').execute('SELECT sum(amount) FROM orders').fetchone())"
        assert project.run("python", "-c", total) == "55\n"


@installations(among=["database", "documents"])
def test_backups_to_a_bucket_are_refused_without_their_library(project: Project) -> None:
    bucket = f"--backup.to=s3://saved?region=here&endpoint_override=127.0.0.1:{free_port()}"
    report = project.run("af", "run", bucket, *project.settings, code=1)
    assert "pip install pyarrow" in " ".join(report.split())


@installations(among=["web+database"])
def test_rows_are_inserted_or_refused_with_the_missing_library(project: Project) -> None:
    with project.installation.start(project.folder, *project.write_example()) as node:
        url = f"{node.url}/database/tables/orders/rows"
        assert httpx.post(url, json=[{"id": 4, "country": "Peru", "amount": 1}]).is_success
        for media_type in ("application/vnd.apache.arrow.stream", "application/vnd.apache.parquet"):
            answer = httpx.post(url, content=b"rows", headers={"Content-Type": media_type})
            assert answer.status_code == 400
            assert "pip install pyarrow" in answer.text


def test_every_section_of_the_settings_has_a_sample() -> None:
    models = _every_starter().prepare().environment.models
    sections = {*shape_of_models(models).fields, *(model.config_prefix for model in models if model.config_prefix)}
    assert sections - SAMPLES.keys() == {"debug", "info", "logging", "scheduling"}, "these need only the core"


@installations(in_ci="core web olap sql")
def test_every_section_has_its_effect_or_names_the_missing_starter(project: Project, installer: Installer) -> None:
    with fake_provider() as provider:
        engine = project.engine or provider.issuer.replace("http", "clickhouse", 1)  # refused before it connects
        texts = {
            key: sample.settings.replace("${engine}", engine).replace("${issuer}", provider.issuer)
            for key, sample in SAMPLES.items()
        }
        texts["security.cube-rules"] += f"\n{CUBE}" * ("olap" in project.starters)
        texts["backup"] += f"\ndatabase.path: shop.duckdb\n{settings_probe.TABLE}" * ("database" in project.starters)
        for key in ("backup", "database.tables.copy.source.documents"):
            texts[key] += "\ndocuments.databases.Shop: {}" * ("documents" in project.starters)
        (project.folder / "settings.json").write_text(json.dumps(texts))
        project.run("python", "-P", settings_probe.__file__, *project.settings)
    commands = {name: f"pip install {installer.framework} {wheel}" for name, wheel in installer.starters.items()}
    commands["oidc"] = f"pip install '{installer.framework}[oidc]'"
    wrong = {}
    for key, outcome in json.loads((project.folder / "outcomes.json").read_text()).items():
        said = " ".join(str(outcome.get(find_expected_outcome(key, project.starters))).split())
        missing = find_missing(SAMPLES[key].starters, project.starters)
        if not (any(commands[name] in said for name in missing) if missing else said == "True"):
            wrong[key] = outcome
    assert not wrong, json.dumps(wrong, indent=1)


def find_expected_outcome(key: str, starters: set[str]) -> str:
    """Without its starter, a setting is refused, unless it is not about security and 0.3 started with it."""
    if not find_missing(SAMPLES[key].starters, starters):
        return "effect"
    accepted_with = {"backup": "web|sql", "documents": "studio", "management": "", "server.answer-cache": "web"}
    needed = "database" if key.startswith("database.tables") else accepted_with.get(key)
    return "refusal" if needed is None or find_missing(needed, starters) else "warning"
