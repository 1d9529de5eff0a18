"""The owner of a log record: the application, node and request in which it was written.

Both are stored in context variables, which tasks and `asyncio.to_thread` calls inherit from their caller.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from contextvars import ContextVar, Token
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, eq=False)
class LogOwner:
    """A running application as the owner of log records. It is compared by identity."""

    application: str  # its name
    node: str = ""  # the name of its node, if it differs from the application's
    version: str = ""  # its version; empty if it has none

    def __str__(self) -> str:
        same = self.node in ("", self.application)
        return self.application if same else f"{self.application}/{self.node}"


_OWNER: ContextVar[LogOwner | None] = ContextVar("log_owner", default=None)
_REQUEST: ContextVar[Mapping[str, str] | None] = ContextVar("log_request", default=None)


def current_log_owner() -> LogOwner | None:
    """Return the application for which the current code runs, or None if it is not set."""
    return _OWNER.get()


def set_log_owner(owner: LogOwner | None) -> None:
    """Set the application for which the current task, and every task that it starts, runs from now on."""
    _OWNER.set(owner)


def request_log_context(
    *, request_id: str | None = None, trace_id: str | None = None, span_id: str | None = None
) -> Token[Mapping[str, str] | None]:
    """Set the request to which the log records of this task belong.

    Returns:
        a token for `reset_request_log_context`.
    """
    if request_id and not (trace_id or span_id):  # nearly every request
        return _REQUEST.set({"request_id": request_id})
    given = {"request_id": request_id, "trace_id": trace_id, "span_id": span_id}
    return _REQUEST.set({name: value for name, value in given.items() if value})


def change_request_id(request_id: str) -> None:
    """Give the current request another id, in all of its tasks."""
    if isinstance(fields := _REQUEST.get(), dict):
        fields["request_id"] = request_id


def reset_request_log_context(token: Token[Mapping[str, str] | None]) -> None:
    """Undo `request_log_context` in the same task."""
    _REQUEST.reset(token)


def current_request_fields() -> Mapping[str, str]:
    """Return the known values of ``request_id``, ``trace_id`` and ``span_id``.

    Those of the current span of OpenTelemetry take precedence over those that the client sent. There can be one only if
    the library was imported. While another thread imports it, its module is incomplete.
    """
    fields = _REQUEST.get() or {}
    current = getattr(sys.modules.get("opentelemetry.trace"), "get_current_span", None)
    span = current().get_span_context() if current is not None else None
    if span is None or not span.is_valid:
        return fields
    return {**fields, "trace_id": f"{span.trace_id:032x}", "span_id": f"{span.span_id:016x}"}
