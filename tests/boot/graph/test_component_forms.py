"""Components as people write them: generic, decorated, static, with several markers, and with names that come twice."""

import asyncio
import functools
import logging
import sys
import textwrap
import types
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import InitVar, dataclass
from typing import Annotated, Any, Generic, NamedTuple, NewType, Protocol, TypeVar

import pytest
from fastapi import APIRouter
from pydantic import BaseModel, ConfigDict

from app_framework import Autowired, Lazy, Named, bean, component, configuration, on_event, runner, scheduled
from app_framework.boot import Events, HealthIndicator, on_component, on_missing_component, on_single_candidate
from app_framework.testing import Client, ContextRunner

T = TypeVar("T")
Out = TypeVar("Out", covariant=True)
In = TypeVar("In", contravariant=True)
Load = Callable[..., types.ModuleType]


class Tax: ...


class Vat(Tax): ...


class User: ...


class Order: ...


class Repository(Generic[T]): ...


class Users(Repository[User]): ...


def received(hint: object, *sources: object, name: str = "value", **default: object) -> Any:
    """Return what a constructor receives for a hint."""
    names: dict[str, Any] = dict(default)
    exec(f"def __init__(self, {name}{'=default' if default else ''}): self.got = {name}", names)
    names["__init__"].__annotations__ = {name: hint}
    asker = type("Asker", (), {"__init__": names["__init__"]})
    with ContextRunner(sources=[asker, *sources]).run() as context:
        return context.get(asker).got


def returning(hint: object, value: object, name: str, **options: Any) -> object:
    """Return a bean with a return annotation."""

    def factory() -> object:
        return value

    factory.__annotations__ = {"return": hint}
    return bean(name=name, **options)(factory)


def yield_tax() -> Iterator[Tax]:
    yield Tax()


def logged(function: Callable[..., T]) -> Callable[..., T]:
    @functools.wraps(function)
    def call(*arguments: object, **named: object) -> T:
        return function(*arguments, **named)

    return call


@pytest.fixture
def load(monkeypatch: pytest.MonkeyPatch, tmp_path: Any) -> Load:
    """Return a function that makes a module of a text."""

    def load_module(text: str, name: str = "shop") -> types.ModuleType:
        module, path = types.ModuleType(name), tmp_path / f"{name}.py"
        path.write_text(textwrap.dedent(text) + "\n")
        module.__file__ = str(path)
        vars(module).update({key: value for key, value in globals().items() if not key.startswith("__")})
        monkeypatch.setitem(sys.modules, name, module)
        exec(compile(path.read_text(), str(path), "exec"), vars(module))
        return module

    return load_module


@pytest.fixture
def log(caplog: pytest.LogCaptureFixture) -> pytest.LogCaptureFixture:
    caplog.set_level(logging.WARNING)
    return caplog


@pytest.mark.slow
def test_type_arguments_pass_through_bases_and_into_inherited_constructors() -> None:
    class Stored(Repository[list[T]]): ...

    class Batches(Stored[Order]): ...

    class Service(Generic[T]):
        def __init__(self, repository: Repository[T]) -> None:
            self.repository = repository

    class UserService(Service[User]): ...

    class Quoted(Repository["Vat"]): ...

    assert type(received(Repository[list[Order]], Users, Batches)) is Batches
    assert type(received(UserService, Users, Batches, UserService).repository) is Users
    assert type(received(Service[User], Users, Batches, Service[User], Service[list[Order]]).repository) is Users
    assert type(received(Repository[Vat], Users, Quoted)) is Quoted


def test_variance_and_bounds_count() -> None:
    class Source(Generic[Out]): ...

    class Sink(Generic[In]): ...

    Taxed = TypeVar("Taxed", bound=Tax)

    class Ledger(Repository[Taxed]): ...

    sources = [types.new_class("Each", (base,)) for base in (Source[Vat], Sink[Tax], Repository[Vat])]
    hints = (Source[Tax], Source[User], Sink[Vat], Sink[object], Repository[Tax], Repository[Vat], Repository[User])
    with ContextRunner(sources=[*sources, Ledger]).run() as context:
        assert [len(context.all(each)) for each in hints] == [1, 0, 1, 0, 1, 2, 0]
        assert type(context[Repository[Vat]]) is sources[2]


