"""Health indicators, and the health that they report.

    class DatabaseHealth(HealthIndicator):
        def health(self) -> Health:
            return Health.up(tables=len(self.database.tables))

A plain ``def health`` runs in a thread of its own, so it may block. An ``async def`` runs on the event loop.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Protocol, runtime_checkable

from app_framework.boot.graph.definition import found_by_methods


class Status(StrEnum):
    """The status of a part of the application."""

    DOWN = "DOWN"
    OUT_OF_SERVICE = "OUT_OF_SERVICE"
    UP = "UP"
    UNKNOWN = "UNKNOWN"


STATUS_ORDER = tuple(Status)
"""The statuses, the most severe first. The overall status is that of the worst part."""

HTTP_STATUSES: Mapping[Status, int] = {Status.DOWN: 503, Status.OUT_OF_SERVICE: 503}
"""The HTTP status for each health status. It is 200 for those not listed."""


@dataclass(frozen=True, slots=True)
class Health:
    """The result of one health indicator.

    >>> Health.up(tables=3)
    Health(status=<Status.UP: 'UP'>, details={'tables': 3})
    >>> Health.down(TimeoutError("no answer")).details
    {'error': 'TimeoutError: no answer'}
    """

    status: Status
    details: Mapping[str, object] = field(default_factory=dict)

    @staticmethod
    def up(**details: object) -> Health:
        """Return the health of a part that works."""
        return Health(Status.UP, details)

    @staticmethod
    def down(reason: str | BaseException, **details: object) -> Health:
        """Return the health of a part that does not work, with the reason: a sentence or an error."""
        if isinstance(reason, BaseException):
            return Health(Status.DOWN, {"error": error_text(reason), **details})
        return Health(Status.DOWN, {"reason": reason, **details})

    @staticmethod
    def out_of_service(reason: str | None = None, **details: object) -> Health:
        """Return the health of a part that works but must not be used now."""
        return Health(Status.OUT_OF_SERVICE, {"reason": reason, **details} if reason else details)

    @staticmethod
    def unknown(**details: object) -> Health:
        """Return the health of a part whose status cannot be determined. This does not count as a failure."""
        return Health(Status.UNKNOWN, details)


@found_by_methods
@runtime_checkable
class HealthIndicator(Protocol):
    """A component that reports its health. Name the class (or component) after its subject: `DatabaseHealth`.

    With the attribute ``reveals_data = True``, users whom a cube rule restricts do not see its details.
    """

    def health(self) -> Health | Awaitable[Health]:
        """Return the current health. It is called often, so it must be cheap and have no side effects."""


@runtime_checkable
class CompositeHealth(Protocol):
    """A component that provides several named indicators, such as one for each data source."""

    def contributors(self) -> Mapping[str, HealthContributor]:
        """Return the indicators by name. It is called once, when the health service is created."""


HealthContributor = HealthIndicator | CompositeHealth


def contributor_name(component_name: str) -> str:
    """Return the name of an indicator in health reports, from the name of its component.

    >>> contributor_name("database_health"), contributor_name("DiskSpaceHealthIndicator")
    ('database', 'diskSpace')
    """
    for suffix in (
        "_health_indicator",
        "_health_contributor",
        "_health",
        "HealthIndicator",
        "HealthContributor",
        "Health",
    ):
        if component_name.endswith(suffix) and component_name != suffix:
            component_name = component_name.removesuffix(suffix)
            break
    return _convert_to_camel_case(component_name)


def contributor_names(component_names: Iterable[str]) -> dict[str, str]:
    """Return the name of each indicator in health reports, by the name of its component.

    Components whose names differ only in the suffix keep it.

    >>> contributor_names(["stock_health", "orders", "orders_health"])
    {'stock_health': 'stock', 'orders': 'orders', 'orders_health': 'ordersHealth'}
    """
    short = {name: contributor_name(name) for name in component_names}
    uses = Counter(short.values())
    return {name: found if uses[found] == 1 else _convert_to_camel_case(name) for name, found in short.items()}


def _convert_to_camel_case(name: str) -> str:
    head, *tail = name.split("_")
    return head[:1].lower() + head[1:] + "".join(word.capitalize() for word in tail)


def error_text(error: BaseException) -> str:
    """Return the type and the message of an error."""
    return f"{type(error).__name__}: {error}" if str(error) else type(error).__name__
