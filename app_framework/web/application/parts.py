"""Finds what routers, applications and middleware contain at this moment."""

from __future__ import annotations

import contextlib
import inspect
from collections import deque
from collections.abc import Iterable, Iterator
from functools import partial
from types import FunctionType, MethodType
from typing import Any

from starlette.applications import Starlette
from starlette.routing import BaseRoute, Host, Mount, Router

from app_framework._internal.attributes import read_variables

WRAPPERS_MAX = 64
"""The most middleware that is searched for the application behind a mount."""


def layers_of(app: object) -> Iterator[Any]:
    """Yield the middleware around a mounted application, and last the application.

    By convention, middleware keeps what it wraps in `app`.
    """
    for _ in range(WRAPPERS_MAX):
        yield app
        if isinstance(app, Starlette | Router) or (app := getattr(app, "app", None)) is None:
            return


def list_parts(sources: Iterable[object]) -> Iterator[object]:
    """Yield everything that some sources include, mount, wrap or use as middleware, at any depth."""
    waiting = list(sources)
    seen: set[int] = set()
    while waiting:
        whole = waiting.pop()
        if id(whole) not in seen:
            seen.add(id(whole))
            parts = _list_direct_parts(whole)
            waiting += parts
            yield from parts


def find_nested(sources: Iterable[object]) -> set[int]:
    """Return the `id` of each source that is a part of another one. What contains each other does not count."""
    parts = {id(source): set(map(id, list_parts([source]))) for source in sources}
    return {part for whole, inner in parts.items() for part in inner & parts.keys() if whole not in parts[part]}


def list_mounted(sources: Iterable[object]) -> Iterator[Starlette]:
    """Yield the applications that some routers or mounts serve, without those that these applications mount."""
    waiting = deque(sources)
    seen: set[int] = set()
    while waiting:
        part = waiting.popleft()
        if id(part) not in seen:
            seen.add(id(part))
            if isinstance(part, Starlette):
                yield part
            else:
                waiting += _list_direct_parts(part)


def _list_direct_parts(whole: object) -> list[object]:
    """Return what a router, an application, a mount or a wrapper contains itself."""
    if isinstance(whole, Starlette):
        return [whole.router, *whole.user_middleware]
    if isinstance(whole, Router):
        return list(whole.routes)
    if isinstance(whole, Mount | Host):
        return list(layers_of(whole.app))
    if isinstance(whole, BaseRoute):
        return [whole.original_router] if hasattr(whole, "original_router") else []
    return list_wrapped(whole)


def is_served(target: object, reached: set[int]) -> bool:
    """Return whether a router has no routes to serve, or it or one of them has its `id` among those that are served."""
    routes = getattr(target, "routes", [target])
    return id(target) in reached or not routes or any(id(route) in reached for route in routes)


def is_application(target: object) -> bool:
    """Return whether something is an application of FastAPI or Starlette, or middleware around one or a router."""
    return issubclass(type(target), Starlette) or bool(list_wrapped(target))


def list_wrapped(wrapper: object) -> list[object]:
    """Return the applications and routers inside middleware, with the middleware between; nothing for other objects."""
    if _has_routes(wrapper) or issubclass(type(wrapper), BaseRoute) or not is_asgi(wrapper):
        return []
    layers = {id(wrapper): wrapper}
    waiting = [wrapper]
    while waiting and len(layers) < WRAPPERS_MAX:
        for inner in _list_references(waiting.pop()):
            if id(inner) not in layers and is_asgi(inner):
                layers[id(inner)] = inner
                if not _has_routes(inner):
                    waiting.append(inner)
    wrapped = list(layers.values())[1:]
    return wrapped if any(map(_has_routes, wrapped)) else []


def is_asgi(target: object) -> bool:
    """Return whether something can be called with a scope, `receive` and `send`."""
    if type(target) in (FunctionType, MethodType, partial):
        return _has_asgi_parameters(target, skipped=0)
    return is_asgi_class(type(target))


def is_asgi_class(cls: object) -> bool:
    """Return whether the instances of a class are ASGI applications. Those of the framework do not count."""
    if not issubclass(type(cls), type) or str(getattr(cls, "__module__", "")).startswith("app_framework."):
        return False
    call = next((vars(base)["__call__"] for base in inspect.getmro(cls) if "__call__" in vars(base)), None)  # type: ignore[arg-type]
    return type(call) is FunctionType and _has_asgi_parameters(call, skipped=1)


def _has_asgi_parameters(function: Any, *, skipped: int) -> bool:
    """Return whether a function has the parameters of ASGI. Only the usual names tell it from a handler of routes."""
    code = getattr(function, "__code__", None)
    if code is not None:  # reading a signature would evaluate annotations
        names = list(code.co_varnames[skipped + isinstance(function, MethodType) : code.co_argcount])
        if skipped and inspect.iscoroutinefunction(function):
            return len(names) == 3 or (not names and bool(code.co_flags & inspect.CO_VARARGS))
        return len(names) == 3 and (names[0].strip("_") == "scope" or names[2].strip("_") == "send")
    inner = getattr(getattr(function, "func", None), "__code__", None)
    return inner is not None and {"scope", "send"} <= set(inner.co_varnames[: inner.co_argcount])


def _has_routes(target: object) -> bool:
    return issubclass(type(target), Starlette | Router)


def _list_references(wrapper: object) -> Iterator[object]:
    """Yield the attributes of an object, or the variables that a function has captured."""
    if isinstance(wrapper, FunctionType):
        for cell in wrapper.__closure__ or ():
            with contextlib.suppress(ValueError):  # the variable has no value yet
                yield cell.cell_contents
    elif isinstance(wrapper, partial):
        yield from (*wrapper.args, *wrapper.keywords.values())
    else:
        owner = wrapper.__self__ if isinstance(wrapper, MethodType) else wrapper
        yield from read_variables(owner).values()
        yield getattr(owner, "app", None)
