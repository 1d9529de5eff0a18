"""Installed by the lines of the manual: new projects pass their tests, and hints install from the same source."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from app_framework import __version__
from app_framework._internal import installation
from app_framework._internal.installation import install_command
from tests.cli.conftest import ROOT
from tests.new_environment import NewEnvironment

MARKS = {"wheels": "dist/", "clone": "./starters", "git": "git+"}
"""What the line of the manual for each source contains."""
PAGE = ROOT / "docs" / "how-to" / "install.md"
ADDRESS = "https://HOST/app-framework.git"
PARTS = ("app_framework", "starters", "pyproject.toml", "README.md", "LICENSE")


@pytest.fixture(scope="module")
def clone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A clone of the repository with the present files, tagged with the version."""
    clone = tmp_path_factory.mktemp("source") / "app-framework"
    clone.mkdir()
    for name in PARTS:
        copy = shutil.copytree if (ROOT / name).is_dir() else shutil.copy
        copy(ROOT / name, clone / name, **({"ignore": ignored} if copy is shutil.copytree else {}))
    if shutil.which("git") is None:
        pytest.skip("needs git: apt-get install git")
    git = ["git", "-c", "user.name=a", "-c", "user.email=a@example.com", "-c", "commit.gpgsign=false"]
    for arguments in (["init", "-q"], ["add", "."], ["commit", "-q", "-m", "Release"], ["tag", __version__]):
        subprocess.run([*git, *arguments], cwd=clone, check=True)
    subprocess.run(["git", "clone", "-q", "--bare", clone, clone.parent / "bare.git"], check=True)
    return clone


ignored = shutil.ignore_patterns("__pycache__")


@pytest.fixture(scope="module")
def release() -> Path:
    """The folder in which `make release` has written `dist/`."""
    subprocess.run(["make", "release"], cwd=ROOT, check=True, capture_output=True, timeout=600)
    return ROOT


@pytest.fixture
def install(request: pytest.FixtureRequest, tmp_path: Path) -> Callable[[str, str], NewEnvironment]:
    """Run a line of the manual in a new environment, where it should be run, for one of the starters."""

    def installed(source: str, starter: str) -> NewEnvironment:
        folder: Path = request.getfixturevalue("release" if source == "wheels" else "clone")
        (line,) = (line for line in install_lines(PAGE) if MARKS[source] in line and "server" in line)
        environment = NewEnvironment(tmp_path / "environment")
        environment.environ |= instead_of_the_host(folder)
        environment.run(line.replace("server", starter), folder)
        return environment

    return installed


@pytest.mark.acceptance
@pytest.mark.parametrize("source", MARKS)
def test_a_new_project_passes_its_tests(
    source: str, install: Callable[[str, str], NewEnvironment], tmp_path: Path
) -> None:
    """With the commands that `af new` prints."""
    environment = install(source, "server")
    printed = environment.run("af new shop", tmp_path)
    assert "3 passed" in run_the_printed(printed, environment, tmp_path)


@pytest.mark.acceptance
@pytest.mark.parametrize("source", MARKS)
def test_what_is_missing_is_installed_from_the_same_source(
    source: str, install: Callable[[str, str], NewEnvironment], tmp_path: Path
) -> None:
    """An environment with only HTTP gets a project without cubes. The hint about a section without owner is right."""
    environment = install(source, "web")
    assert "2 passed" in run_the_printed(environment.run("af new hello", tmp_path), environment, tmp_path)
    with (tmp_path / "hello" / "application.yml").open("a") as file:
        file.write("database: {tables: {}}\n")
    refused = environment.run("af config check main:app || true", tmp_path / "hello")
    (hint,) = re.findall(r"Install it: (pip install .+?)\. Or", refused)
    environment.run(hint.replace(installation.FOLDER_OF_WHEELS, str(ROOT / "dist")), tmp_path)
    assert "database" in environment.run("af starters main:app", tmp_path / "hello")


