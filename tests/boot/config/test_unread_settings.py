"""The start names profiles, `.env` files and variables that nothing reads."""

from __future__ import annotations

import pytest

from app_framework.testing import ContextRunner
from tests.boot.projects import Project

pytestmark = pytest.mark.slow

MAIN = """
class Shop(ConfigProperties, prefix="shop"):
    tax_rate: float = 0.2
    pause: str = "1s"

@configuration(on_profile("eu & !test"))
class Europe:
    @bean(none_of(on_profile("offline")), on_condition(lambda facts: True))
    def rates(self) -> int: return 1

@component(on_condition(lambda facts: facts.environment.accepts_profiles("asked")))
class Job:
    @scheduled(every="${SHOP_PAUSE:1s}")
    def run(self) -> None: ...

app = Application(scan="main")
"""


@pytest.fixture
def runner(project: Project) -> ContextRunner:
    project.write({"main.py": MAIN})
    return project.runner()


def read_warnings(runner: ContextRunner) -> list[str]:
    """Return the warnings, after checking that each is silenced in the way that it offers."""
    found = [f"{each}. {each.action}" for each in runner.prepare().environment.warnings]
    if found:
        silenced = runner.properties({"app.ignore-warnings": [each.split('"')[-2] for each in found]})
        assert silenced.prepare().environment.warnings == ()
    return found


def test_a_misspelt_profile_is_named_with_its_place(project: Project, runner: ContextRunner) -> None:
    project.write({"application.yml": "app.profiles.active: [eu, prdo]", "config/application-prod.yml": ""})
    (warning,) = read_warnings(runner)
    assert warning.startswith("application.yml:1:27: the active profile prdo has no effect")
    assert "Did you mean: prod" in warning


def test_profiles_of_files_documents_groups_and_conditions_are_known(project: Project, runner: ContextRunner) -> None:
    documents = (
        "app: {profiles.group.all: [eu], config.import: more.yml}\n---\napp.config.activate.on-profile: '!a | b'"
    )
    project.write({"application.yml": documents, "config/x/application-c.yaml": "", "more.yml": "", "more-d.yml": ""})
    assert read_warnings(runner.profiles("all", "a", "b", "c", "d", "test", "offline", "asked", "default")) == []
    assert len(read_warnings(runner.profiles("e", "f"))) == 2


@pytest.mark.parametrize("name", ["application.properties", "config/application-prod.properties"])
def test_a_properties_file_is_named(project: Project, runner: ContextRunner, name: str) -> None:
    project.write({name: "shop.tax-rate=0.07", "messages.properties": "hello=Hallo"})
    (warning,) = read_warnings(runner)
    assert f"{name} is not read" in warning


def test_a_test_of_some_components_may_use_any_profile() -> None:
    assert read_warnings(ContextRunner().profiles("prod")) == []


def test_an_unread_env_file_is_named_without_its_values(project: Project, runner: ContextRunner) -> None:
    project.write({".env": "# comment\nAPP_SHOP_TAX_RATE=0.77", "prod.env": "A=1"})
    (warning,) = read_warnings(runner)
    assert warning.startswith(".env:2: this file is not read")
    assert ("--env-file .env" in warning, "0.77" in warning) == (True, False)
    for environ in ({"APP_ENV_FILE": ".env"}, {"APP_ENV_FILE": "prod.env"}, {"APP_SHOP_TAX_RATE": "0.77"}):
        assert read_warnings(runner.environ(environ)) == []


@pytest.mark.parametrize(
    ("name", "is_named"),
    [
        *((name, True) for name in ("APP_SHOP_TAX_RTAE", "SHOP_TAX_RATE", "SHOP_PAUSE", "RATE", "APP_NAME")),
        *((name, False) for name in ("APP_ENV", "SECRET_KEY", "DATABASE_URL", "PROJECT_NAME", "DEBUG")),
    ],
)
def test_an_env_file_is_named_only_for_settings_of_ours(
    project: Project, runner: ContextRunner, name: str, is_named: bool
) -> None:
    project.write({".env": f"OTHER=1\n{name}=1", "application.yml": "shop.tax-rate: ${RATE:0}"})
    assert [warning.partition(": ")[0] for warning in read_warnings(runner)] == [".env:2"] * is_named


def test_what_pydantic_settings_reads_from_the_file_is_not_named(project: Project) -> None:
    settings = """
        from pydantic_settings import BaseSettings
        class Settings(BaseSettings, env_file=".env", env_prefix="app_"):
            version: str = ""
        app = Application()
    """
    project.write({"main.py": settings, ".env": "APP_VERSION=2"})
    assert read_warnings(project.runner()) == []
    assert project.load().Settings().version == "2"


@pytest.mark.parametrize("name", ["shop/application.yml", "shop/resources/application-prod.yaml"])
def test_a_configuration_file_inside_the_package_is_named(project: Project, name: str) -> None:
    project.write({"main.py": "app = Application(scan='shop')", "shop/a.py": "", name: "", "shop/applications.yml": ""})
    (warning,) = read_warnings(project.runner())
    assert warning.startswith(f"{name} is not read, because it is inside a package")


@pytest.mark.parametrize(
    "files",
    [
        {"main.py": "from shop.main import app", "shop/main.py": "app = Application(scan='shop')"},
        {"main.py": "import pathlib\napp = Application(scan='shop', directory=pathlib.Path('shop').absolute())"},
        {"application.yml": "app.config.import: shop/application.yml"},
        {"shop/worker.py": "app = Application()"},
    ],
)
def test_it_is_not_named_if_something_reads_it(project: Project, files: dict[str, str]) -> None:
    project.write({"main.py": "app = Application(scan='shop')", "shop/a.py": "", "shop/application.yml": "", **files})
    assert read_warnings(project.runner()) == []


@pytest.mark.parametrize("name", ["SHOP_TAX_RATE", "SHOP_TAXRATE", "LOGGING_LEVEL_ROOT"])
def test_a_variable_without_the_prefix_is_named(runner: ContextRunner, name: str) -> None:
    (warning,) = read_warnings(runner.environ({name: "secret"}))
    assert (f"Rename it to APP_{name}." in warning, "secret" in warning) == (True, False)


def test_such_a_variable_in_a_file_is_named_with_its_line(project: Project, runner: ContextRunner) -> None:
    project.write({".env": "A=1\nSHOP_TAX_RATE=1"})
    (warning,) = read_warnings(runner.environ({"APP_ENV_FILE": ".env"}))
    assert warning.startswith(".env:2: SHOP_TAX_RATE does not set shop.tax-rate")


def test_variables_that_are_read_or_belong_to_others_are_not(runner: ContextRunner) -> None:
    others = dict.fromkeys(("NAME", "DEBUG", "DATA_DIR", "SHOP", "SHOP_OWNER", "INFO_PATH", "SHOP_PAUSE"), "1s")
    assert read_warnings(runner.environ(others)) == []
    unprefixed = runner.environ({"SHOP_TAX_RATE": "0.5"})
    assert read_warnings(unprefixed.yaml("shop.tax-rate: ${SHOP_TAX_RATE:0}").arguments("--shop.tax-rate=1")) == []
    assert read_warnings(unprefixed.environ({"APP_SHOP_TAX_RATE": "0.5"})) == []


def test_a_placeholder_of_another_profile_counts(project: Project, runner: ContextRunner) -> None:
    project.write({"application-prod.yml": "shop.tax-rate: ${SHOP_TAX_RATE}"})
    assert read_warnings(runner.environ({"SHOP_TAX_RATE": "0.5"})) == []
