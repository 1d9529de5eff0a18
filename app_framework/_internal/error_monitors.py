"""Reports errors that have no caller to the monitors that the process has set up. None is imported here."""

from __future__ import annotations

import sys
from typing import Any


def report_error(error: BaseException) -> None:
    """Notify Sentry and the current span of an error that is only logged, such as that of a scheduled task."""
    record_in_span(error)
    if (capture := getattr(sys.modules.get("sentry_sdk"), "capture_exception", None)) is not None:
        capture(error)


def record_in_span(error: BaseException) -> None:
    """Add an error to the current span of OpenTelemetry."""
    if (span := find_recording_span()) is not None:
        span.record_exception(error)


def find_recording_span() -> Any:
    """Return the current span of OpenTelemetry, or None if nothing is traced."""
    current = getattr(sys.modules.get("opentelemetry.trace"), "get_current_span", None)
    return span if current is not None and (span := current()).is_recording() else None
