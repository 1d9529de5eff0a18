"""`af new`: the project that it makes runs, responds, and passes its own tests."""

from __future__ import annotations

import importlib.metadata
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tomllib
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from importlib.metadata import Distribution
from importlib.resources import files
from pathlib import Path
from typing import Any

import pytest

from app_framework import __version__
from app_framework.cli import wheels
from app_framework.cli.project import Kind, write_project
from app_framework.cli.target import find_application
from app_framework.testing import ContextRunner, GoldenFiles, postgres
from app_framework.testing.nodes.real_process import wait_until
from tests.cli.commands.running_node import DEADLINE_S, node
from tests.cli.conftest import ROOT, Af

Environ = Callable[..., dict[str, str]]
QUESTION = {"measures": ["revenue", "units"], "levels": ["category"], "totals": "grand"}


@pytest.fixture(scope="module", autouse=True)
def _wheels_are_packed_once(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Each new project has the wheel of the framework, and packing it takes longer than most tests."""
    pack, packed = wheels._write_wheel, dict[str, Path]()

    def copied(distribution: Distribution, folder: Path) -> Path:
        name = distribution.metadata["Name"]
        if name not in packed:
            packed[name] = pack(distribution, tmp_path_factory.mktemp("wheels"))
        return Path(shutil.copy(packed[name], folder))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(wheels, "_write_wheel", copied)
        yield


@pytest.fixture
def project(folder: Path) -> Path:
    list(write_project(folder / "corner-shop", "corner-shop"))
    return folder / "corner-shop"


@pytest.fixture
def server(af: Af, installed: Callable[..., Path]) -> Af:
    """`af` where the whole server is installed, as the project wants it."""
    installed("server")
    return af


@pytest.mark.slow
def test_it_says_what_it_wrote_and_the_next_commands(server: Af, folder: Path, golden: GoldenFiles) -> None:
    done = server("new", "corner-shop")
    assert done.exit_code == 0
    assert all((folder / line).is_file() for line in done.stdout.splitlines())
    golden("new.txt", done.stdout + done.stderr)


@pytest.mark.slow
def test_editors_can_complete_the_file_from_the_first_minute(server: Af, folder: Path) -> None:
    """The schema is where the first line of application.yml says it is."""
    server("new", "corner-shop")
    first, *_ = (folder / "corner-shop" / "application.yml").read_text().splitlines()
    schema = folder / "corner-shop" / first.partition("$schema=")[2]
    assert "server" in json.loads(schema.read_text())["properties"]


@pytest.mark.slow
def test_without_the_starters_the_project_is_made_and_says_what_is_missing(
    af: Af, folder: Path, installed: Callable[..., Path]
) -> None:
    """The section that nobody owns is named with the distribution that would own it."""
    installed("messaging")
    done = af("new", "corner-shop")
    assert (done.exit_code, (folder / "corner-shop" / "main.py").is_file()) == (0, True)
    assert "will not run yet" in done.stderr
    assert "app-framework-starter-database" in done.stderr


@pytest.mark.slow
def test_a_project_with_a_relational_database_requires_the_starters_that_are_missing(
    af: Af, folder: Path, installed: Callable[..., Path]
) -> None:
    installed("messaging")
    assert "not installed yet: olap, sql, web" in af("new", "--sql", "shop").stderr
    for name in ("olap", "sql", "web"):
        (wheel,) = (folder / "shop" / "wheels").glob(f"app_framework_starter_{name}-*")
        assert f"./wheels/{wheel.name}\n" in (folder / "shop" / "requirements.txt").read_text()
        (written,) = importlib.metadata.Distribution.discover(path=[str(wheel)])
        real = tomllib.loads((Path(__file__).parents[3] / "starters" / name / "pyproject.toml").read_text())["project"]
        assert {each.group: {each.name: each.value} for each in written.entry_points} == real["entry-points"]
        assert [each.partition("]")[0] for each in written.requires or ()] == [f"app-framework[{name}"]


@pytest.mark.slow
def test_with_only_http_the_project_has_no_cube(af: Af, folder: Path) -> None:
    done = af("new", "hello")
    assert (done.exit_code, "will not run yet" in done.stderr) == (0, False)
    assert "schemas" not in (folder / "hello" / "application.yml").read_text()


@pytest.mark.slow
@pytest.mark.parametrize("name", ["null", "no", "yaml"])
def test_every_name_is_that_of_the_application(server: Af, folder: Path, name: str) -> None:
    """Also a word that YAML would read as something else."""
    server("new", name)
    shown = server("config", "show", "app.name", "--config", f"{name}/application.yml", "-o", "json")
    assert json.loads(shown.stdout)["app.name"]["value"] == name


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "package"),
    [("corner-shop", "corner_shop"), *((each, f"{each}_app") for each in ("yaml", "json", "class", "main", "data"))],
)
def test_the_scanned_package_hides_nothing(folder: Path, name: str, package: str) -> None:
    list(write_project(folder / name, name, "web"))
    assert f'scan="{package}"' in (folder / name / "main.py").read_text()
    assert (folder / name / package / "greetings.py").is_file()


@pytest.mark.processes
def test_the_project_runs_and_responds(project: Path, environ: Environ) -> None:
    """As its README says: `af run main:app`, then a request to the cube and one to the route."""
    with node(project, environ("server"), "main:app") as (process, facts):
        assert ask(f"{facts['http']}/bestsellers/north")[0] == "espresso"
        assert ask(f"{facts['http']}/cubes/sales/query", QUESTION)["rows"] == [
            ["coffee", 933.2, 127], ["goods", 307.0, 25], ["tea", 533.4, 128], [None, 1773.6, 280],
        ]  # fmt: skip
        process.send_signal(signal.SIGTERM)
        process.communicate(timeout=DEADLINE_S)
    assert process.returncode == 0


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["cubes", "sql-cubes", "sql-web", "web"])
def test_the_dockerfile_follows_the_common_rules_for_images(folder: Path, kind: Kind) -> None:
    list(write_project(folder / "shop", "shop", kind))
    lines = (folder / "shop" / "Dockerfile").read_text().replace("\\\n", " ").splitlines()
    steps = [line.split(maxsplit=1) for line in lines if line and not line.startswith("#")]
    names = [name for name, _ in steps]
    assert set(names) <= {"FROM", "WORKDIR", "COPY", "RUN", "USER", "ENV", "EXPOSE", "HEALTHCHECK", "CMD"}
    assert re.fullmatch(r"python:3\.\d+(-slim)?", steps[0][1]), "the version of the image must be fixed"
    assert names.index("USER") < names.index("CMD"), "the application must not run as root"
    assert names.index("RUN") < steps.index(["COPY", ". ./"]), "a change must not install again"
    assert all("--no-cache-dir" in step for _, step in steps if "pip install" in step)


@pytest.mark.promise
@pytest.mark.skipif(shutil.which("git") is None, reason="needs git: apt-get install git")
@pytest.mark.parametrize("templates", ["project", "starter"])
def test_git_leaves_out_secrets_data_and_backups(tmp_path: Path, templates: str) -> None:
    private = [".env", ".env.prod", "deploy/secrets.env", "tls/node.key", "secrets/info/password", ".app/shop/a"]
    private += ["shop.duckdb", "shop.duckdb.wal", "data/usage.db", "data/usage.db-wal", "backups/nodes/shop/part"]
    needed = [".env.example", "application.yml", "data/orders.csv", "shop/secrets/routes.py", "shop/backups/job.py"]
    template = files("app_framework.cli") / "templates" / templates / "dot-gitignore.template"
    (tmp_path / ".gitignore").write_text(template.read_text())
    git = ["git", "-c", f"core.excludesFile={os.devnull}", "-C", str(tmp_path)]
    subprocess.run([*git, "init", "--quiet"], check=True, capture_output=True)
    ignored = subprocess.run([*git, "check-ignore", *private, *needed], check=True, capture_output=True, text=True)
    assert ignored.stdout.split() == private


def test_an_image_neither_allows_plain_logins_nor_gets_databases() -> None:
    templates = files("app_framework.cli") / "templates" / "project"
    steps = [line for line in (templates / "Dockerfile.template").read_text().splitlines() if not line.startswith("#")]
    assert "ssl" not in "".join(steps).lower()
    ignored = (templates / "dot-dockerignore.template").read_text().splitlines()
    assert {"**/.env*", "**/*.db", "**/*.duckdb", "**/*.duckdb.*", "backups"} <= set(ignored)


@pytest.mark.slow
def test_a_project_has_the_wheels_that_it_installs(server: Af, folder: Path) -> None:
    """The framework and the starters of nodes as they are installed here, wherever they came from."""
    server("new", "shop")
    lines = [line for line in (folder / "shop" / "requirements.txt").read_text().splitlines() if line[0] != "#"]
    names = ["app_framework", "app_framework_starter_server"]
    assert lines == [f"./wheels/{name}-{__version__}-py3-none-any.whl" for name in names]
    declared = tomllib.loads((folder / "shop" / "pyproject.toml").read_text())
    paths = [each["path"] for each in declared["tool"]["uv"]["sources"].values()]
    assert sorted((folder / "shop" / "wheels").iterdir()) == [folder / "shop" / path for path in paths]
    assert [f"./{path}" for path in paths if "starter_test" not in path] == lines
    assert "app-framework" not in str(declared["project"]), "pip would look for it on an index"


@pytest.mark.processes
def test_a_project_with_a_relational_database_runs_and_responds(
    af: Af, folder: Path, installed: Callable[..., Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    installed("server", "sql")
    done = af("new", "--sql", "corner-shop")
    assert (done.exit_code, "will not run yet" in done.stderr) == (0, False)
    monkeypatch.chdir("corner-shop")
    application = find_application("main:app", Path.cwd())
    with ContextRunner.of(application).directory(Path.cwd()).properties({"server.port": 0}).run() as context:
        order_tea(context.addresses["http"], has_cube=True)


@pytest.mark.acceptance
@pytest.mark.parametrize(("starter", "system"), [("server", "sqlite"), ("server", "postgresql"), ("web", "sqlite")])
def test_a_project_with_a_relational_database_passes_its_own_tests(
    af: Af, folder: Path, environ: Environ, installed: Callable[..., Path], starter: str, system: str
) -> None:
    installed(starter, "sql")
    done = af("new", "--sql", "corner-shop")
    assert (done.exit_code, "will not run yet" in done.stderr) == (0, False)
    variables = environ("test", starter, "sql")
    with postgres() if system == "postgresql" else nullcontext("") as address:
        tests = subprocess.run(
            [sys.executable, "-m", "pytest", "-q", "-W", "error", "-p", "no:cacheprovider"],
            cwd=folder / "corner-shop", env={**variables, "APP_TEST_SQL_URL": address},
            capture_output=True, text=True, check=False, timeout=600,
        )  # fmt: skip
    assert f"{3 if starter == 'web' else 4} passed" in tests.stdout, tests.stdout + tests.stderr
    with node(folder / "corner-shop", variables, "main:app") as (_, facts):
        order_tea(facts["http"], has_cube=starter == "server")


def order_tea(url: str, *, has_cube: bool) -> None:
    """Send the first order, and wait until the cube has it."""
    assert ask(f"{url}/orders", {"item": "tea", "pieces": 2}) == 1
    question = {"measures": ["pieces"], "levels": ["item"]}
    wait_until(lambda: not has_cube or ask(f"{url}/cubes/orders/query", question)["rows"])


@pytest.mark.parametrize(
    "name",
    [
        "yaml",
        pytest.param("acme-rates-starter", marks=pytest.mark.acceptance),
        pytest.param("class", marks=pytest.mark.acceptance),
    ],
)
@pytest.mark.processes
def test_a_new_starter_passes_its_own_tests(af: Af, folder: Path, environ: Environ, name: str) -> None:
    """Also with the name of a library, which its package must not hide, or with a word of Python."""
    done = af("new", "--starter", name)
    assert done.exit_code == 0, done.stderr
    project = folder / name
    assert f'name = "{name.removesuffix("-starter")}-starter"' in (project / "pyproject.toml").read_text()
    tests = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-W", "error"],
        cwd=project, env=environ("test"), capture_output=True, text=True, check=False, timeout=600,
    )  # fmt: skip
    assert "3 passed" in tests.stdout, tests.stdout + tests.stderr


def sections() -> set[str]:
    reference = (ROOT / "docs" / "reference" / "properties.md").read_text()
    return set(re.findall(r"^\| `([a-z]+)", reference, re.MULTILINE))


@pytest.mark.slow
@pytest.mark.parametrize("name", sorted({"web", "null", *sections()}))
def test_a_starter_cannot_have_the_name_of_a_section_that_exists(af: Af, folder: Path, name: str) -> None:
    done = af("new", "--starter", name)
    assert (done.exit_code, list(folder.iterdir())) == (1, [])
    assert f"such as my-{name}" in done.stderr


def ask(url: str, question: object = None) -> Any:
    body = json.dumps(question).encode() if question else None
    request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=DEADLINE_S) as answer:
        return json.load(answer)


@pytest.mark.parametrize(
    ("name", "meant"),
    [("My Shop", "my-shop"), ("CornerShop", "corner-shop"), ("a/b", "a-b"), ("2nd_café", "nd-cafe"), ("-", "")],
)
def test_a_name_that_will_not_do_gets_a_suggestion(af: Af, folder: Path, name: str, meant: str) -> None:
    done = af("new", "--", name)
    assert (done.exit_code, list(folder.iterdir())) == (1, [])
    assert f"Did you mean: {meant}\n" in done.stderr if meant else "Choose a name such as" in done.stderr


@pytest.mark.slow
def test_a_folder_that_holds_something_is_left_alone(af: Af, folder: Path) -> None:
    """An empty one will do."""
    (folder / "shop").mkdir()
    assert af("new", "shop").exit_code == 0
    before = sorted(folder.rglob("*"))
    done = af("new", "shop")
    assert (done.exit_code, sorted(folder.rglob("*"))) == (1, before)
    assert "shop is not empty; nothing was written." in done.stderr
