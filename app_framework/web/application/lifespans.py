"""Runs the lifespans of routers and applications, each of them once, and keeps the state of each."""

from __future__ import annotations

import contextlib
import inspect
import sys
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from types import CodeType, MethodType
from typing import TYPE_CHECKING, Any

from starlette.applications import Starlette
from starlette.routing import Router

from app_framework.web.application.parts import list_mounted, list_parts, list_wrapped

if TYPE_CHECKING:
    from app_framework.web.application.route_tree import OwnRoute, RouteTree
    from app_framework.web.application.sources import WebSources

Lifespan = Callable[[Any], Any]
State = dict[str, object]


@dataclass(frozen=True)
class _Entered:
    """A lifespan that the node has entered."""

    lifespan: Lifespan
    owner: object  # the router or application that has it
    app: Starlette  # its argument
    state: State


@dataclass(frozen=True)
class _Run:
    """An asynchronous generator that was started while a lifespan began."""

    code: CodeType
    variables: Mapping[str, object]  # its arguments, and the variables that it has captured
    owner: object  # the router or application with that lifespan


class Lifespans:
    """Enters lifespans, those of parents before those of the applications that they mount.

    Args:
        exits: leaves them.
        sources: the routers and applications.
        api: the application that the lifespans of routers receive; None if there are no routers.

    Attributes:
        shared: the states of all lifespans together.
    """

    def __init__(self, exits: AsyncExitStack, sources: WebSources, api: Starlette | None) -> None:
        self.shared: State = {}
        self._exits = exits
        self._sources = sources
        self._api = api
        self._states: dict[int, State] = {}  # by the `id` of the router or application
        self._entered: list[_Entered] = []
        self._runs: list[_Run] = []

    async def enter(self) -> None:
        """Enter the lifespans of all that is served."""
        sources = self._sources
        if self._api is not None:
            await self._enter(self._api, self._api, ())  # for the dependencies with the scope "lifespan"
            for router in sources.routers:
                await self._enter(router, self._api, ())
        wanted = set(map(id, sources.with_lifespans))
        roots = list(list_mounted(sources.at_root))
        wanted.update(map(id, [*roots, *list_mounted(sources.mounts)]))
        nested = set(map(id, list_parts([*sources.routers, *roots])))
        waiting: list[tuple[Starlette, tuple[object, ...]]] = []
        waiting += [(app, (self._api, *sources.routers)) for app in list_mounted(sources.routers)]
        waiting += [(app, ()) for app in roots if id(app) not in nested]
        seen: set[int] = set()
        while waiting or (waiting := [(app, ()) for app in roots if id(app) not in seen]):  # they mount each other
            app, parents = waiting.pop(0)
            if id(app) not in seen:
                seen.add(id(app))
                if id(app) in wanted:
                    await self._enter(app, app, parents)
                waiting += [(inner, (*parents, app)) for inner in list_mounted([app.router])]

    def assign_states(self, tree: RouteTree) -> dict[OwnRoute, State]:
        """Return the values that the requests of each route need in place of the shared ones."""
        if not any(map(self._list_differences, self._states.values())):
            return {}
        from fastapi.routing import iter_route_contexts

        of_routers: dict[int, State] = {}
        for router in reversed(self._sources.routers):
            state = self._states.get(id(self._api), {}) | self._states.get(id(router), {})
            of_routers |= {id(route.original_route): state for route in iter_route_contexts(router.routes)}
        assigned: dict[OwnRoute, State] = {}
        waiting = [(route, of_routers.get(id(route.route.original_route), {})) for route in tree.outermost]
        while waiting:
            route, state = waiting.pop()
            for app in (route.app, *list_wrapped(route.app)):
                if isinstance(app, Starlette):
                    state = state | self._states.get(id(app), {})
            if differences := self._list_differences(state):
                assigned[route] = differences
            waiting += [(inner, state) for inner in route.inner]
        return assigned

    def _list_differences(self, state: State) -> State:
        return {key: value for key, value in state.items() if self.shared[key] is not value}

    async def _enter(self, owner: Router | Starlette, app: Starlette, parents: Sequence[object]) -> None:
        router = owner.router if isinstance(owner, Starlette) else owner
        with self._record_runs(owner), self._record_objects(owner, list_mounted([router])):
            state = await self._enter_parts(router.lifespan_context, owner, app, parents)
        self._states[id(owner)] = state
        self.shared.update(state)

    async def _enter_parts(self, lifespan: Lifespan, owner: object, app: Starlette, parents: Sequence[object]) -> State:
        """Enter those parts of a lifespan that have not begun, and return their state."""
        for entered in self._entered:
            if entered.lifespan == lifespan and (entered.app is app or _contains(parents, entered.owner)):
                return entered.state
        if any(_is_run_of(run, lifespan, app, parents) for run in self._runs if run.owner is not owner):
            return {}
        if parts := _split_lifespan(lifespan):
            state: State = {}
            for part in parts:
                state = await self._enter_parts(part, owner, app, parents) | state
            return state
        state = dict(await self._exits.enter_async_context(lifespan(app)) or {})
        self._entered.append(_Entered(lifespan, owner, app, state))
        return state

    @contextlib.contextmanager
    def _record_objects(self, owner: object, mounted: Iterable[Starlette]) -> Iterator[None]:
        """Record the lifespans of mounted applications that are not generators, if the block runs them."""
        with contextlib.ExitStack() as restores:
            for app in mounted:
                lifespan = app.router.lifespan_context
                if app is not owner and not inspect.isasyncgenfunction(_find_function(lifespan)):
                    app.router.lifespan_context = partial(self._record_call, lifespan, owner, app)
                    restores.callback(setattr, app.router, "lifespan_context", lifespan)
            yield

    def _record_call(self, lifespan: Lifespan, owner: object, app: Starlette, argument: object) -> Any:
        self._entered.append(_Entered(lifespan, owner, app, {}))
        return lifespan(argument)

    @contextlib.contextmanager
    def _record_runs(self, owner: object) -> Iterator[None]:
        """Record the generators that start in the block.

        A parent can run the lifespan of a mounted application in many ways: through its router, as a plain function,
        combined with others, or in a task. Python reports the start of the generator in all of them.
        """
        previous = sys.get_asyncgen_hooks().firstiter
        is_active = True

        def record(generator: AsyncGenerator[Any, Any]) -> None:
            frame = getattr(generator, "ag_frame", None)
            if is_active and frame is not None:
                self._runs.append(_Run(frame.f_code, dict(frame.f_locals), owner))
            if previous is not None:
                previous(generator)

        sys.set_asyncgen_hooks(firstiter=record)
        try:
            yield
        finally:
            is_active = False
            if sys.get_asyncgen_hooks().firstiter is record:  # else another application is starting, and calls ours
                sys.set_asyncgen_hooks(firstiter=previous)


