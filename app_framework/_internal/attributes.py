"""Reads objects without running their code. Any attribute of a lazy module runs it, and so does `isinstance`."""

from __future__ import annotations

from collections.abc import Mapping
from types import GetSetDescriptorType, MemberDescriptorType, ModuleType
from typing import Any


def read_attributes(target: object) -> Mapping[str, Any]:
    """Return the attributes of an object without asking it, because proxies and lazy modules would compute them."""
    if not type(target).__dictoffset__:  # most values, such as texts and numbers
        return {}
    descriptor = next((vars(base)["__dict__"] for base in type(target).__mro__ if "__dict__" in vars(base)), None)
    if type(descriptor) not in (GetSetDescriptorType, MemberDescriptorType):
        return {}
    try:
        attributes = object.__getattribute__(target, "__dict__")
    except Exception:  # a proxy that is written in C may fail in any way
        return {}
    return attributes if type(attributes) is dict else {}


def read_variables(owner: object) -> dict[str, Any]:
    """Return the variables of a module, a class or an object, without those that hold modules."""
    attributes = vars(owner) if issubclass(type(owner), type) else read_attributes(owner)
    return {name: value for name, value in list(attributes.items()) if not is_module(value)}


def is_module(value: object) -> bool:
    """Return whether a value is a module, which may be lazy."""
    return issubclass(type(value), ModuleType)


def is_unloaded(value: object) -> bool:
    """Return whether a value is a module of `importlib.util.LazyLoader` that has not run yet."""
    return is_module(value) and type(value).__module__ == "importlib.util"
