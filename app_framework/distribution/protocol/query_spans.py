"""Spans of distributed queries, for OpenTelemetry.

Each partial query and each response is a span of its query. Attribute names follow OpenTelemetry's conventions for
databases. Names that these do not define begin with ``app_framework.``.
"""

from __future__ import annotations

from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Final, Literal

from app_framework.messaging.spans import Attributes, Span, Spans

if TYPE_CHECKING:
    from app_framework.distribution.protocol.contribution import Contribution, DataCubeId
    from app_framework.olap.partial.query import PartialAnswer

SYSTEM = "app-framework"
ROWS: Final = "db.response.returned_rows"
NODE: Final = "app_framework.node"
APPLICATION: Final = "app_framework.application"
VERSION: Final = "app_framework.version"
BYTES: Final = "app_framework.bytes"
ELAPSED_MS: Final = "app_framework.elapsed_ms"
"""The time in the data cube. The span of the partial query also contains the round trip."""

Operation = Literal["query", "drillthrough", "members"]
_SPANS = Spans("app_framework.distribution")


def query_span(cube: str, operation: Operation) -> AbstractContextManager[Span]:
    """Begin the span of a query to a query cube."""
    return _SPANS.begin(f"{operation} {cube}", "internal", _database(cube, operation))


def request_span(contribution: Contribution, operation: Operation) -> AbstractContextManager[Span]:
    """Begin the span of a request to one data cube."""
    id_ = contribution.id
    attributes = {**_database(id_.cube, operation), NODE: id_.node, APPLICATION: contribution.application}
    return _SPANS.begin(f"{operation} {id_.cube}", "client", attributes)


def answer_span(id_: DataCubeId, operation: Operation, caller: str | None) -> AbstractContextManager[Span]:
    """Begin the span of the response of a data cube, as a part of its caller's trace."""
    attributes = {**_database(id_.cube, operation), NODE: id_.node}
    return _SPANS.begin(f"{operation} {id_.cube}", "server", attributes, caller=caller)


def answer_attributes(answer: PartialAnswer) -> Attributes:
    """Return the attributes of a partial result."""
    return {ROWS: answer.rows, VERSION: answer.version, ELAPSED_MS: answer.elapsed_ms}


def _database(cube: str, operation: Operation) -> dict[str, str]:
    return {"db.system.name": SYSTEM, "db.collection.name": cube, "db.operation.name": operation}
