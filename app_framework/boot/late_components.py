"""Creates and starts the components with `@bean(late=…)` when the first of them is looked up."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Any

from app_framework._internal.concurrency.late_imports import load_in_thread
from app_framework.boot.autowiring.parameters import read_parameter
from app_framework.boot.autowiring.selection import select
from app_framework.boot.context_state import ContextState
from app_framework.boot.lifecycle import LateStartError, LifecycleRunner
from app_framework.boot.marked_methods import MarkedMethods
from app_framework.boot.origin import type_name
from app_framework.errors import FrameworkError


class LateComponents:
    """The components of one application that do not exist from its start. They all begin together."""

    def __init__(self, state: ContextState, methods: MarkedMethods) -> None:
        self._state = state
        self._methods = methods
        self._beginning: asyncio.Task[None] | None = None

    def is_waiting(self, wanted: Any) -> bool:
        """Return whether a type, or ``module:Class``, is that of late components that nobody has used yet."""
        return bool(self._state.assembly.late_ones(wanted))

    async def begin(self, wanted: Any) -> None:
        """Create and start them if a type is that of one of them.

        Raises:
            LateStartError: when one of them cannot be created or started. The next call tries again.
        """
        if self.is_waiting(wanted) and self._beginning is None:
            await load_in_thread(self._import_classes)
        if self.is_waiting(wanted):
            if self._beginning is None:  # it goes on when the request that needs it first is cancelled
                self._beginning = asyncio.create_task(
                    self._start(), name="late components", context=self._state.variables()
                )
                self._beginning.add_done_callback(self._forget)
            await asyncio.shield(self._beginning)

    async def begin_providers(self, wanted: Any) -> None:
        """Wait for the asynchronous singletons and resources of a type, so that look-ups find them."""
        state = self._state
        if state.has_store and state.store.providers:
            for definition in select(state.assembly.definitions, read_parameter("", wanted)).found:
                if (provider := state.store.providers.get(definition.name)) and provider.is_shared:
                    await state.store.provide(definition.name)

    def begin_now(self, wanted: Any) -> None:
        """Begin for a caller that cannot wait. Components that wait in their start cannot begin this way."""
        if not self.is_waiting(wanted):
            return
        state = self._state
        if state.runner is None or state.loop is None:  # they are created with all others
            self.define_all()
        elif asyncio._get_running_loop() is not state.loop:
            state.call(self.begin(wanted))
            state.call(self.begin_providers(wanted))
        else:
            work = self._start()
            try:
                if self._beginning is None:
                    state.variables().run(work.send, None)
            except StopIteration:
                return
            finally:
                work.close()
            raise FrameworkError(f"{type_name(wanted)} has to begin first: await context.begin({type_name(wanted)})")

    def define_all(self) -> None:
        """Make them components like all others, before any is created."""
        state = self._state
        state.assembly = state.assembly.with_late(state.environment)
        state.wiring = state.wire(state.assembly)

    async def cancel(self) -> None:
        """End a beginning that is still running."""
        if self._beginning is not None:
            self._beginning.cancel()
            await asyncio.gather(self._beginning, return_exceptions=True)

    def _import_classes(self) -> None:
        """Read the type hints of the components, which imports their modules. Their start reports any error."""
        for late in self._state.assembly.late:
            with suppress(Exception):
                late.completed()

    async def _start(self) -> None:
        state = self._state
        former = state.assembly, state.wiring
        runner: LifecycleRunner | None = None
        new: tuple[str, ...] = ()
        try:
            assembly = state.assembly.with_late(state.environment)
            state.store.wiring = wiring = state.wire(assembly)
            new = tuple(name for name in wiring.order if not state.store.has(name))
            runner = state.create_runner(replace(wiring, order=new))
            await runner.create(lambda _name, _component: None)
            state.assembly = assembly
            state.wiring = wiring
            await runner.start()
        except BaseException as error:
            state.assembly, state.wiring = former
            state.store.forget(new)
            if runner is not None and not isinstance(error, GeneratorExit):  # else they stop with the application
                await runner.stop()
            if isinstance(error, Exception | asyncio.CancelledError):
                raise LateStartError(error) from error
            raise
        finally:
            if runner is not None and state.runner is not None:
                state.runner.adopt(runner)
        for name in new:
            self._methods.add_listeners(name, state.store.get(name))

    def _forget(self, beginning: asyncio.Task[None]) -> None:
        self._beginning = None
        if not beginning.cancelled():
            beginning.exception()  # those who wait for the task receive it
