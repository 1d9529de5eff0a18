"""Builds the measures that a Python function computes. `olap/function_run.py` runs them."""

from __future__ import annotations

import importlib
import itertools
import marshal
from collections.abc import Callable, Sequence
from hashlib import blake2b
from types import CodeType, FunctionType
from typing import Any, cast
from weakref import WeakKeyDictionary

from app_framework._internal.tabular.datatype import DataType, UnknownTypeError
from app_framework.errors import near_matches
from app_framework.olap.model.calculation import FunctionCall
from app_framework.olap.model.definition import MeasureDefinition
from app_framework.olap.model.expressions import ExpressionReader


def build_function(definition: MeasureDefinition, reader: ExpressionReader) -> tuple[FunctionCall, DataType] | None:
    """Return the function of a measure and the type of its results. Problems are added to `reader`."""
    function = definition.function or _import_function(definition, reader)
    text = str(definition.options["type"])
    kind = None
    try:
        kind = DataType.parse(text)
    except UnknownTypeError as error:
        reader.add((*definition.path[:-1], "type"), "UNKNOWN_TYPE", f"{error}.", error.near, word=error.text)
    if function is None or kind is None:
        return None
    uses = tuple(cast("Sequence[str]", definition.options["of"]))
    return FunctionCall(definition.argument, uses, _hash_code(function), function, _identify_function(function)), kind


def _import_function(definition: MeasureDefinition, reader: ExpressionReader) -> Callable[..., object] | None:
    """Return the function at an import path. The path comes from the model, never from a client."""
    module_name, _, names = definition.argument.partition(":")
    try:
        found: object = importlib.import_module(module_name)
    except Exception as error:  # importing a module can raise any error
        reason = f"it raised {type(error).__name__}: {error}"
        if isinstance(error, ModuleNotFoundError):
            reason = f"there is no module {error.name!r}"
        reader.add(definition.path, "FUNCTION_MISSING", f"module {module_name!r} cannot be imported: {reason}.")
        return None
    for name in names.split("."):
        inner = getattr(found, name, None)
        if inner is None:
            near = near_matches(name, [attribute for attribute in dir(found) if not attribute.startswith("_")])
            text = f"module {module_name!r} has no {names!r}."
            reader.add(definition.path, "FUNCTION_MISSING", text, near)
            return None
        found = inner
    if not callable(found):
        text = f"{definition.argument} is {type(found).__name__}, not a function."
        reader.add(definition.path, "FUNCTION_MISSING", text)
        return None
    return found


_numbers: WeakKeyDictionary[Callable[..., object], int] = WeakKeyDictionary()
_next_number = itertools.count(1)


def _hash_code(function: Callable[..., object]) -> str:
    """Return a hash of the code of a function, which is the same on all nodes that have it."""
    # Later versions of this format depend on the number of references to the constants of the code.
    code = marshal.dumps(_normalize_code(getattr(function, "__code__", None)), 2)
    return blake2b(code, digest_size=8).hexdigest()


def _normalize_code(constant: Any) -> Any:
    """Remove the path of the file, which differs between machines, and write slices as tuples.

    Slices are constants that `marshal` 2 cannot write.
    """
    if isinstance(constant, CodeType):
        return constant.replace(co_consts=_normalize_code(constant.co_consts), co_filename="")
    if isinstance(constant, tuple):
        return tuple(map(_normalize_code, constant))
    return ("slice", constant.start, constant.stop, constant.step) if isinstance(constant, slice) else constant


def _identify_function(function: Callable[..., object]) -> int:
    """Return a number for each function that holds values, so that cached results of another one are not reused.

    The values of closures, methods, callable objects and defaults have no general hash.
    """
    if isinstance(function, FunctionType) and not (
        function.__closure__ or function.__defaults__ or function.__kwdefaults__
    ):
        return 0
    number = next(_next_number)
    try:
        return _numbers.setdefault(function, number)
    except TypeError:  # an object without a hash or weak references is a new function each time
        return number
