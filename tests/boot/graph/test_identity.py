"""Components are told apart by their types: short names of classes may come twice."""

from __future__ import annotations

import types
from collections.abc import Mapping, Sequence
from typing import Annotated

import pytest

from app_framework import Named, bean, component, configuration
from app_framework._internal.clock import Clock
from app_framework.boot import ConfigProperties, Health, HealthIndicator
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.slow


def settings_of(prefix: str) -> type[ConfigProperties]:
    """Return a class called `Settings`, as every second module has one."""

    class Settings(ConfigProperties, prefix=prefix):
        """Settings of a part of the shop."""

        host: str = prefix

    Settings.__module__ = f"shop.{prefix}"
    return Settings


def test_two_classes_of_one_name_work_side_by_side() -> None:
    billing, mail = settings_of("billing"), settings_of("mail")

    @component
    class Invoices:
        def __init__(self, settings: billing, others: mail) -> None:  # type: ignore[valid-type]
            self.hosts = (settings.host, others.host)  # type: ignore[attr-defined]

    Invoices.__init__.__annotations__ = {"settings": billing, "others": mail}
    with ContextRunner(sources=[Invoices]).run() as context:
        assert context[Invoices].hosts == ("billing", "mail")


@pytest.mark.parametrize("name", ["Clock", "Events", "Database", "DatabaseProperties", "Manager"])
def test_a_class_may_have_the_name_of_one_of_the_framework(name: str) -> None:
    own = component(type(name, (), {"__module__": "shop"}))
    context = ContextRunner(sources=[own]).installed().properties({"server.enabled": False}).prepare()
    assert context.definition_of(own).provides is own


def test_a_name_that_a_person_chose_has_to_be_free() -> None:
    one, other = (component(name="till")(type(each, (), {})) for each in ("One", "Other"))
    assert "till" in ContextRunner(sources=[one, other]).fails().description


def test_a_bean_of_a_subclass_takes_the_place_of_the_one_it_overrides() -> None:
    class Greeter(str):
        """A word."""

        __slots__ = ()

    @configuration
    class Base:
        @bean
        def greeter(self) -> Greeter:
            return Greeter("base")

    @configuration
    class Mine(Base):
        @bean
        def greeter(self) -> Greeter:
            return Greeter("mine")

    for method in (Base.greeter, Mine.greeter):
        method.__annotations__["return"] = Greeter
    with ContextRunner(sources=[Mine, Mine]).run() as context:
        assert context.all(Greeter) == ["mine"]


def test_a_component_with_a_health_method_is_a_health_indicator() -> None:
    @component
    class Stock:
        def health(self) -> Health:
            return Health.down("empty")

    with ContextRunner(sources=[Stock]).run() as context:
        assert context[Stock] in context.all(HealthIndicator)


def test_a_package_is_searched_where_it_has_no_components_itself(tmp_path, monkeypatch) -> None:  # type: ignore[no-untyped-def]
    package = tmp_path / "tills"
    package.mkdir()
    (package / "__init__.py").write_text("")
    (package / "one.py").write_text("from app_framework import component\n@component\nclass Till: ...\n")
    monkeypatch.syspath_prepend(tmp_path)
    import tills  # type: ignore[import-not-found]

    assert "till" in ContextRunner(sources=[tills]).prepare().definitions
    empty = types.ModuleType("empty")
    empty.__path__ = []  # type: ignore[attr-defined]
    assert "neither it nor a module below it" in ContextRunner(sources=[empty]).fails().description


def test_a_bean_of_the_user_may_have_the_name_of_one_of_the_framework() -> None:
    class Hours(str):
        """Opening hours."""

        __slots__ = ()

    def clock():  # type: ignore[no-untyped-def]
        return Hours("9 to 5")

    clock.__annotations__["return"] = Hours
    with ContextRunner(sources=[bean(clock)]).run() as context:
        assert context.get(Hours, "clock") == "9 to 5"
        assert context[Clock].now()


def test_several_components_are_asked_for_in_every_usual_way() -> None:
    class Till:
        """One of two."""

    @component
    class Shop:
        def __init__(
            self, listed: list[Till] | None, sequence: Sequence[Till], named: Mapping[str, Till], left: Till | None
        ) -> None:
            self.counts = (len(listed or ()), len(sequence), sorted(named), left is not None)

    Left = Annotated[Till, Named("left")]
    Shop.__init__.__annotations__ = {
        "listed": list[Till] | None,
        "sequence": Sequence[Till],
        "named": Mapping[str, Till],
        "left": Left | None,
    }
    tills = [component(name=name)(type(name, (Till,), {})) for name in ("left", "right")]
    with ContextRunner(sources=[Shop, *tills]).run() as context:
        assert context[Shop].counts == (2, 2, ["left", "right"], True)


def test_an_override_by_a_name_that_does_not_exist_fails() -> None:
    assert "Did you mean: clock" in str(ContextRunner().override("clok", object()).fails().error)
