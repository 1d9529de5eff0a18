"""The ``logs`` endpoint: shows the latest lines of the log."""

from __future__ import annotations

from app_framework.boot.actuator.endpoint import Endpoint, EndpointRequest, EndpointResponse, InvalidBodyError
from app_framework.boot.management.log_buffer import LINES_MAX, LogLine
from app_framework.boot.management.log_format import format_time, level_name, parse_level
from app_framework.boot.management.logs import LoggingSystem

_DEFAULTS = {"level": "", "requestId": "", "search": "", "limit": "200"}
LIMIT_MAX = 2 * LINES_MAX


class LogsEndpoint(Endpoint):
    """Shows the latest log lines, filtered by ``?level=warn``, ``requestId``, ``search`` and ``limit``."""

    id = "logs"
    reveals_data = needs_admin = True

    def __init__(self, logging: LoggingSystem) -> None:
        self._logging = logging

    def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return the lines that match, the latest first."""
        for unknown in request.query.keys() - _DEFAULTS.keys():
            raise InvalidBodyError(f"{unknown!r} is not a filter. Use {', '.join(_DEFAULTS)}")
        given = _DEFAULTS | {name: values[-1] for name, values in request.query.items()}
        lowest = _read_level(given["level"])
        limit = _read_limit(given["limit"])
        search = given["search"].casefold()
        lines = [
            line
            for line in self._logging.buffer.list_lines()
            if line.level >= lowest
            and given["requestId"] in ("", line.request_id)
            and (not search or search in f"{line.logger}\n{line.message}\n{line.stack}".casefold())
        ]
        shown = [_serialize_line(line) for line in lines[:limit]]
        return EndpointResponse({"recording": bool(self._logging.handlers), "total": len(lines), "lines": shown})

    def stop_recording(self) -> None:
        """Stop keeping lines, because nobody can read them."""
        self._logging.buffer.disable()


def _read_level(text: str) -> int:
    try:
        return parse_level(text) if text else 0
    except ValueError as error:
        raise InvalidBodyError(f"{text!r} {error}") from error


def _read_limit(text: str) -> int:
    if not (text.isdecimal() and len(text) <= len(str(LIMIT_MAX)) and 1 <= int(text) <= LIMIT_MAX):
        raise InvalidBodyError(f"limit is a number from 1 to {LIMIT_MAX}, not {text!r}")
    return int(text)


def _serialize_line(line: LogLine) -> dict[str, object]:
    return {
        "id": line.number,
        "time": format_time(line.created_s),
        "level": level_name(line.level),
        "logger": line.logger,
        "message": line.message,
        "stackTrace": line.stack or None,
        "requestId": line.request_id or None,
    }
