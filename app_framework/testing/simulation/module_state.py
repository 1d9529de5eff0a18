"""The state in the modules of an application, which real nodes have for themselves and simulated ones would share.

Each process gets its own locks, and its own `state` and middleware of a FastAPI application. Other variables stay
shared, because tests read them, too. Those that change are reported.
"""

from __future__ import annotations

import asyncio
import copy
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from types import ModuleType
from typing import Any

from app_framework.testing.simulation.application_code import ApplicationCode, parts_of
from app_framework.testing.virtual_time import OWNER

DEPTH_MAX = 3
"""The number of objects through which a variable is followed."""
ITEMS_MAX = 100
"""The size of the largest collection whose items are followed."""
_LOCK = type(threading.Lock())
_REENTRANT_LOCK = type(threading.RLock())


class ModuleState:
    """Separates the state of processes until the exit, and notes which of the rest changes.

    Args:
        exits: undoes the replacements.
        code: recognises the application's modules.
        sources: the sources of the application.
        overrides: objects that the test shares on purpose.
        replaced: the replacement of each function of Python, for modules that have imported it by name.
    """

    def __init__(
        self,
        exits: ExitStack,
        code: ApplicationCode,
        sources: Sequence[object],
        overrides: Iterable[object],
        replaced: Mapping[object, object],
    ) -> None:
        self._exits = exits
        self._code = code
        self._by_id = {id(real): new for real, new in replaced.items()}
        self._by_id |= {
            id(threading): _Threading(),
            id(threading.Lock): _Lock,
            id(threading.RLock): _make_reentrant_lock,
        }
        self._seen: set[int] = set()
        self._before: list[tuple[str, Any, Any]] = []
        """The name of each collection, the collection, and a copy. Those of overrides have no name."""
        shared = list(overrides)
        for override in shared:
            self._visit("", override, 0)
        modules = code.modules_of([*sources, *shared])
        for module in modules:
            self._visit_attributes(module.__name__, module, 0)
        for source in sources:
            if not isinstance(source, ModuleType):
                self._visit(f"the source {type(source).__name__}", source, 0)
        if (starlette := sys.modules.get("starlette.applications")) is not None:
            for part in parts_of([*sources, *(value for module in modules for value in vars(module).values())]):
                if issubclass(type(part), starlette.Starlette):
                    self._separate_web_application(part)

    def changed(self) -> list[str]:
        """Return the names of the variables that have changed since the start."""
        names: list[str] = []
        for name, holder, before in self._before:
            if name.endswith("."):
                now = _read_attributes(holder)
                names += [name + key for key in now if now[key] is not before.get(key, before)]
            elif name and not _has_same_items(holder, before):
                names.append(name)
        return sorted({*names})

    def restore(self) -> None:
        """Give all variables the values that they had at the start, so that the test can run again."""
        replacements = {id(replacement) for replacement in self._by_id.values()}
        for _, holder, before in self._before:
            if isinstance(holder, dict | set):
                holder.clear()
                holder.update(before)
            elif isinstance(holder, list | deque):
                holder.clear()
                holder.extend(before)
            else:
                for key in _read_attributes(holder).keys() - before.keys():
                    delattr(holder, key)
                for key, value in before.items():
                    if vars(holder).get(key, before) is not value and id(value) not in replacements:
                        _set(holder, key, value)

    def _visit(self, name: str, value: Any, depth: int) -> None:
        if id(value) in self._seen or depth > DEPTH_MAX:
            return
        if issubclass(type(value), dict | list | set | deque):
            self._seen.add(id(value))
            self._before.append((name, value, dict(value) if isinstance(value, dict) else list(value)))
            if len(value) <= ITEMS_MAX:
                elements = value.values() if isinstance(value, dict) else value
                for element in elements:
                    self._visit(name, element, depth + 1)
        elif not issubclass(type(value), ModuleType) and type(value).__name__ not in ("function", "method"):
            is_own = self._code.module_of(value) is not None
            if is_own and hasattr(value, "__dict__"):
                self._visit_attributes(name, value, depth + 1)

    def _visit_attributes(self, name: str, holder: Any, depth: int) -> None:
        self._seen.add(id(holder))
        for key, value in _read_attributes(holder).items():
            if (new := self._replacement_of(value)) is not None:
                self._exits.callback(_set, holder, key, value)
                _set(holder, key, new)
            else:
                self._visit(name and f"{name}.{key}", value, depth)
        self._before.append((name and f"{name}.", holder, _read_attributes(holder)))

    def _replacement_of(self, value: Any) -> object:
        if id(value) not in self._by_id:
            kind: Any = type(value)
            if kind in (_LOCK, _REENTRANT_LOCK):
                self._by_id[id(value)] = _OfEachProcess(_Lock if kind is _LOCK else _make_reentrant_lock)
            elif kind is asyncio.Lock:
                self._by_id[id(value)] = _OfEachProcess(asyncio.Lock)
            elif kind in (asyncio.Semaphore, asyncio.BoundedSemaphore, threading.Semaphore, threading.BoundedSemaphore):
                self._by_id[id(value)] = _OfEachProcess(partial(kind, value._value))
        return self._by_id.get(id(value))

    def _separate_web_application(self, app: Any) -> None:
        """Give each process its own `state` of an application, and its own instances of the middleware."""
        kind = type(app)
        state = app.state
        attributes = {
            "__module__": kind.__module__,
            "state": _make_process_attribute("state", lambda: type(state)(_copy_values(state._state))),
            "middleware_stack": _make_process_attribute("middleware_stack", lambda: None),
        }
        self._exits.callback(setattr, app, "__class__", kind)
        app.__class__ = type(kind.__name__, (kind,), attributes)