@pytest.mark.parametrize("future", ["", "from __future__ import annotations"])
def test_the_type_syntax_of_python_3_12(load: Load, future: str) -> None:
    shop = load(f"""
        {future}
        class Store[E]: ...
        type Stores[E] = list[Store[E]]
        type Late = Later | None
        class Service[E]:
            def __init__(self, stores: Stores[E], late: Late) -> None:
                self.got = [*stores, late]
        @component
        class Orders(Store[Order]): ...
        @component
        class People(Store[User]): ...
        @component
        class Later: ...
        @component
        class Shop(Service[Order]): ...
        type Lost = list[Undefined]
        class Broken:
            def __init__(self, lost: Lost | None) -> None: ...
    """)
    with ContextRunner(sources=[shop]).run() as context:
        assert [type(each) for each in context[shop.Shop].got] == [shop.Orders, shop.Later]
    assert "'Undefined' is not defined" in ContextRunner(sources=[shop.Broken]).fails().description


FUTURES = ["from __future__ import annotations", ""]


@pytest.mark.parametrize("future", FUTURES)
def test_deferred_hints_are_resolved_or_refused_with_their_line(load: Load, future: str) -> None:
    shop = load(f"""
        {future}
        from app_framework import ConfigProperties, after_commit
        @component
        @dataclass
        class Till:
            later: Later | None
            settings: Settings
            @after_commit
            def sold(self, event: Order) -> OnlyForCheckers: ...
        @component
        class Later:
            def __init__(self, *more: OnlyForCheckers) -> None: ...
        class Settings(ConfigProperties, prefix="till"):
            drawer: Drawer
        class Drawer(ConfigProperties):
            max_coins: int
        class Broken:
            def __init__(self, tax: list[OnlyForCheckers]) -> None: ...
        class Mistyped:
            def __init__(self, tax: functools.Nothing | None) -> None: ...
        class Unbound(ConfigProperties, prefix="unbound"):
            value: OnlyForCheckers | None = None
    """)
    with ContextRunner(sources=[shop]).environ({"APP_TILL_DRAWER_MAX_COINS": "3"}).run() as context:
        assert context[shop.Till].later is context[shop.Later]
        assert context[shop.Till].settings.drawer.max_coins == 3
    description = ContextRunner(sources=[shop.Broken, shop.Mistyped]).fails().description
    assert "shop.py:18) has a type hint that cannot be resolved at run time: 'OnlyForCheckers'" in description
    assert "shop.py:20) has a type hint" in description
    assert "has no attribute 'Nothing'" in description
    unbound = ContextRunner(sources=[shop.Unbound]).yaml("unbound.value: 1")
    assert "'OnlyForCheckers' is not defined" in unbound.fails().description


def test_constructors_of_every_usual_kind() -> None:
    class Named_(Protocol):
        def name(self) -> str: ...

    class Base:
        def __init__(self, tax: Tax, rate: int = 7, user: User | None = None, /) -> None:
            self.tax, self.rest = tax, (rate, user)

    class Both(Named_, Base): ...

    class Row(NamedTuple):
        tax: Tax

    class Model(BaseModel):
        model_config = ConfigDict(arbitrary_types_allowed=True)
        tax: Tax

    @dataclass
    class Data:
        given: InitVar[Tax]

        def __post_init__(self, given: Tax) -> None:
            self.tax = given

    with ContextRunner(sources=[Vat, User, Both, Row, Model, Data]).run() as context:
        assert [context[each].tax for each in (Both, Row, Model, Data)] == [context[Vat]] * 4  # type: ignore[attr-defined]
        assert context[Both].rest == (7, context[User])  # type: ignore[type-abstract]


