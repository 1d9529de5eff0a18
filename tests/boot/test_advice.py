"""Following the advice of an error solves the problem: each case has an error, its advice, and the advice followed."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Mapping
from datetime import timedelta
from pathlib import Path
from typing import Annotated, Any, Protocol

import pytest

from app_framework import (
    Environment,
    Lazy,
    Lifecycle,
    Named,
    auto_configuration,
    bean,
    component,
    on_missing_component,
    on_profile,
    on_property,
)
from app_framework._internal.installation import install_command
from app_framework.boot.analyzers import starter_failure
from app_framework.boot.config.app_properties import AppProperties
from app_framework.boot.config.properties import ConfigProperties
from app_framework.boot.starters import StarterError
from app_framework.olap import Manager
from app_framework.testing import ContextRunner
from tests.boot.config.conftest import MODELS, ConfigFolder
from tests.boot.installed_starters import ACME, Site, site

pytestmark = pytest.mark.slow

__all__ = ["site"]


class MailProperties(ConfigProperties, prefix="mail"):
    host: str


State = str | Mapping[str, Any]
"""The text of `application.yml`, or files, variables, arguments and profiles."""

CONFIGURATION: list[tuple[str, State, State]] = [
    # YAML
    ("Quote the text, or put the nested key on its own line", "server: host: a", "server:\n  host: a"),
    ("Give the keys of one map the same indentation.", "server:\n  port: 1\n host: a", "server:\n  port: 1\n  host: a"),
    ("Close the list with ']'.", "nats: {servers: [a}", "nats: {servers: [a]}"),
    ("Close the map with '}'.", "server: {port: 1", "server: {port: 1}"),
    ("Close the quote.", "server: {host: 'a}", "server: {host: 'a'}"),
    ("Use single quotes for text with backslashes.", 'server: {host: "a\\d"}', "server: {host: 'a\\d'}"),
    ("Put the list on the lines below its key.", "nats:\n  servers: - a", "nats:\n  servers:\n  - a"),
    ("Indent with spaces.", "server:\n\tport: 1", "server:\n  port: 1"),
    ("Quote the text.", "server: {host: @a}", "server: {host: '@a'}"),
    ("Remove the character.", "server: {host: a\x07}", "server: {host: a}"),
    ("Write 'key: value' lines at the beginning of a line.", "server", "server: {port: 1}"),
    ("Keep one of the two 'port'.", "server: {port: 1, port: 2}", "server: {port: 1}"),
    ("Keep one of the two values of server.max-body.", "server: {max-body: 1, maxBody: 2}", "server: {max-body: 1}"),
    ("Correct the value or remove its tag.", "server: {port: !!int a}", "server: {port: !!int 1}"),
    ("Remove the tag, or quote text that begins with '!'.", "server: {host: !a b}", "server: {host: '!a b'}"),
    ("Define the anchor first, or quote text that begins with '*'.", "server: {host: *a}", "server: {host: '*a'}"),
    ("Write '<<: *name' with the anchor of a map.", "server: {<<: 1}", "nats: &a {}\nserver: {<<: *a}"),
    (
        "Quote the key if it is text that begins with '['",
        "database: {tables: {[a]: {}}}",
        "database: {tables: {'[a]': {}}}",
    ),
    ('Write it in quotes: "#,##0".', "server:\n  host: #,##0", 'server:\n  host: "#,##0"'),
    ("Remove the alias from inside its own anchor.", "server: &a {host: *a}", "server: {host: a}"),
    ("Close the list or map, or quote the text.", "nats: {servers: [a,", "nats: {servers: [a]}"),
    # keys and values
    ("Write 'port' instead of 'prot'.", "server: {prot: 1}", "server: {port: 1}"),
    ("Remove 'zzz': 'server' knows", "server: {zzz: 1}", "server: {}"),
    ("Write 'server' instead of 'sevrer'.", "sevrer: {port: 1}", "server: {port: 1}"),
    ("Remove the section 'zzzzzz', install", "zzzzzz: 1", ""),
    ("Or remove the section 'cluster'.", "cluster: {id: a}", ""),
    ("Correct the value of server.port.", "server: {port: many}", "server: {port: 1}"),
    ("Set server.shutdown to 'graceful'.", "server: {shutdown: gracefull}", "server: {shutdown: graceful}"),
    ("Set mail.host.", "mail: {}", "mail: {host: a}"),
    # placeholders
    (
        "Set 'a.b' as a property or as an environment variable, or give a default",
        "server: {host: '${a.b}'}",
        "server: {host: '${a.b:c}'}",
    ),
    ("Close the placeholder, or write '\\${'", "server: {host: '${a'}", "server: {host: '\\${a'}"),
    ("Give one of these keys a value of its own.", "server: {host: '${server.host}'}", "server: {host: a}"),
    ("Write random.int, ", "server: {port: '${random.port}'}", "server: {port: '${random.int[1,9]}'}"),
    (
        "Use '${nats.servers}' alone, or refer to one",
        "nats: {servers: [a]}\nserver: {host: 'x${nats.servers}'}",
        "nats: {servers: [a]}\nserver: {host: 'x${nats.servers[0]}'}",
    ),
    # files and profiles
    (
        "Create more.yml, correct its name, or write 'optional:more.yml'.",
        "app.config.import: more.yml",
        "app.config.import: optional:more.yml",
    ),
    ("Set MORE, or write optional:env:MORE.", "app.config.import: env:MORE", "app.config.import: optional:env:MORE"),
    (
        "Name a file, or begin with one of optional:",
        "app.config.import: vault:a",
        "app.config.import: optional:configtree:a",
    ),
    ("Remove one of the imports.", "app.config.import: application.yml", ""),
    ("or app.config.import in the file.", "app.config.location: a.yml", "app.config.import: optional:a.yml"),
    ("or the environment variable APP_ENV_FILE.", "app.env-file: .env", {"environ": {"APP_ENV_FILE": "optional:.env"}}),
    ("Use letters, digits and - _ . + @.", "app.profiles.active: a b", "app.profiles.active: a-b"),
    (
        "Move app.profiles.active to a document without a profile",
        {"files": {"application.yml": "", "application-a.yml": "app.profiles.active: b"}, "profiles": ["a"]},
        {"files": {"application.yml": "app.profiles.active: b", "application-a.yml": ""}, "profiles": ["a"]},
    ),
    # variables and arguments
    ("Write settings as --key=value.", {"arguments": ["server.port=1"]}, {"arguments": ["--server.port=1"]}),
    (
        "Keep one of them for server.max-body.",
        {"environ": {"APP_SERVER_MAX_BODY": "1", "APP_SERVER_MAXBODY": "2"}},
        {"environ": {"APP_SERVER_MAX_BODY": "1"}},
    ),
    (
        "Rename it to APP_SERVER_PORT, or unset",
        {"environ": {"APP_SERVER_PROT": "1"}},
        {"environ": {"APP_SERVER_PORT": "1"}},
    ),
    (
        "Number the items of nats.servers from 0 without a gap.",
        {"environ": {"APP_NATS_SERVERS_1": "a"}},
        {"environ": {"APP_NATS_SERVERS_0": "a"}},
    ),
    ("Correct the value of nats.servers;", {"arguments": ["--nats.servers=[a"]}, {"arguments": ["--nats.servers=[a]"]}),
]


@pytest.mark.parametrize(("advice", "mistake", "followed"), CONFIGURATION, ids=[each[0] for each in CONFIGURATION])
def test_advice_about_the_configuration_helps(tmp_path: Path, advice: str, mistake: State, followed: State) -> None:
    actions = _advice(ConfigFolder(tmp_path / "mistake"), mistake)
    assert any(advice in action for action in actions), actions
    assert _advice(ConfigFolder(tmp_path / "followed"), followed) == []


FILES: list[tuple[str, str, bytes | None, bytes]] = [
    ("Shorten it.", "dev.env", b"A=" + b"a" * 1_000_000, b"A=a"),
    ("Save the file as UTF-8.", "dev.env", "A=ä".encode("latin-1"), "A=ä".encode()),
    ("Specify a file that the process can read.", "dev.env", None, b"A=a"),
    ("Save the file as UTF-8.", "application.yml", "mail: {host: ä}".encode("latin-1"), "mail: {host: ä}".encode()),
    ("Split the file.", "application.yml", b"#" * 10_000_001, b"#"),
    ("Merge some of the files.", "application.yml", b"---\nserver: {port: 1}\n" * 1001, b"server: {port: 1}"),
]


@pytest.mark.parametrize(
    ("advice", "name", "mistake", "followed"), FILES, ids=[f"{each[1]}: {each[0]}" for each in FILES]
)
def test_advice_about_files_helps(
    tmp_path: Path, advice: str, name: str, mistake: bytes | None, followed: bytes
) -> None:
    """None stands for a folder of this name."""
    options = {"environ": {"APP_ENV_FILE": name}} if name.endswith(".env") else {}
    for folder, content in (("mistake", mistake), ("followed", followed)):
        (tmp_path / folder).mkdir()
        if content is None:
            (tmp_path / folder / name).mkdir()
        else:
            (tmp_path / folder / name).write_bytes(content)
        problems = ConfigFolder(tmp_path / folder).load(models=MODELS, **options)._problems_with([])
        assert (advice in [problem.action for problem in problems]) == (folder == "mistake"), problems


def _advice(folder: ConfigFolder, state: State) -> list[str]:
    options = {"files": {"application.yml": state}} if isinstance(state, str) else dict(state)
    folder.path.mkdir()
    for name, text in options.pop("files", {}).items():
        folder.write(name, text)
    environment = folder.load(models=(*MODELS, MailProperties), **options)
    required = [MailProperties] if environment.contains("mail") else []
    problems = (*environment._problems_with(required), *environment.warnings)
    return [problem.action for problem in problems]


class Price(Protocol): ...


@component
class Fixed(Price): ...


@component
class Daily(Price): ...


@component(primary=True)
class Hourly(Price): ...


@component
class Shop:
    def __init__(self, price: Price) -> None: ...


@component
class ShopByName:
    def __init__(self, price: Annotated[Price, Named("daily")]) -> None: ...


@component
class ShopByOtherName:
    def __init__(self, price: Annotated[Price, Named("weekly")]) -> None: ...


@component
class ShopByParameter:
    def __init__(self, daily: Price) -> None: ...


@component
class ShopWithText:
    def __init__(self, name: str) -> None: ...


@component
class ShopWithDefault:
    def __init__(self, name: str = "corner") -> None: ...


@component
class Egg:
    def __init__(self, hen: Hen) -> None: ...


@component
class Hen:
    def __init__(self, egg: Egg) -> None: ...


@component(name="hen")
class LazyHen:
    def __init__(self, egg: Lazy[Egg]) -> None: ...


@bean(provides=Hen)
def lazy_hen(egg: Lazy[Egg]) -> Hen:
    return Hen(None)  # type: ignore[arg-type]


@component(scope="request")
class Basket: ...


@component
class Counter:
    def __init__(self, basket: Basket) -> None: ...


@component
class LazyCounter:
    def __init__(self, basket: Lazy[Basket]) -> None: ...


@component(scope="request")
class RequestCounter:
    def __init__(self, basket: Basket) -> None: ...


@component(name="fixed")
class SecondFixed: ...


@component(name="fixed_2")
class RenamedFixed: ...


class PriceProperties(ConfigProperties, prefix="prices"):
    enabled: bool = False


@auto_configuration(on_property("prices.enabled"), properties=[PriceProperties])
class PriceAutoConfiguration:
    @bean(on_missing_component(Price))
    def price(self) -> Price:
        return Fixed()


@auto_configuration(on_profile("shop"))
class ShopPriceAutoConfiguration:
    @bean
    def price(self) -> Price:
        return Fixed()


@component
class Slow(Lifecycle):
    """Needs more than a second to start. If it has more time, the test does not wait for it."""

    def __init__(self, environment: Environment) -> None:
        self.time_limit = environment.bind(AppProperties).lifecycle.start_timeout

    async def stop(self) -> None: ...

    async def start(self) -> None:
        if self.time_limit < timedelta(seconds=1):
            await asyncio.Event().wait()


EXPOSED = "management.endpoints.web.exposure.include"
TIMEOUT = "app.lifecycle.start-timeout"


@component
class NeedsCubes:
    def __init__(self, manager: Manager) -> None: ...


def run(*sources: object, auto: Any = (), **properties: object) -> Callable[[], ContextRunner]:
    return lambda: ContextRunner(auto, sources).properties(properties)


COMPONENTS: list[tuple[str, Callable[[], ContextRunner], list[Callable[[], ContextRunner]]]] = [
    (
        "Mark one Price with primary=True, name the parameter 'fixed' or 'daily', or select one by name: Annotated[",
        run(Shop, Fixed, Daily),
        [run(Shop, Fixed, Hourly), run(ShopByParameter, Fixed, Daily), run(ShopByName, Fixed, Daily)],
    ),
    (
        "se one of the names that exist: fixed, daily",
        run(ShopByOtherName, Fixed, Daily),
        [run(ShopByName, Fixed, Daily)],
    ),
    ("ive a Price of your own in Application(sources=[…])", run(Shop), [run(Shop, Fixed)]),
    (
        "Set prices.enabled to true",
        run(Shop, auto=(PriceAutoConfiguration,)),
        [run(Shop, auto=(PriceAutoConfiguration,), **{"prices.enabled": True})],
    ),
    (
        "Activate profiles that match 'shop'",
        run(Shop, auto=(ShopPriceAutoConfiguration,)),
        [lambda: ContextRunner((ShopPriceAutoConfiguration,), (Shop,)).profiles("shop")],
    ),
    ("Write 'health' instead of 'helth'.", run(**{EXPOSED: "helth"}), [run(**{EXPOSED: "health"})]),
    ("Remove 'zzz'; there are: ", run(**{EXPOSED: "zzz"}), [run(**{EXPOSED: "info"})]),
    (
        "or allow more time: app.lifecycle.start-timeout.",
        run(Slow, **{TIMEOUT: "900ms"}),
        [run(Slow, **{TIMEOUT: "50s"})],
    ),
    (
        install_command("app-framework-starter-olap").removeprefix("p"),
        run(NeedsCubes),
        [lambda: ContextRunner(sources=[NeedsCubes]).only("database", "olap")],
    ),
    ("or a default.", run(ShopWithText), [run(ShopWithDefault)]),
    (
        "Remove one dependency from the cycle 'egg', 'hen', or receive one lazily: Lazy[Egg].",
        run(Egg, Hen),
        [run(Egg, lazy_hen)],
    ),
    (
        "Receive Lazy[Basket], or give 'counter' scope=\"request\".",
        run(Counter, Basket),
        [run(LazyCounter, Basket), run(RequestCounter, Basket)],
    ),
    ('Rename one of them: name="fixed_2".', run(Fixed, SecondFixed), [run(Fixed, RenamedFixed)]),
    ("Change the sources in Application(sources=[…]).", run(3), [run(Fixed)]),
    ("Correct the id, or remove it from the list", lambda: ContextRunner().exclude("olpa"), [run()]),
]


@pytest.mark.parametrize(("advice", "mistake", "followed"), COMPONENTS, ids=[each[0] for each in COMPONENTS])
def test_advice_about_components_helps(
    advice: str, mistake: Callable[[], ContextRunner], followed: list[Callable[[], ContextRunner]]
) -> None:
    assert advice in mistake().fails().action
    for each in followed:
        with each().run():
            pass


def without_other(site: Site) -> None:
    (site.root / "other_starter-1.0.dist-info" / "entry_points.txt").unlink()


def with_library(site: Site) -> None:
    site.module("no_such_library", "")


@pytest.mark.parametrize(
    ("advice", "module", "point", "requires", "follow"),
    [
        ("pip uninstall other-starter", ACME, "acme = broken_starter:Acme", "", without_other),
        ("Module 'no_such_library' is not installed", f"import no_such_library{ACME}", "", "", with_library),
        (
            "pip install --upgrade other-starter",
            ACME,
            "acme = acme_starter:AcmeAutoConfiguration",
            ">=7",
            without_other,
        ),
        ("or pip uninstall other-starter", ACME, "zeta = acme_starter:auto_configuration", "", without_other),
    ],
)
def test_advice_about_starters_helps(
    site: Site, advice: str, module: str, point: str, requires: str, follow: Callable[[Site], None]
) -> None:
    site.module("acme_starter", module)
    site.install("acme-starter", "acme = acme_starter:AcmeAutoConfiguration")
    if point:
        site.install("other-starter", point, requires=f"app-framework {requires}" if requires else "")
    with pytest.raises(StarterError) as raised:
        site.discover()
    assert advice in starter_failure(raised.value).action
    follow(site)
    assert [each.id for each in site.discover().auto_configurations] == ["acme"]
    sys.modules.pop("no_such_library", None)  # other tests need its absence