def _read_attributes(holder: object) -> dict[str, Any]:
    """Return the variables of a module, class or object, without those of Python and of libraries for classes."""
    hidden = ("_", "model_") if isinstance(holder, type) and type(holder) is not type else ("__", "@")
    found = vars(holder).items()
    return {key: value for key, value in found if not key.startswith(hidden) and not _is_submodule(holder, key, value)}


def _is_submodule(holder: object, key: str, value: object) -> bool:
    return type(value) is ModuleType and vars(value).get("__name__") == f"{vars(holder).get('__name__')}.{key}"


def _set(holder: Any, key: str, value: object) -> None:
    if isinstance(holder, type):
        setattr(holder, key, value)
    else:
        vars(holder)[key] = value  # also of a frozen dataclass


def _has_same_items(holder: Any, before: Any) -> bool:
    if len(holder) != len(before):
        return False
    if isinstance(holder, dict):
        return all(before.get(key, before) is value for key, value in holder.items())
    return all(one is other for one, other in zip(holder, before, strict=True))


def _copy_values(values: Mapping[str, Any]) -> dict[str, Any]:
    return {
        key: copy.copy(value) if isinstance(value, dict | list | set | deque) else value
        for key, value in values.items()
    }


def _make_process_attribute(name: str, make: Callable[[], object]) -> property:
    values: dict[str, object] = {}

    def read(holder: object) -> object:
        if not (owner := OWNER.get()):
            return vars(holder)[name]
        return values[owner] if owner in values else values.setdefault(owner, make())

    def write(holder: object, value: object) -> None:
        if owner := OWNER.get():
            values[owner] = value
        else:
            vars(holder)[name] = value

    return property(read, write)


class _OfEachProcess:
    """Stands in for a lock, and passes every call on to the lock of the calling process."""

    def __init__(self, make: Callable[[], Any]) -> None:
        self._make = make
        self._locks: dict[str, Any] = {}

    def __getattr__(self, name: str) -> Any:
        if (owner := OWNER.get()) not in self._locks:
            self._locks[owner] = self._make()
        return getattr(self._locks[owner], name)

    def __enter__(self) -> Any:
        return self.__getattr__("__enter__")()

    def __exit__(self, *failure: object) -> Any:
        return self.__getattr__("__exit__")(*failure)

    def __aenter__(self) -> Any:
        return self.__getattr__("__aenter__")()

    def __aexit__(self, *failure: object) -> Any:
        return self.__getattr__("__aexit__")(*failure)


class _Lock:
    """A `threading.Lock` whose waiting threads give up their turn."""

    def __init__(self) -> None:
        self._free = threading.Semaphore()

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        return self._free.acquire(blocking, None if timeout < 0 else timeout)

    def release(self) -> None:
        if not self.locked():
            raise RuntimeError("release unlocked lock")
        self._free.release()

    def locked(self) -> bool:
        return not self._free._value

    def __enter__(self) -> bool:
        return self.acquire()

    def __exit__(self, *_: object) -> None:
        self.release()


def _make_reentrant_lock() -> object:
    lock = threading._PyRLock()  # type: ignore[attr-defined]
    lock._block = _Lock()
    return lock


class _Threading:
    """The module `threading` as the application sees it."""

    Lock = _Lock
    RLock = staticmethod(_make_reentrant_lock)

    def __getattr__(self, name: str) -> Any:
        return getattr(threading, name)