@pytest.mark.acceptance
def test_every_line_of_the_page_about_installation_finds_what_it_names(
    release: Path, clone: Path, tmp_path: Path
) -> None:
    """Server, client and test tools, from each source."""
    environment = NewEnvironment(tmp_path / "environment")
    environment.environ |= instead_of_the_host(clone)
    lines = install_lines(ROOT / "docs" / "how-to" / "install.md")
    assert len(lines) == 3 * len(MARKS)
    for line in lines:
        folder = release if MARKS["wheels"] in line else clone
        printed = environment.run(f"{line} --dry-run", folder, {"PIP_QUIET": "0"})
        assert f"app-framework-{__version__}" in printed.rpartition("Would install")[2]


def install_lines(page: Path) -> list[str]:
    """Return the commands of a page that install something, without their comments."""
    return re.findall(r"^(pip install .+?)(?: +#.*)?$", page.read_text(), re.MULTILINE)


def instead_of_the_host(clone: Path) -> dict[str, str]:
    """Return variables with which git takes a repository of this machine for the address that the pages show."""
    local = (clone.parent / "bare.git").as_uri()
    return {"GIT_CONFIG_COUNT": "1", "GIT_CONFIG_KEY_0": f"url.{local}.insteadOf", "GIT_CONFIG_VALUE_0": ADDRESS}


def run_the_printed(printed: str, environment: NewEnvironment, folder: Path) -> str:
    """Run the commands that `af new` recommends, but not the one that stays in the foreground."""
    steps = [line.strip() for line in printed.partition("Next:")[2].splitlines() if line.strip()]
    assert steps[0].startswith("cd ")
    commands = " && ".join(step for step in steps if not step.startswith("af run"))
    return environment.run(commands, folder, {"PYTEST_ADDOPTS": "-W error"})


@pytest.mark.parametrize(
    ("record", "expected"),
    [
        (
            {"url": "https://example.com/f.git", "vcs_info": {"vcs": "git", "commit_id": "4f4"}},
            "git+https://example.com/f.git@4f4 'git+https://example.com/f.git@4f4#subdirectory=starters/olap'",
        ),
        (
            {"url": "ssh://git@h/f", "vcs_info": {"vcs": "git", "commit_id": "4f4", "requested_revision": "1.0"}},
            "git+ssh://git@h/f@1.0 'git+ssh://git@h/f@1.0#subdirectory=starters/olap'",
        ),
        ({"url": "file://CLONE", "dir_info": {}}, "'CLONE' 'CLONE/starters/olap'"),
        ({"url": "file://CLONE", "dir_info": {"editable": True}}, "-e 'CLONE' -e 'CLONE/starters/olap'"),
        (
            {"url": "file:///gone", "dir_info": {}},
            "FOLDER_OF_WHEELS/CORE FOLDER_OF_WHEELS/WHL",
        ),
        ({"url": "file://CLONE/app_framework-1-py3-none-any.whl", "archive_info": {}}, "'CLONE/CORE' 'CLONE/WHL'"),
    ],
)
def test_a_starter_is_installed_from_where_the_framework_came(
    record: dict[str, object], expected: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Pip records the source in `direct_url.json`."""
    clone, wheel = tmp_path / "my clone", f"app_framework_starter_olap-{__version__}-py3-none-any.whl"
    (clone / "starters" / "olap").mkdir(parents=True)
    (clone / "starters" / "olap" / "pyproject.toml").touch()
    core = f"app_framework-{__version__}-py3-none-any.whl"
    (clone / wheel).touch()
    (clone / core).touch()
    text = json.dumps(record).replace("CLONE", clone.as_uri().removeprefix("file://"))
    info = tmp_path / "site" / f"app_framework-{__version__}.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: app-framework\nVersion: {__version__}\n")
    (info / "direct_url.json").write_text(text)
    monkeypatch.setattr("sys.path", [str(tmp_path / "site"), *sys.path])
    expected = expected.replace("CLONE", str(clone)).replace("WHL", wheel).replace("CORE", core)
    assert install_command("app-framework-starter-olap") == f"pip install {expected}"
    assert install_command("duckdb>=2") == "pip install 'duckdb>=2'"
