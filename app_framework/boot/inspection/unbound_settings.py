"""Refuses objects of settings classes that a module creates itself, as is usual with pydantic-settings."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from app_framework._internal.attributes import read_variables
from app_framework.boot.config.bound_values import path_of
from app_framework.boot.config.environment import Environment
from app_framework.boot.config.errors import ConfigProblem, ConfigurationError
from app_framework.boot.config.properties import ConfigProperties, is_model
from app_framework.boot.config.property_source import dotted
from app_framework.boot.config.shape import key_of
from app_framework.boot.inspection.own_code import OwnFile
from app_framework.boot.inspection.source_text import parse_text


class _Finding(NamedTuple):
    """An object that lacks the configured value of a key."""

    subject: str
    place: str
    model: type[ConfigProperties]
    key: str


def check_unbound_settings(files: Sequence[OwnFile], environment: Environment) -> None:
    """Refuse each such object if the configuration sets one of its keys. Its default may be a key for development.

    Raises:
        ConfigurationError: with each place that creates one.
    """
    problems: dict[str, ConfigProblem] = {}  # by place, because a variable and its call are the same object
    for subject, place, model, key in (*_find_variables(files, environment), *_find_calls(files, environment)):
        name = model.__name__
        problem = ConfigProblem(
            "unbound-settings",
            f"{subject} ({place}) does not have the configured value of {key}, because the module creates the object "
            "itself",
            action=f"Inject the class instead: `settings: {name}` in a component or a bean, or "
            f"`settings: Autowired[{name}]` in a route or a dependency.",
            key=key,
        )
        problems.setdefault(place, problem)
    if problems:
        raise ConfigurationError(problems.values())


def _find_variables(files: Iterable[OwnFile], environment: Environment) -> Iterable[_Finding]:
    found: dict[int, _Finding] = {}
    for file in files:
        for name, value in read_variables(file.module).items():
            model = type(value)
            key = _find_missed_key(model, environment, value) if is_model(model) else None
            if key is None:
                continue
            # Other modules only import the variable, so the one with the assignment is named.
            if assignment := re.search(rf"^[ \t]*{re.escape(name)}\b[^=\n(]*=(?!=)", file.text, re.MULTILINE):
                line = file.text.count("\n", 0, assignment.start()) + 1
                found[id(value)] = _Finding(f"{file.name}.{name}", f"{file.path.name}:{line}", model, key)
            else:
                found.setdefault(id(value), _Finding(f"{file.name}.{name}", file.path.name, model, key))
    return found.values()


def _find_calls(files: Iterable[OwnFile], environment: Environment) -> Iterator[_Finding]:
    """Yield the calls whose result is in no variable of a module, as in a cached ``get_settings()``."""
    for file in files:
        variables = read_variables(file.module).items()
        models = {name: value for name, value in variables if is_model(value) and f"{name}()" in file.text}
        tree = parse_text(file.text) if models else None
        if tree is None:
            continue
        for call in _list_used_values(tree):
            if not isinstance(call, ast.Call) or call.args or call.keywords:
                continue
            model = models.get(ast.unparse(call.func))
            if model is not None and (key := _find_missed_key(model, environment, None)):
                yield _Finding(f"{model.__name__}() in {file.name}", f"{file.path.name}:{call.lineno}", model, key)


def _list_used_values(tree: ast.Module) -> Iterator[ast.expr | None]:
    """Yield the expressions that a module keeps or passes on. Injection replaces the default of a parameter."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Return | ast.Assign | ast.Attribute):
            yield node.value
    # In a function, such an argument is usually that of a unit test.
    for statement in tree.body:
        if not isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            for call in ast.walk(statement):
                if isinstance(call, ast.Call):
                    yield from (*call.args, *(keyword.value for keyword in call.keywords))


def _find_missed_key(
    model: type[ConfigProperties], environment: Environment, instance: ConfigProperties | None
) -> str | None:
    """Return a key that the configuration sets, unless an instance was given its value, as an injected one is."""
    for name, field in model.model_fields.items():
        path = (*path_of(model), key_of(name, field))
        if not environment.contains(path):
            continue
        is_given = instance is not None and name in instance.model_fields_set
        if not is_given or getattr(instance, name) != getattr(environment.bind(model), name):
            return dotted(path)
    return None
