"""Typed events within one application. The publisher waits until each listener has handled the event, in order."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from app_framework._internal.wrong_names import refuse_attribute
from app_framework.boot.autowiring.methods import read_event_type
from app_framework.boot.decorators import ListenerMarker, marked_attributes


@dataclass(frozen=True, slots=True)
class ApplicationEvent:
    """An event that concerns the whole application."""

    application: str  # its name


@dataclass(frozen=True, slots=True)
class Started(ApplicationEvent):
    """Published when every component has been created and started, before the runners."""


@dataclass(frozen=True, slots=True)
class Ready(ApplicationEvent):
    """Published when the runners have finished and traffic is accepted."""


@dataclass(frozen=True, slots=True)
class Stopping(ApplicationEvent):
    """Published when traffic is refused, before components stop in reverse order."""


@dataclass(frozen=True, slots=True)
class AddressBound:
    """Published when a server listens on an address.

    Args:
        protocol: ``http``, ``postgresql``, or ``management`` for `management.server.port`.
        url: the URL that reaches it from this machine.
        listening: the address that it listens on, which may stand for all addresses of the machine.
    """

    protocol: str
    url: str
    listening: str = ""


class Events:
    """Calls the listeners of an event's type, one after the other, in the order in which they were added."""

    def __init__(self) -> None:
        self.listeners: list[tuple[type, Callable[[Any], object]]] = []

    def listen[E](self, kind: type[E], listener: Callable[[E], Awaitable[None] | None]) -> None:
        """Call `listener` with every event of a type or its subtypes."""
        self.listeners.append((kind, listener))

    def listen_with(
        self, component: object, find: Callable[[str, ListenerMarker], Callable[[Any], Any]] | None = None
    ) -> None:
        """Add every `@on_event` method of a component.

        Args:
            component: the component.
            find: returns the function to call for a method that also receives components.
        """
        for name, marker in marked_attributes(type(component), ListenerMarker):
            listener = find(name, marker) if find is not None else getattr(component, name)
            self.listen(read_event_type(type(component), name), listener)

    async def publish(self, event: object) -> None:
        """Call the listeners of an event and wait for each. An exception of a listener is raised to the publisher."""
        for kind, listener in list(self.listeners):
            if isinstance(event, kind):
                result = listener(event)
                if inspect.isawaitable(result):
                    await result

    if not TYPE_CHECKING:  # type checkers would accept every name
        __getattr__ = refuse_attribute

    def __repr__(self) -> str:
        return f"<Events {len(self.listeners)} listeners>"
