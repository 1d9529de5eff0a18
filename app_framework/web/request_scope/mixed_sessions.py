"""Finds the routes that receive both `Session` and `AsyncSession` of one database, which are two connections."""

from __future__ import annotations

import inspect
from collections.abc import Iterable, Iterator
from functools import cache
from logging import getLogger
from typing import TYPE_CHECKING

from app_framework.boot import ApplicationContext
from app_framework.boot.autowiring.parameters import read_parameter
from app_framework.boot.config.errors import offer_to_ignore
from app_framework.boot.graph.definition import is_ours
from app_framework.boot.inspection.start_warnings import drop_ignored
from app_framework.boot.origin import describe, locate
from app_framework.web.autowired import Resolver, list_handlers

if TYPE_CHECKING:
    from fastapi.dependencies.models import Dependant

_logger = getLogger(__name__)

_ASYNC = "AsyncSession"
_BLOCKING = "Session"
_CLASSES = {_ASYNC: "sqlalchemy.ext.asyncio:AsyncSession", _BLOCKING: "sqlalchemy.orm:Session"}


def warn_of_mixed_sessions(context: ApplicationContext, sources: Iterable[object]) -> None:
    """Log a warning for each such route of some routers and mounts."""
    for warning in drop_ignored(_describe_mixed_routes(context, sources), context.environment):
        _logger.warning("%s", warning)


def _describe_mixed_routes(context: ApplicationContext, sources: Iterable[object]) -> Iterator[str]:
    wiring = context.wiring

    @cache
    def find_sessions(name: str) -> frozenset[tuple[str, str]]:
        """Return the database and the kind of each injected session that a component is or holds."""
        definition = wiring.definitions[name]
        if not is_ours(definition):
            return frozenset().union(*map(find_sessions, wiring.dependencies(name)))
        return frozenset(
            (str(definition.qualifier), kind) for kind, cls in _CLASSES.items() if definition.satisfies(cls)
        )

    for source in sources:
        for handler, dependant in list_handlers(source):
            users: dict[tuple[str, str], object] = {}
            for function, name, resolver in _list_parameters(dependant):
                binding = context.bind(read_parameter(name, resolver.wanted, True))
                sessions = frozenset().union(*map(find_sessions, binding.names))
                for session in _select_used(sessions, function):
                    users.setdefault(session, function)
            for database in sorted({database for database, _ in users}):
                if (database, _ASYNC) in users and (database, _BLOCKING) in users:
                    yield (
                        f"the route {describe(handler)} ({locate(handler)}) uses a Session in "
                        f"{describe(users[database, _BLOCKING])} and an AsyncSession in "
                        f"{describe(users[database, _ASYNC])}. These are two connections: one does not see the changes "
                        "of the other, and the request fails if both need the same lock. Use one kind: Session with "
                        f"`def`, or AsyncSession with `async def`. {offer_to_ignore(describe(handler))}"
                    )


def _list_parameters(dependant: Dependant) -> Iterator[tuple[object, str, Resolver]]:
    """Yield the `Autowired` parameters of a handler and its dependencies, each with its function and its name."""
    for dependency in dependant.dependencies:
        if isinstance(dependency.call, Resolver):
            yield dependant.call, (dependency.name or "").strip("_"), dependency.call
        yield from _list_parameters(dependency)


def _select_used(sessions: frozenset[tuple[str, str]], function: object) -> Iterator[tuple[str, str]]:
    """Yield the sessions that a function uses. If a component has both kinds, that is the kind of the function."""
    own = None
    if inspect.isroutine(function):
        inner = inspect.unwrap(function)
        own = _ASYNC if inspect.iscoroutinefunction(inner) or inspect.isasyncgenfunction(inner) else _BLOCKING
    for database, kind in sessions:
        if kind == own or not {(database, _ASYNC), (database, _BLOCKING)} <= sessions:
            yield database, kind
