"""Records what each module that a scan imports does to the routers and web applications of other modules.

A scan imports modules that the author's own program never imports, such as an entry point for development. Afterwards,
the objects do not show which module has changed them.
"""

from __future__ import annotations

import builtins
import contextlib
import importlib.util
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial
from importlib.machinery import ModuleSpec
from itertools import accumulate
from types import FunctionType, ModuleType
from typing import Any

from app_framework._internal.attributes import is_unloaded, read_attributes

_RECORD = "_af_import_record"
"""The attribute of a module's spec. A module is imported once, so later scans in the process need its record, too."""
_unobserved: dict[str, object] = {}
"""The modules of scanned packages that have run during a scan without a record, by name."""
_LIBRARIES = ("site-packages", "dist-packages")
_HOLDERS_MAX = 4  # the depth of `server.app.app`


@dataclass(frozen=True, eq=False)
class WebState:
    """The parts of a router or an application that decide what it serves, and to whom."""

    routes: list[Any]
    startup: list[Any]  # its lifespan and its startup handlers
    overrides: dict[Any, Any]  # these three are empty for a router
    middleware: list[Any]
    dependencies: list[Any]


@dataclass(frozen=True, eq=False)
class WebChange:
    """A change of a router or an application while one module was running."""

    target: object
    before: WebState
    after: WebState


@dataclass(eq=False)
class ImportRecord:
    """The effects of a module that was first imported during a scan."""

    module: str
    imported: set[str] = field(default_factory=set)  # the names in the imports that it has run
    created: list[object] = field(default_factory=list)  # the routers and applications that it was the first to have
    changes: list[WebChange] = field(default_factory=list)


def list_records(modules: Iterable[str]) -> list[ImportRecord]:
    """Return the records of some modules and of all that they have imported. Those from before a scan have none."""
    records: dict[str, ImportRecord] = {}
    waiting = list(modules)
    while waiting:
        name = waiting.pop()
        record = _find_record(sys.modules.get(name))
        if record is not None and name not in records:
            records[name] = record
            waiting += record.imported
    return [records[name] for name in sorted(records)]


def list_unobserved(modules: Iterable[str]) -> list[str]:
    """Return those of some modules that were first imported during a scan, which could not record their effects."""
    return [name for name in modules if name in _unobserved and _unobserved[name] is sys.modules.get(name)]


@contextlib.contextmanager
def record_imports(packages: Iterable[str], sources: Iterable[object]) -> Iterator[None]:
    """Record the imports of the application's own modules in this thread.

    Args:
        packages: the scanned packages, which may be installed like libraries.
        sources: the sources of the application, of which some may be in no module.
    """
    recorder = _Recorder({package.partition(".")[0] for package in packages})
    recorder.watch_existing(sources)
    recorder.watch_unloaded()
    with contextlib.ExitStack() as hooks:
        # A finder in `sys.meta_path` would not do: hooks such as typeguard's put theirs before it, at any time.
        for owner in (sys.modules["importlib._bootstrap"], importlib.util):
            hooks.enter_context(_wrap(owner, "_find_spec", recorder.find_spec))
        hooks.enter_context(_wrap(builtins, "__import__", recorder.run_import))  # only a first import finds a spec
        hooks.callback(recorder.stop)
        yield


@contextlib.contextmanager
def _wrap(owner: ModuleType, name: str, wrapper: Callable[..., object]) -> Iterator[None]:
    """Let the calls of a function go to a wrapper, whose first argument is that function."""
    original = getattr(owner, name)
    hook = partial(wrapper, original)
    setattr(owner, name, hook)
    try:
        yield
    finally:
        if getattr(owner, name) is hook:  # else a module has put its own hook around it
            setattr(owner, name, original)


def _find_record(module: object) -> ImportRecord | None:
    return getattr(read_attributes(module).get("__spec__"), _RECORD, None)