def list_router_lifespans(router: object) -> list[Lifespan]:
    """Return the list in which a router of FastAPI keeps its lifespan and those of the routers that it includes."""
    lifespans: list[Lifespan] = getattr(router, "_lifespan_contexts", [])
    return lifespans


def _split_lifespan(lifespan: Lifespan) -> Sequence[Lifespan]:
    """Return the lifespans that FastAPI has merged into one, the one first whose state has precedence.

    A decorator around a merged lifespan, as of instrumentation, has to run, so such a one is not taken apart.
    """
    router = getattr(lifespan, "__self__", None)
    return [*list_router_lifespans(router)] if lifespan == getattr(router, "_lifespan", None) else []


def _is_run_of(run: _Run, lifespan: Lifespan, app: Starlette, parents: Sequence[object]) -> bool:
    """Return whether a generator is that of a lifespan, and was started for an application or by its parent."""
    function = _find_function(lifespan)
    if run.code is not getattr(function, "__code__", None):
        return False
    expected = _read_captured(lifespan)
    if isinstance(lifespan, partial):
        expected |= {name: value for name, value in lifespan.keywords.items() if name in run.variables}
    if isinstance(lifespan, MethodType):
        expected |= dict.fromkeys(run.code.co_varnames[:1], lifespan.__self__)
    if any(run.variables.get(name) is not value for name, value in expected.items()):
        return False  # one factory has made both functions
    arguments = [value for name, value in run.variables.items() if name not in expected]
    given = [value for value in arguments if isinstance(value, Starlette)]
    return _contains(given, app) or (
        _contains(parents, run.owner) and all(_contains(parents, application) for application in given)
    )


def _read_captured(lifespan: Lifespan) -> dict[str, Any]:
    """Return the variables that the function behind a lifespan has captured."""
    function = _find_function(lifespan)
    captured: dict[str, Any] = {}
    if inspect.isfunction(function):
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            with contextlib.suppress(ValueError):  # the variable has no value yet
                captured[name] = cell.cell_contents
    return captured


def _find_function(lifespan: Lifespan) -> object:
    """Return the function behind the decorators and the arguments of a lifespan."""
    while isinstance(lifespan, partial):
        lifespan = lifespan.func
    return inspect.unwrap(getattr(lifespan, "__func__", lifespan))


def _contains(objects: Iterable[object], wanted: object) -> bool:
    """Return whether an object is among others. Routers are equal if their routes are, so only the identity counts."""
    return any(candidate is wanted for candidate in objects)