@pytest.mark.parametrize("scope", ["application", "request"])
def test_context_managers_and_decorated_beans_are_entered_and_left(scope: Any) -> None:
    story: list[str] = []

    def blocking(tax: Tax, /) -> Iterator[str]:
        yield "value"
        story.append("left")

    async def waiting() -> AsyncIterator[str]:
        yield "value"
        story.append("left")

    async def awaited() -> str:
        return "value"

    forms = [contextmanager(blocking), asynccontextmanager(waiting), logged(blocking), logged(waiting), logged(awaited)]
    forms.append(logged(asynccontextmanager(waiting)))
    sources = [bean(name=f"form_{at}", scope=scope)(each) for at, each in enumerate(forms)]

    async def use() -> None:
        async with ContextRunner(sources=[Tax, *sources]).start() as context, context.request_scope() as request:
            assert await request.get(list[str]) == ["value"] * 6
            assert story == []

    asyncio.run(use())
    assert story == ["left"] * 5


def test_beans_may_be_static_cached_or_in_a_component() -> None:
    @configuration
    class Static:
        @staticmethod
        @bean
        def below(user: User) -> str:
            return "below"

        @bean
        @staticmethod
        def above() -> str:
            return "above"

        @bean
        @classmethod
        def of_class(cls) -> str:
            return cls.__name__

    @component
    class Plain:
        word = "plain"

        @bean
        def own(self) -> str:
            return self.word

    @bean
    @functools.cache
    def cached() -> str:
        return "cached"

    assert received(list[str], User, Static, Plain, cached) == ["below", "above", "Static", "plain", "cached"]


@pytest.mark.slow
def test_an_exact_match_wins_over_one_that_is_derived(log: pytest.LogCaptureFixture) -> None:
    exact: Repository[User] = Repository()
    primary = component(primary=True)(type("Primary", (Users,), {}))
    assert received(Repository[User], primary, returning(Repository[User], exact, "exact")) is exact
    assert "fits more closely than 'primary'" in log.text
    for hint in (Tax | None, Annotated[Tax, "x"], NewType("Special", Tax)):
        assert type(received(Tax, returning(hint, Tax(), "other"), Vat)) is Vat
    managed = bean(contextmanager(yield_tax))
    assert type(received(Tax, managed, Vat, name="yield_tax")) is Vat
    assert "Named('yield_tax')" in log.text
    assert type(received(Annotated[Tax, Named("yield_tax")], managed, Vat)) is Tax
    whole = (Tax(),)
    assert received(tuple[Tax, ...], Vat, returning(tuple[Tax, ...], whole, "whole")) is whole


def test_items_come_before_a_bean_that_is_the_list(log: pytest.LogCaptureFixture) -> None:
    taxes = returning(list[Tax], ["of the bean"], "taxes")
    assert [type(each) for each in received(list[Tax], Vat, taxes, name="taxes")] == [Vat]
    assert "Named('taxes')" in log.text
    assert received(Annotated[list[Tax], Named("taxes")], Vat, taxes) == ["of the bean"]
    words = [returning(str, "hello", "greeting"), returning(list[str], ["mallory"], "blocked")]
    assert received(list[str], *words, name="blocked") == ["mallory"]


@pytest.mark.slow
def test_ordinary_defaults_stay_without_a_warning(log: pytest.LogCaptureFixture) -> None:
    values = [returning(str, "hello", "greeting"), returning(int, 80, "port"), returning(dict, {"a": 1}, "settings")]
    for hint in (tuple[str, ...], float | int, Any, dict[str, float], dict[str, Any] | None, Callable[[], Vat] | None):
        assert received(hint, Vat, *values, default="default") == "default"
    assert log.messages == []


def test_what_would_stop_a_working_application_is_left_out_with_a_warning(log: pytest.LogCaptureFixture) -> None:
    class Registry:
        def __init__(self, repositories: list[Repository[User]]) -> None:
            self.repositories = repositories

        @runner
        def check(self, repositories: list[Repository[User]]) -> None: ...

    class Circular(Repository[User]):
        def __init__(self, registry: Registry) -> None: ...

    @component(scope="request")
    class Short(Repository[User]): ...

    @component
    class Helper:
        @bean
        def tax(self, missing: Order) -> Tax:
            return Tax()

        @bean
        def vat(self) -> Vat:
            return Vat()

    with ContextRunner(sources=[Registry, Circular, Short, Users, Helper, Vat]).run() as context:
        assert context[Registry].repositories == [context[Users]]
        assert context.definition_of(Tax).target is Vat
    for expected in ("does not receive 'circular'", "does not receive 'short'", "the @bean 'tax' is left out"):
        assert expected in log.text


