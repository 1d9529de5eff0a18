"""Errors for names, attributes and keyword arguments that we do not have. They say what to write instead.

The advice is in the error itself, so that it appears in ``af run``, ``python main.py`` and pytest alike.
"""

from __future__ import annotations

import functools
import opcode
import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any, NoReturn, cast

_ROOT = "app_framework"
_NAMES = ("boot", "web", "sql", "messaging", "security", "testing", "client", "olap", "database", "documents")
_PACKAGES = (_ROOT, *(f"{_ROOT}.{name}" for name in _NAMES))
"""The packages whose names users look for in one of the others."""


def refuse_name(module: str, name: str) -> NoReturn:
    """Raise the error for a name that a module lacks. The module's `__getattr__` calls this.

    Raises:
        ImportError: for ``from module import name``, which would replace an `AttributeError` and drop its advice.
        AttributeError: for other code.
    """
    caller = sys._getframe(2)
    operation = opcode.opname[caller.f_code.co_code[caller.f_lasti]]
    missing = f"module {module!r} has no attribute {name!r}"
    # `hasattr` and circular imports of submodules are not errors, and must stay cheap.
    is_written = operation in ("IMPORT_FROM", "LOAD_ATTR", "LOAD_METHOD") and not name.startswith("_")
    if not is_written or f"{module}.{name}" in sys.modules or not (advice := _advise_on_name(module, name)):
        raise AttributeError(missing)
    if operation == "IMPORT_FROM":
        raise ImportError(f"cannot import name {name!r} from {module!r}. {advice}", name=module)
    raise AttributeError(f"{missing}. {advice}")


def refuse_attribute(owner: object, name: str) -> NoReturn:
    """Raise the error for an attribute that an object lacks. This is the `__getattr__` of its class."""
    if hasattr(type(owner), name):  # the error comes from inside of a property, and Python has dropped it
        object.__getattribute__(owner, name)
    missing = f"{type(owner).__name__!r} object has no attribute {name!r}"
    if not name.startswith("_"):
        from app_framework._internal.foreign_names import ATTRIBUTES, find_advice

        for cls in type(owner).__mro__:
            if advice := find_advice(ATTRIBUTES.get(cls.__name__, {}), name):
                raise AttributeError(f"{missing}. {_format_advice(advice)}")
    raise AttributeError(missing, name=name, obj=owner)


def explain_arguments[F: Callable[..., Any]](function: F) -> F:
    """Make a function list the arguments that it takes when it gets one that it does not."""

    @functools.wraps(function)
    def call(*arguments: Any, **keywords: Any) -> Any:
        try:
            return function(*arguments, **keywords)
        except TypeError as error:
            if error.__traceback__ is None or error.__traceback__.tb_next is not None:  # its body has raised it
                raise
            raise TypeError(f"{error}. {_advise_on_arguments(function, list(keywords))}") from None

    return cast(F, call)


def _advise_on_name(module: str, name: str) -> str:
    if module not in _PACKAGES:
        return ""
    from app_framework._internal.foreign_names import NAMES, find_advice
    from app_framework.errors import did_you_mean, near_matches

    homes = [package for package in _PACKAGES if name in vars(import_module(package)).get("__all__", ())]
    ways = [*filter(None, [find_advice(NAMES, name)]), *(f"`from {home} import {name}`" for home in homes[:1])]
    return _format_advice(", or ".join(ways)) if ways else did_you_mean(near_matches(name, sys.modules[module].__all__))


def _advise_on_arguments(function: Callable[..., Any], given: list[str]) -> str:
    import inspect

    from app_framework._internal.foreign_names import KEYWORDS, find_advice

    parameters = inspect.signature(function).parameters.values()
    known = [
        parameter.name
        for parameter in parameters
        if parameter.kind in (parameter.KEYWORD_ONLY, parameter.POSITIONAL_OR_KEYWORD)
    ]
    table = KEYWORDS.get(function.__qualname__.removesuffix(".__init__").rpartition(".")[2], {})
    for name in given:
        if name not in known and (advice := find_advice(table, name)):
            return _format_advice(advice)
    keywords = ", ".join(f"{name}=" for name in known if name != "self")
    return f"Its keywords are {keywords}" if keywords else "It has no keywords"


def _format_advice(advice: str) -> str:
    return f"Instead, use {advice}"
