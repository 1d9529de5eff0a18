"""No parameter receives a value by accident: neither a component of the framework, nor a marker of FastAPI."""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, TypeVar

import pytest
from fastapi import Depends, Header, Security

from app_framework import Autowired, bean, component
from app_framework._internal.features import Feature
from app_framework.boot.graph.definition import Definition
from app_framework.boot.graph.sources import read_beans, value_definition
from app_framework.testing import ContextRunner

BUILT_IN: list[Any] = [
    *(str, bytes, int, float, bool, dict, list, tuple, set, frozenset, Exception),
    *(dict[str, str], Mapping[str, Any], Sequence[str], str | int, Annotated[str, "key"], TypeVar("Text", bound=str)),
]


def list_fitting(definition: Definition) -> list[Any]:
    return [hint for hint in BUILT_IN if definition.satisfies(hint)]


@pytest.mark.promise
def test_a_component_of_the_framework_is_found_by_its_class_and_not_as_a_text() -> None:
    feature = value_definition("feature", Feature.DOCUMENTS)
    assert feature.satisfies(Feature)
    assert list_fitting(feature) == []


def test_an_own_subclass_of_str_is_still_a_text() -> None:
    class Key(str): ...

    assert value_definition("key", Key()).satisfies(str)


@pytest.mark.slow
def test_no_bean_of_any_starter_is_a_candidate_for_a_built_in_type() -> None:
    starters = ContextRunner().installed().prepare().installed.auto_configurations
    beans = [bean.completed() for starter in starters for bean in read_beans(starter.target, starter.id)]
    assert "documents_feature" in [bean.definition.name for bean in beans]
    assert {bean.definition.name: fits for bean in beans if (fits := list_fitting(bean.definition))} == {}


@pytest.mark.slow
def test_a_text_parameter_receives_nothing_with_all_starters() -> None:
    class Payments:
        def __init__(self, api_key: str) -> None: ...

    assert "api_key" in ContextRunner(sources=[Payments]).installed().fails().to_text()


class Clock: ...


class InDefault:
    def __init__(self, size: int = Depends(int)) -> None: ...


class InHint:
    def __init__(self, size: Annotated[int, Depends(int)]) -> None: ...


class MayBeNone:
    def __init__(self, size: int | None = Security(int)) -> None: ...


class WithoutHint:
    def __init__(self, size=Header()) -> None: ...  # type: ignore[no-untyped-def]  # noqa: B008


@bean
def sized_clock(size: int = Depends(int)) -> Clock:
    return Clock()


@pytest.mark.parametrize("source", [InDefault, InHint, MayBeNone, WithoutHint, sized_clock])
def test_a_marker_of_fastapi_is_reported_instead_of_being_injected(source: object) -> None:
    failure = " ".join(ContextRunner(sources=[source]).fails().to_text().split())
    assert "'size'" in failure
    assert "only in routes and their dependencies" in failure


def test_a_class_that_is_also_a_dependency_receives_its_components() -> None:
    class Orders:
        def __init__(self, first: Autowired[Clock], second: Clock = Depends()) -> None:  # noqa: B008
            self.clocks = [first, second]

    with ContextRunner(sources=[Clock, Orders]).run() as context:
        assert context[Orders].clocks == [context[Clock]] * 2


@pytest.mark.parametrize("decorator", [component, bean])
@pytest.mark.parametrize(
    ("scope", "advice"),
    [("prototype", "a function which creates one"), ("singleton", "leave out `scope`"), ("Request", '"request"')],
)
def test_an_unknown_scope_is_refused_with_the_alternative(decorator: Any, scope: str, advice: str) -> None:
    with pytest.raises(ValueError, match=advice):
        decorator(scope=scope)
