"""The records of a request for operators: its metric, its line in the access log, and unexpected errors."""

from __future__ import annotations

import logging
import math
import time

from starlette.types import Scope

from app_framework.boot.failure import raised_at
from app_framework.boot.management.meters import Timer
from app_framework.security.audit import REFUSALS
from app_framework.web.serving.request_context import DISCONNECTED, RequestContext

_access = logging.getLogger("app_framework.web.access")
LOGGER = logging.getLogger("app_framework.web.request_middleware")  # the name that users configure

PATH_SHOWN_MAX = 160
"""The longest path in the access log; longer ones are cut."""

TRACEBACK_EVERY_S = 60.0
"""The traceback of the same error is logged once in this time. Each failed request still has its own line."""

DEFECTS_KNOWN_MAX = 256

REASON_SHOWN_MAX = 120
"""The longest reason of a refusal in the log. The client receives all of it."""

_OUTCOMES = {1: "INFORMATIONAL", 2: "SUCCESS", 3: "REDIRECTION", 4: "CLIENT_ERROR", 5: "SERVER_ERROR"}


class RequestLog:
    """Records the requests of one server.

    Args:
        timer: records the duration of each request; None for no metrics.
        has_access_log: whether to log each request.
    """

    def __init__(self, timer: Timer | None, *, has_access_log: bool) -> None:
        self._timer = timer
        self._has_access_log = has_access_log
        self._defects: dict[str, float] = {}

    def record_response(self, scope: Scope, context: RequestContext, elapsed_s: float) -> None:
        """Write the metric and the access log of a request that has ended."""
        status = context.status or DISCONNECTED
        if self._timer is not None:
            outcome = _OUTCOMES.get(status // 100, "UNKNOWN")
            self._timer.record(elapsed_s, scope["method"], route_template(scope), str(status), outcome)
        if self._has_access_log and _access.isEnabledFor(logging.INFO):
            why = f": {context.refusal}" if context.refusal and status not in REFUSALS else ""  # those are audited
            if context.former_id and context.former_id != context.request_id:
                why += f" (earlier lines have the id {context.former_id.decode()})"
            _access.info("%s %s %d %.1f ms%s", scope["method"], shown_path(scope), status, elapsed_s * 1e3, why)

    def log_defect(self, scope: Scope, error: Exception) -> None:
        """Log an unexpected error, with its traceback unless the same one was logged a moment ago."""
        text = " ".join(f"{type(error).__name__}: {error}".split())
        description = f"{text} at {raised_at(error) or 'a place in the framework'}"
        now_s = time.monotonic()
        is_new = now_s - self._defects.get(description, -math.inf) > TRACEBACK_EVERY_S
        if is_new:
            if len(self._defects) >= DEFECTS_KNOWN_MAX:
                self._defects.clear()
            self._defects[description] = now_s
        trace = error if is_new else None
        LOGGER.error("%s %s failed: %s", scope["method"], shown_path(scope), description, exc_info=trace)


def route_template(scope: Scope) -> str:
    """Return the path of the route (``/cubes/{cube}``), so that the number of metrics does not grow with the data."""
    included = scope.get("fastapi", {}).get("effective_route_context")
    route = included or scope.get("route")
    if route is not None:
        return str(getattr(route, "path", "UNKNOWN"))
    mounted = scope.get("root_path", "") if "endpoint" in scope else ""
    return f"{mounted}/**" if mounted else "UNKNOWN"


def shown_path(scope: Scope) -> str:
    """Return the path percent-encoded as in the request, so that it cannot forge a log line."""
    raw: bytes = scope.get("raw_path") or scope["path"].encode("utf-8", "replace")
    text = raw[:PATH_SHOWN_MAX].decode("latin-1")
    if text.isascii() and text.isprintable() and " " not in text:
        return text
    return "".join(chr(byte) if 0x20 < byte < 0x7F else f"%{byte:02X}" for byte in raw[:PATH_SHOWN_MAX])


def reason_of(error: Exception) -> str:
    """Return the first sentence of an error, without the advice to the client."""
    reason = " ".join(str(error).split()).partition(". ")[0].removesuffix(".")
    return f"{reason[:REASON_SHOWN_MAX]} …" if len(reason) > REASON_SHOWN_MAX else reason