class _Recorder:
    """Compares the routers and applications whenever an own module begins or ends."""

    def __init__(self, packages: set[str]) -> None:
        self._packages = packages
        self._earlier = set(sys.modules.copy())
        self._thread: int | None = threading.get_ident()
        self._running: list[tuple[ModuleType, ImportRecord]] = []
        self._searched: set[str] = set()  # a finder may search for the same name, as that of wrapt does
        self._has_missed_module = False
        self._routers: dict[int, tuple[Any, WebState]] = {}
        self._applications: dict[int, tuple[Any, WebState]] = {}

    def watch_existing(self, sources: Iterable[object]) -> None:
        """Watch the routers and applications that exist before the scan."""
        if "starlette.routing" not in sys.modules:
            return
        self._watch(sources)
        for name, module in sys.modules.copy().items():
            variables = read_attributes(module)
            if self._is_own(name, variables.get("__file__")):
                self._watch(list(variables.values()))

    def watch_unloaded(self) -> None:
        """Record the lazy modules from before the scan when they run. The author's program may never use them."""
        for name, module in sys.modules.copy().items():
            spec = read_attributes(module).get("__spec__") if is_unloaded(module) else None
            if spec is not None and self._is_own(name, spec.origin):
                spec.loader = _RecordingLoader(spec, self)

    def stop(self) -> None:
        """Record nothing more, even if a module has retained a hook or a loader. Note the modules without a record."""
        self._thread = None
        for name, module in sys.modules.copy().items():
            if name in self._earlier or name.partition(".")[0] not in self._packages or _is_namespace(module):
                continue
            if is_unloaded(module):
                continue
            record = _find_record(module)
            if record is None or record.module != name:  # a module may put another one in its place
                _unobserved[name] = module

    def find_spec(self, find: Callable[..., ModuleSpec | None], name: str, *where: Any) -> ModuleSpec | None:
        """Return what the finders return, with a loader that records if the module is an own one."""
        if threading.get_ident() != self._thread or name in self._searched:
            return find(name, *where)
        self._searched.add(name)
        try:
            spec = find(name, *where)
        finally:
            self._searched.remove(name)
        if spec is not None and spec.loader is not None and self._is_own(name, spec.origin):
            if hasattr(spec.loader, "exec_module"):
                spec.loader = _RecordingLoader(spec, self)  # type: ignore[assignment]
            else:
                self._has_missed_module = True
        return spec

    def run_import(
        self,
        original_import: Callable[..., ModuleType],
        name: str,
        globals: Any = None,  # noqa: A002 - callers of `__import__` use these keywords
        locals: Any = None,  # noqa: A002
        fromlist: Any = (),
        level: int = 0,
    ) -> ModuleType:
        """Run an import statement, and record its names for the module that is running."""
        module = original_import(name, globals, locals, fromlist, level)
        if self._running and threading.get_ident() == self._thread:
            _, record = self._running[-1]
            full_name = read_attributes(module).get("__name__", name) if level else name
            record.imported.update(accumulate(full_name.split("."), "{}.{}".format))
            if isinstance(fromlist, tuple | list):
                record.imported.update(f"{full_name}.{member}" for member in fromlist)
        return module

    def run_module(self, module: ModuleType, spec: ModuleSpec, loader: Any) -> None:
        """Run the code of a module, and record its effects."""
        if threading.get_ident() != self._thread:
            loader.exec_module(module)
            return
        record = ImportRecord(spec.name)
        setattr(spec, _RECORD, record)
        if self._running:
            _, importer = self._running[-1]
            importer.imported.add(spec.name)
            self._record_effects(*self._running[-1])
        elif self._has_missed_module:  # its changes are not those of this module
            self._record_effects(module, ImportRecord(""))
        self._running.append((module, record))
        try:
            loader.exec_module(module)
        finally:
            self._record_effects(module, record)
            self._running.pop()

    def _is_own(self, name: str, file: object) -> bool:
        package = name.partition(".")[0]
        if package in self._packages:
            return True
        if package in sys.stdlib_module_names or package == "app_framework" or not isinstance(file, str):
            return False
        return not any(folder in file for folder in _LIBRARIES)

    def _record_effects(self, module: ModuleType, record: ImportRecord) -> None:
        """Attribute everything since the last call to a module."""
        if "starlette.routing" not in sys.modules:
            return
        for router, before in list(self._routers.values()):
            if router.routes != before.routes:
                after = _read_router(router)
                record.changes.append(WebChange(router, before, after))
                self._routers[id(router)] = (router, after)
        for application, before in list(self._applications.values()):
            after = _read_application(application)
            if vars(after) != vars(before):
                record.changes.append(WebChange(application, before, after))
                self._applications[id(application)] = (application, after)
        record.created += self._watch(list(read_attributes(module).values()))

    def _watch(self, values: Iterable[object]) -> list[object]:
        """Watch the routers and applications among some values and their attributes. Return the new ones."""
        router_class = getattr(sys.modules.get("starlette.routing"), "Router", ())
        application_class = getattr(sys.modules.get("starlette.applications"), "Starlette", ())
        new: list[object] = []
        for value in _list_with_held(values):
            if id(value) in self._routers or id(value) in self._applications:
                continue
            if issubclass(type(value), application_class) and "router" in read_attributes(value):
                self._applications[id(value)] = (value, _read_application(value))
                new.append(value)
            elif issubclass(type(value), router_class) and "routes" in read_attributes(value):
                self._routers[id(value)] = (value, _read_router(value))
                new.append(value)
        return new


class _RecordingLoader:
    """Stands in for the loader of a module until the module runs, so that its code sees the real one."""

    def __init__(self, spec: ModuleSpec, recorder: _Recorder) -> None:
        self._spec = spec
        self._loader: Any = spec.loader
        self._recorder = recorder

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_loader"), name)

    def exec_module(self, module: ModuleType) -> None:
        """Run the module."""
        loader: object = self._spec.loader
        if loader is self:  # else another hook has put its own around it
            self._spec.loader = self._loader
            module.__loader__ = self._loader
        self._recorder.run_module(module, self._spec, self._loader)


def _is_namespace(module: object) -> bool:
    """Return whether a module is a package without `__init__.py`, which has no code."""
    attributes = read_attributes(module)
    return "__path__" in attributes and attributes.get("__file__") is None


def _read_router(router: Any) -> WebState:
    return WebState(list(router.routes), _list_startup(router), {}, [], [])


def _read_application(application: Any) -> WebState:
    return WebState(
        list(application.routes),
        _list_startup(application.router),
        dict(getattr(application, "dependency_overrides", {})),
        list(application.user_middleware),
        list(getattr(application.router, "dependencies", ())),
    )


def _list_startup(router: Any) -> list[Any]:
    return [getattr(router, "lifespan_context", None), *getattr(router, "on_startup", ())]


def _list_with_held(values: Iterable[object]) -> Iterator[object]:
    """Yield some values, the attributes of the instances among them, and what middleware among those wraps."""
    for value in values:
        if issubclass(type(value), (type, ModuleType, FunctionType)):
            continue
        yield value
        attributes = read_attributes(value)
        if "user_middleware" in attributes:  # the router of an application is watched with it
            continue
        yield from list(attributes.values())
        for _ in range(_HOLDERS_MAX):
            if "app" not in attributes:
                break
            yield attributes["app"]
            attributes = read_attributes(attributes["app"])