def test_an_optional_parameter_names_the_component_that_almost_fits(log: pytest.LogCaptureFixture) -> None:
    class Rated(Protocol):
        rate: int

    class Duty:
        def __init__(self) -> None:
            self.rate = 5

    assert received(Rated | None, Duty) is None
    assert "Write class Duty(" in log.text
    assert received(Tax | None, returning(Tax | User, Tax(), "either")) is None
    assert "provides Tax | User" in log.text
    assert received(list[Tax], returning(NewType("Special", Tax), Tax(), "special")) == []
    assert "provides Special" in log.text
    with pytest.raises(Exception, match="does not say which components are meant"):
        received(list | None)


def test_conditions_and_overrides_match_like_parameters() -> None:
    Url = NewType("Url", str)
    sources = [
        Users,
        returning(Url, "real", "url"),
        returning(list[int], [1], "numbers"),
        bean(on_component(Repository[User]), on_single_candidate(Url | Order), name="found", provides=Tax)(lambda: 1),
        bean(on_missing_component(Repository[User]), name="default", provides=Tax)(lambda: 2),
    ]
    overridden = ContextRunner(sources=sources).override(Repository[User], "fake").override(Url, "other")
    with overridden.override(list[int], [2]).override(Order | None, 3).run() as context:  # type: ignore[arg-type]
        found: list[object] = [context[each] for each in (Tax, Repository[User], Url, list[int], Order)]
        assert found == [1, "fake", "other", [2], 3]
        assert context.overridden == {"users", "url", "numbers"}


@pytest.mark.slow
def test_a_bean_that_returns_none_is_absent(log: pytest.LogCaptureFixture) -> None:
    nothing = returning(Tax | None, None, "nothing")
    assert received(list[Tax], nothing) == []
    assert received(Tax, nothing, default="default") == "default"
    assert log.messages == []
    assert received(Tax | None, returning(Tax, None, "forgetful")) is None
    assert "has returned None instead of a Tax" in log.text
    for hint in (Tax, Lazy[Tax]):
        with pytest.raises(Exception, match=r"could not be created|has returned None"):
            received(hint, returning(Tax, None, "forgetful"))


def test_modules_may_each_have_a_bean_of_one_name(load: Load) -> None:
    text = "class Client(Tax): ...\n@bean\ndef client() -> Client: return Client()"
    modules = [load(text, f"{package}.beans") for package in ("billing", "mail", "search")]
    with ContextRunner(sources=[*modules, modules[0]]).run() as context:
        assert list(context[dict[str, Tax]]) == ["billing_client", "mail_client", "search_client"]
        assert [type(context.get(each.Client, "client")) for each in modules] == [each.Client for each in modules]
    with pytest.raises(Exception, match="3 components provide it"):
        received(Tax, *modules, name="client")


def test_a_method_called_health_does_not_make_every_component_an_indicator() -> None:
    @component(scope="request")
    class Player:
        def health(self) -> int:
            return 100

    class Game:
        def health(self, player: Player) -> int:
            return player.health()

    with ContextRunner(sources=[Player, Game]).run() as context:
        assert context[Game] not in context.all(HealthIndicator)  # type: ignore[type-abstract,comparison-overlap]


def test_listeners_take_unions_protocols_and_generic_events(log: pytest.LogCaptureFixture) -> None:
    heard: list[str] = []

    class Audited(Protocol):
        def audit(self) -> None: ...

    class Paid(Vat, Audited): ...

    class Listener:
        @on_event
        def either(self, event: Annotated[Tax | Vat | Order, "x"], user: User, /) -> None:
            heard.append(f"either {type(event).__name__}")

        @on_event
        @staticmethod
        def generic(event: Repository[User] | Audited) -> None:
            heard.append(f"generic {type(event).__name__}")

    with ContextRunner(sources=[Listener, User]).run() as context:
        for event in (Paid(), Order(), User(), Users(), Repository[Order](), Repository()):  # type: ignore[abstract]
            context.call(context[Events].publish(event))
    assert heard == ["either Paid", "generic Paid", "either Order", "generic Users"]
    assert "does not state its type arguments" in log.text

    class Invalid:
        @on_event
        def hear(self, event: list[Tax]) -> None: ...

    description = ContextRunner(sources=[Invalid]).fails().description
    assert "test_component_forms.py:" in description
    assert "list[Tax] cannot be recognized at run time" in description


