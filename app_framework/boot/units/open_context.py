"""An application that is not a node: it creates components on first use, and starts nothing."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from dataclasses import replace
from functools import partial
from typing import Any

from app_framework._internal.concurrency.context_variables import keep_context_in_executor
from app_framework.boot.autowiring.annotations import UnresolvableHintError
from app_framework.boot.autowiring.methods import InvalidListenerError, read_event_type
from app_framework.boot.autowiring.parameters import Parameter
from app_framework.boot.config.app_properties import AppProperties
from app_framework.boot.context import ApplicationContext
from app_framework.boot.decorators import BeanMarker, ListenerMarker, marked_attributes, marker_of
from app_framework.boot.graph.assembly import method_requirements
from app_framework.boot.graph.conditions import Condition, ConditionContext
from app_framework.boot.graph.container import ComponentStore, NodeOnlyError
from app_framework.boot.graph.definition import Definition, FactoryKind, is_ours
from app_framework.boot.graph.wiring import Binding, Wiring
from app_framework.boot.origin import type_name
from app_framework.boot.run_options import RunOptions
from app_framework.errors import FrameworkError

_WITHOUT_WAITING = (FactoryKind.PLAIN, FactoryKind.VALUE, FactoryKind.PROPERTIES)
_factory = ContextVar("component whose factory runs this code", default="")


class OpenContext(ApplicationContext):
    """The context behind `Application.open`.

    One task creates and closes the components, as in a node, so that their factories never see a unit's variables.

    Attributes:
        units: the tasks of the units that are running.
    """

    def __init__(self, launch: RunOptions) -> None:
        super().__init__(launch)
        self.is_node = False
        self.units: set[asyncio.Task[Any]] = set()
        self._orders: asyncio.Queue[tuple[list[str], asyncio.Future[Exception | None]] | None] = asyncio.Queue()
        self._creating: set[str] = set()
        self._node_paths: dict[str, tuple[str, ...]] = {}
        self._is_closing = False

    async def serve(self, opened: Callable[[], object]) -> None:
        """Create the components that are asked for until a stop is requested, and then close them."""
        self.prepare()
        self.loop = asyncio.get_running_loop()
        keep_context_in_executor(self.loop)
        try:
            self._start_logging()
            self.late.define_all()
            self.wiring = replace(self.wiring, bindings={name: self._bind_outside(name) for name in self.definitions})
            self.store = _OnDemandStore(self.wiring, self._create_now)
            self.runner = self.create_runner(self.wiring)
            for name in (*self.wiring.request_listeners, *self.wiring.order):
                self._listen_on_demand(self.definitions[name])
            self._tasks.start(self._end_after_units(), "end of the application")
            self.options.units.add(self)
            opened()
            while (order := await self._orders.get()) is not None:
                names, done = order
                try:
                    await self._create(names)
                except Exception as error:
                    done.set_result(error)
                else:
                    done.set_result(None)
        finally:
            await self.shut_down()

    async def create_on_first_use(self, wanted: Any) -> None:
        """Create the components of a type."""
        await self._require(definition.name for definition in self.assembly.definitions.providing(wanted))

    async def _end_after_units(self) -> None:
        await self.stop_requested()
        self.options.units.remove(self)
        timeout_s = self.environment.bind(AppProperties).lifecycle.timeout_per_phase.total_seconds()
        for _ in ("finish", "roll back"):
            if self.units:
                for late in (await asyncio.wait(self.units, timeout=timeout_s))[1]:
                    late.cancel()
        self._is_closing = True
        self._orders.put_nowait(None)

    async def provide(self, parameter: Parameter) -> Binding:
        """Create the components that a parameter needs, and return its binding."""
        await self._require(self._select_needed(self.bind(parameter)))
        return self.bind(parameter)  # a bean may have returned None

    async def _require(self, names: Iterable[str]) -> None:
        missing = self._list_missing(names)
        if missing and _factory.get() in self._creating:
            await self._create(missing)
        elif missing:
            if self._is_closing:
                raise FrameworkError("the application is closed. Open it again")
            self._orders.put_nowait((missing, done := asyncio.get_running_loop().create_future()))
            if (error := await asyncio.shield(done)) is not None:
                raise error

    async def _create(self, names: list[str]) -> None:
        assert self.runner is not None
        for name in (name for name in names if not self.store.has(name)):
            runner = self.create_runner(replace(self.wiring, order=(name,)))
            try:
                with self._in_factory(name):
                    await runner.create(self._add_undeclared_listeners)
            finally:
                self.runner.adopt(runner)

    def _create_now(self, name: str) -> None:
        """Create a component for a look-up, which cannot wait on the event loop."""
        definition = self.definitions.get(name)
        if definition is None or definition.scope != "application" or self._is_closing:
            return
        self._refuse_node_only(name)
        if asyncio._get_running_loop() is not self.loop:
            self.call(self._require([name]))
        elif definition.kind not in _WITHOUT_WAITING:
            wanted = type_name(definition.provides)
            raise FrameworkError(
                f"{wanted} is created on first use here. Inject it, or `await context.begin({wanted})`"
            )
        else:
            with self._in_factory(name):
                self.store.keep(name, component := self.store.make(name))
            self._add_undeclared_listeners(name, component)

    @contextlib.contextmanager
    def _in_factory(self, name: str) -> Iterator[None]:
        if name in self._creating:
            raise FrameworkError(f"component {name!r} is looked up while it is being created")
        self._creating.add(name)
        try:
            with _factory.set(name):
                yield
        finally:
            self._creating.remove(name)

    def _list_missing(self, names: Iterable[str]) -> list[str]:
        """Return the components that have to be created for some, in their order."""
        waiting = list(names)
        needed = set()
        while waiting:
            if (name := waiting.pop()) not in needed:
                self._refuse_node_only(name)
                needed.add(name)
                waiting += [
                    dependency for binding in self.wiring.bindings[name] for dependency in self._select_needed(binding)
                ]
        return [name for name in self.wiring.order if name in needed and not self.store.has(name)]

    def _select_needed(self, binding: Binding) -> list[str]:
        """Return the components of a parameter. A `Lazy` of a node's component is only refused when it is used."""
        return [name for name in binding.names if not (binding.parameter.is_deferred and self._find_node_path(name))]

    def _refuse_node_only(self, name: str) -> None:
        if path := self._find_node_path(name):
            raise NodeOnlyError(path)

    def _find_node_path(self, name: str) -> tuple[str, ...]:
        """Return the dependencies that lead from a component to one that only a node has, or nothing."""
        if name not in self._node_paths:
            marker = _read_node_only(self.definitions[name])
            facts = ConditionContext(self.environment, self.assembly.definitions, self.options.hidden_modules)
            if marker(facts).matched if isinstance(marker, Condition) else marker:
                self._node_paths[name] = (name,)
            else:
                needed = (
                    dependency
                    for binding in self._bind_outside(name)
                    if not binding.parameter.is_deferred
                    for dependency in binding.names
                )
                self._node_paths[name] = next(((name, *path) for path in map(self._find_node_path, needed) if path), ())
        return self._node_paths[name]

    def _bind_outside(self, name: str) -> tuple[Binding, ...]:
        """Return the bindings of a component. One with a condition for `node_only` does without optional ones."""
        if not isinstance(_read_node_only(self.definitions[name]), Condition):
            return self.wiring.bindings[name]
        return tuple(
            binding
            if binding.parameter.is_required or binding.parameter.is_deferred
            else replace(
                binding, names=tuple(dependency for dependency in binding.names if not self._find_node_path(dependency))
            )
            for binding in self.wiring.bindings[name]
        )

    def _listen_on_demand(self, definition: Definition) -> None:
        """Add the listeners of a component, which is created for its first event."""
        name = definition.name
        cls = definition.provided_class
        if is_ours(definition) and self._find_node_path(name):
            return

        async def deliver(attribute: str, marker: ListenerMarker, event: object) -> None:
            if _factory.get() in self._creating.intersection(self._list_missing([name])):
                return  # as in a node, where a listener does not exist before its dependencies
            await self._require([name])
            for requirement in method_requirements(definition, cls, attribute, marker):
                await self.provide(requirement.parameter)
            if definition.scope == "application" and name not in self.store.absent:
                result = self.methods.inject(name, attribute, marker)(event)
                if inspect.isawaitable(result):
                    await result

        for attribute, marker in marked_attributes(cls, ListenerMarker):
            with contextlib.suppress(UnresolvableHintError, InvalidListenerError):  # the wiring has the warning
                self.events.listen(read_event_type(cls, attribute), partial(deliver, attribute, marker))
        if definition.scope != "application":
            self.methods.add_request_listeners(definition)

    def _add_undeclared_listeners(self, name: str, component: object) -> None:
        """Add the listeners of a bean whose return annotation names only a base class without any."""
        if not marked_attributes(self.definitions[name].provided_class, ListenerMarker):
            self.methods.add_listeners(name, component)


class _OnDemandStore(ComponentStore):
    def __init__(self, wiring: Wiring, create: Callable[[str], None]) -> None:
        super().__init__(wiring)
        self._create = create

    def get(self, name: str) -> Any:
        if not self.has(name) and name not in self.providers:
            self._create(name)
        return super().get(name)


def _read_node_only(definition: Definition) -> bool | Condition:
    marker = marker_of(definition.target, BeanMarker)
    return marker is not None and definition.kind is not FactoryKind.VALUE and marker.node_only  # a value overrides it
