"""Finds objects of settings classes that a module creates itself, as is usual with pydantic-settings."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from app_framework._internal.attributes import read_variables
from app_framework.boot.config.bound_values import path_of
from app_framework.boot.config.environment import Environment
from app_framework.boot.config.errors import offer_to_ignore
from app_framework.boot.config.properties import ConfigProperties, is_model
from app_framework.boot.config.property_source import dotted
from app_framework.boot.config.shape import key_of
from app_framework.boot.inspection.own_code import OwnFile


def find_unbound_settings(files: Iterable[OwnFile], environment: Environment) -> Iterator[str]:
    """Yield a warning for each variable with such an object, if the configuration sets one of its keys."""
    for file in files:
        for name, value in read_variables(file.module).items():
            model = type(value)
            key = _find_set_key(model, environment) if is_model(model) else None
            # Other modules only import the variable.
            if key and (assignment := re.search(rf"^[ \t]*{re.escape(name)}\b[^=\n(]*=(?!=)", file.text, re.MULTILINE)):
                line = file.text.count("\n", 0, assignment.start()) + 1
                variable = f"{file.name}.{name}"
                yield (
                    f"{variable} ({file.path.name}:{line}) does not have the configured value of {key}, because the "
                    f"module creates the object itself. Inject the class instead: `{name}: {model.__name__}` "
                    f"in a component, or `{name}: Autowired[{model.__name__}]` in a route. {offer_to_ignore(variable)}"
                )


def _find_set_key(model: type[ConfigProperties], environment: Environment) -> str | None:
    paths = ((*path_of(model), key_of(name, info)) for name, info in model.model_fields.items())
    return next((dotted(path) for path in paths if environment.contains(path)), None)
