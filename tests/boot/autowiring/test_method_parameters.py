"""Methods that the framework calls receive components by the hints of a constructor."""

from __future__ import annotations

import threading
from typing import Annotated

from app_framework.boot import ConfigProperties, Events, Field, Named, component, on_event, runner, scheduled
from app_framework.testing import ContextRunner


class Clock:
    """A type with two components."""


class UtcClock(Clock):
    """One of them."""


class LocalClock(Clock):
    """The other."""


class Messenger:
    """A type without any."""


@component(scope="request")
class Basket:
    """One for each request."""


class Sold:
    """An event."""


class RetryProperties(ConfigProperties, prefix="retry"):
    """A section that only a method needs."""

    times: int = Field(default=1, description="Times.")


@component
class Counter:
    """Its methods receive components, some of which are created after it."""

    def __init__(self) -> None:
        self.heard: list[object] = []
        self.ran = threading.Event()

    @on_event
    async def sell(self, event: Sold, clocks: list[Clock], retry: RetryProperties) -> None:
        self.heard += [type(event), [type(each) for each in clocks], retry.times]

    @runner
    def fill(self, *, local_clock: Clock, messenger: Messenger | None, size: Messenger | int = 7) -> None:
        self.heard += [type(local_clock), messenger, size]

    @scheduled(every="1h")
    async def count(self, clock: Annotated[Clock, Named("utc_clock")]) -> None:
        self.heard.append(type(clock))
        self.ran.set()


def test_methods_that_the_framework_calls_receive_components_too() -> None:
    """By the hints of a constructor, whether the component exists already or not."""
    with ContextRunner(sources=[Counter, UtcClock, LocalClock]).yaml("retry.times: 3").run() as context:
        shop = context[Counter]
        assert shop.ran.wait(60)
        context.call(context[Events].publish(Sold()))
    assert shop.heard == [LocalClock, None, 7, UtcClock, Sold, [UtcClock, LocalClock], 3]


def test_what_methods_lack_is_reported_with_the_graph() -> None:
    """Missing, ambiguous and too short-lived components, and unknown keys of their sections."""

    @component
    class Till:
        @scheduled(every="1s")
        def count(self, messenger: Messenger, clock: Clock) -> None: ...

        @on_event
        def sell(self, event: Sold, basket: Basket) -> None: ...

    description = ContextRunner(sources=[Till, UtcClock, LocalClock, Basket]).fails().description
    assert "method till.count (tests/boot/autowiring/test_method_parameters.py:" in description
    assert "(parameter 'messenger'), and no component provides it" in description
    assert "(parameter 'clock'), and 2 components provide it" in description
    assert "its parameter 'basket' requires 'basket'" in description
    assert "Did you mean: times" in ContextRunner(sources=[Counter]).yaml("retry.time: 3").fails().description
