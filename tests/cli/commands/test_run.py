"""`af run`, in a process of its own."""

from __future__ import annotations

import json
import signal
import urllib.request
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cli.commands.running_node import DEADLINE_S, node
from tests.cli.conftest import Af


@pytest.mark.processes
def test_a_folder_with_one_file_is_an_application(folder: Path, environ: Callable[..., dict[str, str]]) -> None:
    """It responds, Ctrl+C stops it in order, and the ready file is gone."""
    (folder / "application.yml").write_text("app: {name: corner}\nserver: {port: 1}\n")
    with node(folder, environ("web")) as (process, facts):
        assert facts["node"] == "corner"
        with urllib.request.urlopen(f"{facts['http']}/actuator/health", timeout=DEADLINE_S) as answer:
            assert json.load(answer)["status"] == "UP"
        process.send_signal(signal.SIGINT)
        said = process.communicate(timeout=DEADLINE_S)[1]
    assert process.returncode == 0, said
    assert "Traceback" not in said
    assert not (folder / "ready.json").exists()


@pytest.mark.slow
def test_a_start_that_fails_says_why_and_leaves_with_1(af: Af, folder: Path) -> None:
    """The place, the spelling that was meant, and no traceback."""
    (folder / "application.yml").write_text("server:\n  prot: 80\n")
    done = af("run")
    assert done.exit_code == 1
    assert "application.yml:2:3: unknown key 'prot' in 'server'. Did you mean: port" in done.stderr
    assert "Traceback" not in done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("profiles", [("--profile", "eu,prod"), ("--profile", "eu", "--profile", "prod")])
def test_profiles_repeat_and_take_commas(af: Af, folder: Path, profiles: tuple[str, ...]) -> None:
    assert "profiles: eu, prod" in af("config", "check", *profiles).stdout


@pytest.mark.slow
def test_a_configuration_file_may_be_named(af: Af, folder: Path) -> None:
    """In the place of the current folder's."""
    (folder / "application.yml").write_text("server: {port: 1}\n")
    (folder / "other.yml").write_text("server: {port: 2}\n")
    assert "*  2      other.yml:1:16" in af("config", "explain", "server.port", "--config", "other.yml").stdout
    assert "there is no nowhere.yml" in af("run", "--config", "nowhere.yml").stderr


@pytest.mark.slow
def test_a_module_reads_variables_of_an_env_file(af: Af, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHOP_NAME", "")
    monkeypatch.delenv("SHOP_NAME")  # restores the absence after the test
    (folder / ".env").write_text("SHOP_NAME=corner\n")
    (folder / "env_shop.py").write_text(
        "import os\nfrom app_framework import Application\napp = Application(os.environ['SHOP_NAME'])\n"
    )
    done = af("config", "explain", "app.name", "env_shop:app", "--env-file", ".env")
    assert "*  corner" in done.stdout


@pytest.mark.processes
def test_a_measure_in_python_is_found_beside_the_yaml(folder: Path, environ: Callable[..., dict[str, str]]) -> None:
    """Without a module of an application. The log names the Studio, because it is installed."""
    (folder / "conf").mkdir()
    (folder / "conf" / "sales.csv").write_text("product,units\ntea,2\ncoffee,3\n")
    (folder / "conf" / "shop_measures.py").write_text(
        "def doubled(units):\n    return [2 * u.as_py() for u in units]\n"
    )
    (folder / "conf" / "application.yml").write_text("""
database: {tables: {sales: {source: {csv: sales.csv}}}}
schemas: {Sales: {base: sales, cubes: {sales: {dimensions: {Product: [product]}, measures: {
  units: {sum: units}, doubled: {python: 'shop_measures:doubled', of: [units], type: int64}}}}}}
""")
    with node(folder, environ("server"), "--config", "conf") as (process, facts):
        query = b'{"measures": ["doubled"]}'
        with urllib.request.urlopen(f"{facts['http']}/cubes/sales/query", query, timeout=DEADLINE_S) as answer:
            assert json.load(answer)["rows"] == [[10]]
        process.send_signal(signal.SIGINT)
        assert f"Studio: {facts['http']}/studio\n" in process.communicate(timeout=DEADLINE_S)[1]