def test_a_request_scoped_listener_receives_the_events_of_its_request() -> None:
    heard: list[tuple[object, object]] = []

    @component(scope="request")
    class Audit:
        @on_event
        async def note(self, event: Order, tax: Tax) -> None:
            heard.append((self, tax))

    class Shop:
        def __init__(self, events: Events) -> None:
            self.events = events

    router = APIRouter()

    @router.post("/orders")
    async def order(shop: Autowired[Shop]) -> None:
        await shop.events.publish(Order())
        await shop.events.publish(Order())

    application = ContextRunner(sources=[Audit, Shop, Vat, router]).installed().only("web")
    with application.properties({"server.enabled": False}).run() as context, Client(context) as client:
        assert [client.post("/orders").status_code for _ in range(2)] == [200, 200]
        context.call(context[Events].publish(Order()))
    assert len(heard) == 4
    assert heard[0] == heard[1] != heard[2] == heard[3]


def test_routes_resolve_quoted_names_and_every_exception_handler_marker_counts(load: Load) -> None:
    shop = load("""
        from app_framework.web import exception_handler
        router = component(APIRouter())
        @router.get("/count")
        async def count(later: Autowired[list["Later"]]) -> int:
            raise (KeyError, IndexError)[len(later)]()
        @component
        class Later: ...
        @exception_handler(KeyError, status=404)
        @exception_handler(IndexError, status=410)
        def explain(error: Exception) -> None: ...
    """)
    application = ContextRunner(sources=[shop]).installed().only("web").properties({"server.enabled": False})
    with application.run() as context, Client(context) as client:
        assert client.get("/count").status_code == 410


def test_a_method_runs_for_each_of_its_markers_and_never_twice_at_once() -> None:
    story: list[str] = []

    class Reports:
        done = asyncio.Event()

        @runner
        @scheduled(every="1h")
        @scheduled(every="2h")
        @logged
        async def send(self) -> None:
            story.append("begin")
            await asyncio.sleep(0.01)
            story.append("end")
            if len(story) == 6:
                self.done.set()

    async def use() -> None:
        async with ContextRunner(sources=[Reports]).start() as context:
            assert [task.name for task in context.scheduled_tasks()] == ["reports.send", "reports.send-2"]
            await asyncio.wait_for(Reports.done.wait(), 60)

    asyncio.run(use())
    assert story == ["begin", "end"] * 3


def test_markers_without_effect_are_reported_with_their_line(load: Load, log: pytest.LogCaptureFixture) -> None:
    shop = load("""
        def careless(function):
            def call(*arguments): return function(*arguments)
            return call
        @scheduled(every="1h")
        def alone() -> None: ...
        @careless
        @bean
        def hidden() -> Tax: ...
        @component(scope="request")
        class Short:
            @runner
            def run(self) -> None: ...
        class Made:
            @bean
            def inner(self) -> Tax: ...
        @bean
        def made() -> Made: return Made()
        @component
        class Twice:
            @runner(order=1)
            @runner(order=2)
            def run(self) -> None: ...
    """)
    with ContextRunner(sources=[shop]).run():
        found = [each.partition(" has no effect")[0].replace(shop.__file__ or "", "") for each in log.messages]
    assert found == [
        "@scheduled on shop.alone (:5)",
        "@bean on shop.hidden (:7)",
        "@runner on shop.Short.run (:12)",
        "@bean on shop.Made.inner (:15)",
        "@runner on shop.Twice.run (:21)",
    ]


def test_a_tuple_is_compared_by_the_type_of_each_position():
    pair = Vat(), Order()
    beans = returning(tuple[Vat, Order], pair, "pair"), returning(tuple[Vat, Vat], (Vat(), Vat()), "twins")
    assert received(tuple[Tax, Order], *beans) is pair
