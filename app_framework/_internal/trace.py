"""The trace of the running code, in the format of W3C Trace Context. Messengers send it from node to node.

>>> with with_traceparent("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"):
...     current_traceparent()
'00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

TRACEPARENT = "traceparent"
"""The name of the header, in messages and in HTTP."""
TRACESTATE = "tracestate"
"""The name of the header with what tracing systems add to a trace."""
STATE_CHARS_MAX = 512

_FORM = re.compile(r"(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}(?:-.*)?\Z")
_current: ContextVar[str] = ContextVar("traceparent", default="")
_state: ContextVar[str] = ContextVar("tracestate", default="")


def current_traceparent() -> str:
    """Return the current trace as the value of a header. It is empty if there is none."""
    return _current.get()


def current_tracestate() -> str:
    """Return the state of the current trace as the value of a header. It is empty if there is none."""
    return _state.get()


@contextmanager
def with_traceparent(value: str | None, state: str | None = None) -> Iterator[None]:
    """Run the body of the ``with`` as part of a trace. As the standard requires, an invalid value is ignored.

    Args:
        value: the header `TRACEPARENT`.
        state: the header `TRACESTATE`.
    """
    if not value or not is_traceparent(value):
        yield
        return
    with _current.set(value), _state.set((state or "")[:STATE_CHARS_MAX]):
        yield


def enter_traceparent(value: str, state: str | None = None) -> None:
    """Make the current task part of a trace until it ends. An invalid value is ignored."""
    if is_traceparent(value):
        _current.set(value)
        _state.set((state or "")[:STATE_CHARS_MAX])


def is_traceparent(value: str) -> bool:
    """Return whether the value of a header is valid. Later versions of the standard may append more fields."""
    return len(value) <= 512 and _FORM.match(value) is not None
