"""Finds conditions on properties that disagree with the settings classes."""

from __future__ import annotations

import sys
from collections.abc import Iterator

from app_framework._internal.attributes import read_variables
from app_framework.boot.config.environment import Environment, UnknownPropertyError
from app_framework.boot.config.errors import offer_to_ignore
from app_framework.boot.config.missing_starters import KNOWN_STARTERS
from app_framework.boot.config.properties import is_model
from app_framework.boot.config.property_source import segments
from app_framework.boot.config.shape import shape_of_models
from app_framework.boot.graph.conditions import PropertyCondition
from app_framework.boot.graph.scanning import is_test
from app_framework.boot.origin import describe, locate
from app_framework.errors import did_you_mean


def check_condition(
    target: object, condition: PropertyCondition, environment: Environment, *, is_whole: bool
) -> Iterator[str]:
    """Yield a warning if no settings class has the key of a condition, or if its default would decide otherwise.

    Args:
        target: the class or function with the condition.
        condition: the condition.
        environment: the configuration.
        is_whole: whether the application has all of its components, which one of a test may not.
    """
    if environment.contains(condition.key):
        return
    try:
        defaults = [setting.value for setting in environment.explain(condition.key)]
        problem = _compare_default(condition, defaults[0]) if defaults else ""
    except UnknownPropertyError as error:
        if _may_be_declared_elsewhere(condition.key, target, environment, is_whole=is_whole):
            return
        remedy = did_you_mean(error.near) or (
            "Declare it in a ConfigProperties class that is scanned, is among the sources, or is injected"
        )
        problem = f"reads a key that no settings class of the application has, so it cannot be set. {remedy}"
    if problem:
        yield f"{condition} on {describe(target)} ({locate(target)}) {problem}. {offer_to_ignore(condition.key)}"


def _compare_default(condition: PropertyCondition, default: object) -> str:
    is_empty = default is not False and not default and condition.equals is None
    if default is None or is_empty or isinstance(default, dict | list):  # these stand for "not configured"
        return ""
    if (matches := condition.accepts(default)) == condition.match_if_missing:
        return ""
    return (
        f"{'does not match' if matches else 'matches'} while the key is not set, although its default is {default!r}. "
        f"Conditions see only values that are set: write match_if_missing={matches}"
    )


def _may_be_declared_elsewhere(key: str, target: object, environment: Environment, *, is_whole: bool) -> bool:
    """Return whether the class of a key may belong to a starter that is absent, or to components that a test omits."""
    path = segments(key)
    if shape_of_models(environment.models).at(path[:1]) is not None:
        return False
    if path[0] in KNOWN_STARTERS:
        return True
    if is_whole:
        return False
    name = getattr(target, "__module__", "")
    if name != "__main__" and not any(map(is_test, name.split("."))):
        return True
    models = filter(is_model, read_variables(sys.modules.get(name)).values())
    return shape_of_models(models).at(path) is not None
