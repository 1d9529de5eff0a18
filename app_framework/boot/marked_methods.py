"""Calls the marked methods of components: registers their listeners, and gives each the components that it takes."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

from app_framework.boot.autowiring.annotations import UnresolvableHintError
from app_framework.boot.autowiring.factories import by_keywords
from app_framework.boot.autowiring.methods import InvalidListenerError, method_parameters, read_event_type
from app_framework.boot.autowiring.parameters import Parameter
from app_framework.boot.context_state import ContextState
from app_framework.boot.decorators import ListenerMarker, MethodMarker, RunnerMarker, marked_attributes
from app_framework.boot.graph.assembly import Requirement, method_requirements
from app_framework.boot.graph.definition import Definition
from app_framework.boot.graph.wiring import Binding
from app_framework.boot.request_scope import listening_scope


class Binder(Protocol):
    """The function that selects components for parameters."""

    def __call__(self, parameter: Parameter, *, in_request: bool) -> Binding:
        """Return the components for a parameter."""


class MarkedMethods:
    """The listeners, runners and other marked methods of the components of one application."""

    def __init__(self, state: ContextState, bind: Binder) -> None:
        self._state = state
        self._bind = bind

    def find[T](self, kind: type[T]) -> list[tuple[str, T, Callable[[], Any]]]:
        """Return ``component.method``, the marker and the method for all methods that have a marker of this kind.

        Parameters of the methods that receive components are already set.
        """
        return [
            (f"{name}.{attribute}", marker, self.inject(name, attribute, marker))
            for name in self._state.wiring.order
            for attribute, marker in marked_attributes(type(self._state.store.get(name)), kind)
        ]

    def add_listeners(self, name: str, component: object) -> None:
        """Add the listeners of a new component. What they require may be created later."""

        def find(attribute: str, marker: ListenerMarker) -> Callable[[Any], Any]:
            def listener(event: Any) -> Any:
                return self.inject(name, attribute, marker)(event)

            requires = method_requirements(self._state.assembly.definitions[name], type(component), attribute, marker)
            return listener if requires else getattr(component, attribute)

        self._state.events.listen_with(component, find)

    def add_request_listeners(self, definition: Definition) -> None:
        """Add the listeners of a request-scoped component. It is created when its request publishes an event for it."""
        cls = definition.provided_class
        own = Binding(Parameter("self", cls, is_optional=True), (definition.name,))

        async def deliver(attribute: str, required: list[Requirement], event: object) -> None:
            scope = listening_scope(definition.name)
            if scope is None or (component := await scope.value_of(own)) is None:
                return
            bindings = (self._bind(requirement.parameter, in_request=True) for requirement in required)
            arguments = {
                binding.parameter.name: await scope.value_of(binding) for binding in bindings if binding.is_given
            }
            method = by_keywords(getattr(component, attribute), method_parameters(cls, attribute, 1))
            if inspect.isawaitable(result := method(event, **arguments)):
                await result

        for attribute, marker in marked_attributes(cls, ListenerMarker):
            with contextlib.suppress(UnresolvableHintError, InvalidListenerError):  # the wiring has the warning
                required = method_requirements(definition, cls, attribute, marker)
                self._state.events.listen(read_event_type(cls, attribute), partial(deliver, attribute, required))

    async def run_runners(self) -> None:
        """Call the methods with `@runner`, in their order."""
        found = self.find(RunnerMarker)
        for full_name, _, run in sorted(found, key=lambda entry: (entry[1].order, entry[0])):
            name, _, method = full_name.rpartition(".")
            try:
                result = run()
                if asyncio.iscoroutine(result):
                    await result
            except Exception as error:
                place = self._state.assembly.definitions[name].origin
                error.add_note(f"The runner {method!r} of component {name!r} ({place}) failed.")
                raise

    def inject(self, name: str, attribute: str, marker: object) -> Callable[..., Any]:
        """Return a method of a component that receives the components that its parameters require."""
        component = self._state.store.get(name)
        method: Callable[..., Any] = getattr(component, attribute)
        if not isinstance(marker, MethodMarker):
            return method
        required = method_requirements(self._state.assembly.definitions[name], type(component), attribute, marker)
        if not required:
            return method
        bindings = [self._bind(requirement.parameter, in_request=False) for requirement in required]
        method = by_keywords(method, method_parameters(type(component), attribute, marker.given))
        return partial(method, **self._state.store.arguments_of(bindings, self._state.store.get))
