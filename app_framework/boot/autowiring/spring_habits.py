"""Finds code that works in Spring, but means something else here. Each place is reported as a warning at the start."""

from __future__ import annotations

import dis
import inspect
import itertools
import sys
from collections.abc import Iterator, Mapping, Sequence
from types import CodeType, FunctionType
from typing import Any, get_args

from app_framework.boot.autowiring.annotations import read_annotations
from app_framework.boot.autowiring.forms import class_of
from app_framework.boot.graph.definition import Definition, FactoryKind
from app_framework.boot.injection import is_autowired
from app_framework.boot.origin import describe, locate, type_name


def find_spring_habits(definitions: Sequence[Definition]) -> Iterator[str]:
    """Yield the warnings about the application's own components."""
    beans = {
        inspect.unwrap(definition.target): definition
        for definition in definitions
        if inspect.isroutine(definition.target) and definition.kind is not FactoryKind.VALUE
    }
    for definition in definitions:
        yield from _find_autowired_attributes(definition)
    if len(beans) > 1:
        for function, caller in beans.items():
            parameters = {
                parameter.name: parameter.made_by or class_of(parameter.type)
                for parameter in caller.parameters
                if parameter.type
            }
            for called in _find_used_beans(function, parameters, beans, {function}):
                yield (
                    f"the @bean {caller.name!r} ({caller.origin}) calls the @bean {called.name!r} ({called.origin}), "
                    "which creates a second instance. To receive the component, add the parameter "
                    f"`{called.alias or called.name}: {type_name(called.provides)}`"
                )


def _find_autowired_attributes(definition: Definition) -> Iterator[str]:
    for cls in definition.provided_class.__mro__[:-1]:
        for name, hint in _read_autowired_hints(cls).items():
            if not _is_assigned(name, definition):
                text = getattr(hint, "__forward_arg__", hint)
                is_text = isinstance(text, str)
                wanted = (
                    text[text.find("[") + 1 : text.rfind("]")] if is_text else type_name((*get_args(hint), hint)[0])
                )
                yield (
                    f"the attribute `{name}: Autowired[{wanted}]` of {describe(cls)} ({locate(cls)}) is not injected. "
                    f"Take it in the constructor, `def __init__(self, {name}: {wanted})`, or add @dataclass"
                )


def _read_autowired_hints(cls: type) -> dict[str, Any]:
    aliases = getattr(sys.modules.get(cls.__module__), "__dict__", {})
    try:
        written = read_annotations(cls).items()
        hints = {name: aliases.get(hint, hint) if isinstance(hint, str) else hint for name, hint in written}
        return {name: hint for name, hint in hints.items() if is_autowired(hint)}
    except Exception:  # the class may be a library's, such as a proxy whose `__annotations__` is a property
        return {}


def _is_assigned(name: str, definition: Definition) -> bool:
    """Return whether a constructor or the factory of a component seems to set an attribute."""
    functions = (definition.target, *(vars(base).get("__init__") for base in definition.provided_class.__mro__))
    codes = [function.__code__ for function in functions if isinstance(function, FunctionType)]
    is_parameter = any(parameter.name == name for parameter in definition.parameters)
    return is_parameter or any(name in code.co_names or name in code.co_varnames for code in codes)


def _find_used_beans(
    function: Any, parameters: Mapping[str, object], beans: Mapping[Any, Definition], seen: set[object]
) -> Iterator[Definition]:
    """Yield the beans that a function names, also through helpers of its module. Parameters stand for their classes."""
    if not isinstance(function, FunctionType):
        return
    local = {"cls": function.__globals__.get(function.__qualname__.partition(".")[0]), **parameters}
    for is_global, name, attribute in _read_names(function.__code__):
        owner = (function.__globals__ if is_global else local).get(name)
        found = inspect.getattr_static(owner, attribute, None) if attribute else owner
        if type(found) not in (FunctionType, staticmethod, classmethod):
            continue
        if (used := inspect.unwrap(found)) not in seen:  # type: ignore[arg-type]
            seen.add(used)
            if used in beans:
                yield beans[used]
            elif used.__module__ == function.__module__:
                yield from _find_used_beans(used, {"self": owner}, beans, seen)


def _read_names(code: CodeType) -> Iterator[tuple[bool, str, str]]:
    """Yield each variable that some code reads: whether it is global, its name, and the attribute after it."""
    steps = (instruction for instruction in dis.get_instructions(code) if instruction.opname != "EXTENDED_ARG")
    for step, following in itertools.pairwise(steps):
        if step.opname in ("LOAD_GLOBAL", "LOAD_DEREF") or "LOAD_FAST" in step.opname:
            name = step.argval[-1] if isinstance(step.argval, tuple) else step.argval  # newer ones load two at once
            attribute = following.argval if following.opname in ("LOAD_ATTR", "LOAD_METHOD") else ""
            yield step.opname == "LOAD_GLOBAL", name, attribute
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield from _read_names(inner)
