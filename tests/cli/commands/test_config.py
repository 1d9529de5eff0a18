"""`af config`: check, show, explain, schema."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from app_framework._internal.installation import install_command
from app_framework.testing import GoldenFiles
from tests.cli.conftest import Af

CANARY = "s3cr3t-canary"


@pytest.fixture
def shop(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A configuration from four sources, with two secrets."""
    (folder / "application.yml").write_text(
        "app: {name: shop}\n"
        "server:\n"
        "  port: 8080\n"
        "info:\n"
        f"  owner: ana\n  api-token: {CANARY}\n"
        f"  store: nats://ana:{CANARY}@example.org\n"
        '  "no": ["1.0", 2, {deep: yes}]\n'
    )
    (folder / "application-prod.yml").write_text("server: {port: 80}\n")
    monkeypatch.setenv("APP_SERVER_PORT", "8081")
    return folder


@pytest.mark.slow
def test_check_names_what_was_read_and_says_ok(af: Af, shop: Path, golden: GoldenFiles) -> None:
    done = af("config", "check", "--profile", "prod")
    assert done.exit_code == 0
    golden("config_check.txt", done.stdout)


def test_check_warns_about_a_variable_that_nobody_reads(af: Af, shop: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A warning is no failure, and no data."""
    monkeypatch.setenv("APP_SERVER_PORT", "tcp://10.0.0.1:80")  # as Kubernetes sets it
    done = af("config", "check")
    assert done.exit_code == 0
    assert "warning: environment variable APP_SERVER_PORT" in done.stderr


def test_check_reports_every_error_at_once(af: Af, folder: Path, golden: GoldenFiles) -> None:
    (folder / "application.yml").write_text("sever:\n  port: 80\nserver:\n  prot: 1\n  max-body-size: much\n")
    done = af("config", "check")
    assert (done.exit_code, done.stdout) == (1, "")
    golden("config_mistakes.txt", done.stderr)


def test_check_reports_missing_files_together_with_errors_in_cubes(
    af: Af, installed: Callable[..., Path], folder: Path
) -> None:
    installed("server")
    (folder / "application.yml").write_text(
        "database: {tables: {sales: {source: {csv: salse.csv}}}}\n"
        "schemas: {Shop: {base: sales, cubes: {sales: {measures: {amount: {summ: amount}}}}}}\n"
    )
    done = af("config", "check")
    assert done.exit_code == 1
    assert "salse.csv" in done.stderr
    assert "'summ'" in done.stderr


def test_show_is_the_file_that_would_say_the_same(af: Af, shop: Path, golden: GoldenFiles) -> None:
    """Every value with its place; secrets are masked."""
    done = af("config", "show", "--only-set")
    golden("config_show.txt", done.stdout)
    assert CANARY not in done.output


def test_show_of_a_section_has_its_defaults(af: Af, shop: Path) -> None:
    shown = af("config", "show", "server").stdout
    assert "# environment variable APP_SERVER_PORT" in shown
    assert "docs: true" in shown
    assert "info" not in shown


def test_show_as_json_is_flat(af: Af, shop: Path) -> None:
    shown = json.loads(af("config", "show", "info", "-o", "json").stdout)
    assert shown["info.owner"] == {"value": "ana", "origin": "application.yml:5:10"}
    assert CANARY not in json.dumps(shown)


def test_explain_shows_every_source_the_winner_first(af: Af, shop: Path, golden: GoldenFiles) -> None:
    done = af("config", "explain", "server.port", "--profile", "prod", "--server.port=0")
    golden("config_explain.txt", done.stdout)


def test_explain_masks_a_secret(af: Af, shop: Path) -> None:
    done = af("config", "explain", "info.api-token", f"--info.api-token={CANARY}")
    assert done.stdout.count("******") == 2
    assert CANARY not in done.output


def test_a_secret_is_masked_wherever_a_placeholder_put_it(
    af: Af, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The name of a variable need not say what it holds: its use as a password does."""
    monkeypatch.setenv("ANA", CANARY)
    monkeypatch.setenv("CI_TOKEN", f"{CANARY}-2")
    (folder / "application.yml").write_text(
        'info: {mine: "${CI_TOKEN}", plain: "${ANA}", part: "ana:${ANA}", list: ["${ANA}"], again: "${info.plain}"}\n'
        'security: {users: {ana: {password: "${ANA}", roles: [reader]}}}\n'
    )
    commands = [("show",), ("show", "-o", "json"), ("explain", "info.plain"), ("explain", "info.part", "-o", "json")]
    for arguments in commands:
        done = af("config", *arguments)
        assert "******" in done.stdout
        assert CANARY not in done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("command", ["explain", "show"])
def test_a_key_that_nobody_knows_gets_a_suggestion(af: Af, shop: Path, command: str) -> None:
    done = af("config", command, "server.prot")
    assert (done.exit_code, done.stdout) == (1, "")
    assert "No property is called 'server.prot'." in done.stderr
    assert "Did you mean: server.port" in done.stderr


def test_a_key_of_a_starter_that_is_not_installed_names_it(af: Af, folder: Path) -> None:
    done = af("config", "explain", "nats.servers")
    assert install_command("app-framework-starter-nats") in done.stderr


def test_explain_takes_the_application_too(af: Af, shop: Path) -> None:
    """What has a colon is the application."""
    (shop / "main.py").write_text("from app_framework import Application\napp = Application()\n")
    assert af("config", "explain", "main:app", "app.name").stdout.splitlines()[1].split() == [
        "*", "shop", "application.yml:1:13",
    ]  # fmt: skip


@pytest.mark.slow
def test_the_schema_covers_the_installed_starters(af: Af, folder: Path) -> None:
    """On standard output, or in a file whose folder is made."""
    schema = json.loads(af("config", "schema").stdout)
    assert {"app", "server", "logging"} <= schema["properties"].keys()
    done = af("config", "schema", "--output", ".app/application.schema.json")
    assert done.stdout == ""
    assert json.loads((folder / ".app" / "application.schema.json").read_text()) == schema


@pytest.mark.slow
def test_check_uses_the_application_of_the_main_module(af: Af, folder: Path) -> None:
    (folder / "main.py").write_text(
        "from app_framework import Application, ConfigProperties\n"
        "class Greeting(ConfigProperties, prefix='greeting'):\n    times: int = 1\n"
        "app = Application(sources=[Greeting])\n"
    )
    assert af("config", "check", "--greeting.times=2").exit_code == 0
    refused = af("config", "check", "--greeting.times=often")
    assert refused.exit_code == 1
    assert "'often' is not a whole number" in refused.stderr
    assert "main:app" not in refused.stderr


@pytest.mark.slow
def test_check_demands_a_required_key_whose_whole_section_is_absent(af: Af, folder: Path) -> None:
    (folder / "main.py").write_text(
        "from app_framework import Application, ConfigProperties, component\n"
        "class Bank(ConfigProperties, prefix='bank'):\n    key: str\n"
        "@component\nclass Payments:\n    def __init__(self, bank: Bank): ...\n"
        "app = Application(sources=[Payments])\n"
    )
    assert af("config", "check", "--bank.key=abc").exit_code == 0
    refused = af("config", "check")
    assert refused.exit_code == 1
    assert "bank.key must be set" in refused.stderr


@pytest.mark.slow
@pytest.mark.parametrize(("code", "exit_code", "said"), [("", 0, "has no Application"), ("1 / 0", 1, "ZeroDivision")])
def test_check_reports_a_main_module_that_gives_no_application(
    af: Af, folder: Path, code: str, exit_code: int, said: str
) -> None:
    (folder / "main.py").write_text(code)
    done = af("config", "check")
    assert done.exit_code == exit_code
    assert said in done.stderr


@pytest.mark.slow
def test_messages_suggest_the_main_module_without_importing_it(af: Af, folder: Path) -> None:
    assert "main:app" not in af("config", "check").output
    (folder / "main.py").write_text("raise SystemExit('imported')\n")
    (folder / "application.yml").write_text("greeting: {word: Servus}\n")
    for command in (["config", "show"], ["run", "--server.port=0"]):
        done = af(*command)
        assert done.exit_code == 1
        assert "add main:app to the command" in done.stderr
        assert "imported" not in done.stderr
