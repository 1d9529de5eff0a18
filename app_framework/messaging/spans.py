"""Spans of OpenTelemetry, within the trace that messages carry. Without a tracer provider, nothing is recorded.

>>> with Spans("shop").begin("count", "internal", {"shelf": 7}) as span:
...     span.note({"found": 12})
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import TYPE_CHECKING, Literal

from app_framework._internal.trace import current_traceparent, current_tracestate, is_traceparent, with_traceparent

if TYPE_CHECKING:
    from opentelemetry import trace
    from opentelemetry.context import Context

LIBRARY = "opentelemetry.trace"
"""The module that is loaded if a tracer provider is configured. Otherwise it need not be imported."""
REASON_CHARACTERS_MAX = 500

Kind = Literal["internal", "client", "server"]
Attributes = Mapping[str, str | int | float | bool]


class Span:
    """A span that is being recorded. Without a tracer provider, it does nothing."""

    __slots__ = ("_span",)

    def __init__(self, span: trace.Span | None) -> None:
        self._span = span

    def note(self, attributes: Attributes) -> None:
        """Add attributes that are known only now."""
        if self._span is not None:
            self._span.set_attributes(attributes)

    def __repr__(self) -> str:
        return f"<Span {self._span}>"


_NOT_RECORDED = nullcontext(Span(None))


class Spans:
    """Creates the spans of one part of the framework.

    Args:
        scope: the name of the part, used as instrumentation scope of OpenTelemetry.
    """

    def __init__(self, scope: str) -> None:
        self._scope = scope
        self._made: tuple[trace.TracerProvider, trace.Tracer] | None = None

    def begin(
        self, name: str, kind: Kind, attributes: Attributes, *, caller: str | None = None
    ) -> AbstractContextManager[Span]:
        """Return a context manager for a span. Messages sent within it belong to it, and an exception is recorded.

        Args:
            name: the name of the span. It must not contain changing values such as members or versions.
            kind: the kind of span. A ``server`` span is the child of `caller`. Any other kind is the child of the
                current span, or of the current trace if there is none.
            attributes: the attributes that are known at the beginning.
            caller: the traceparent of the received message.
        """
        tracer = self._tracer() if LIBRARY in sys.modules else None
        return _NOT_RECORDED if tracer is None else _recorded(tracer, name, kind, attributes, caller)

    def _tracer(self) -> trace.Tracer | None:
        from opentelemetry import trace

        provider = trace.get_tracer_provider()
        if isinstance(provider, (trace.ProxyTracerProvider, trace.NoOpTracerProvider)):
            return None  # these are the library's placeholders for a missing configuration
        if self._made is None or self._made[0] is not provider:
            self._made = provider, provider.get_tracer(self._scope)
        return self._made[1]

    def __repr__(self) -> str:
        return f"<Spans of {self._scope}>"


@contextmanager
def _recorded(
    tracer: trace.Tracer, name: str, kind: Kind, attributes: Attributes, caller: str | None
) -> Iterator[Span]:
    from opentelemetry import trace

    parent = _choose_parent(kind, caller)
    span = tracer.start_span(name, parent, trace.SpanKind[kind.upper()], attributes)
    # The error is recorded by the code below, because the library would add a stack trace.
    with trace.use_span(span, end_on_exit=True, record_exception=False, set_status_on_exception=False):
        try:
            with with_traceparent(_format_traceparent(span), span.get_span_context().trace_state.to_header()):
                yield Span(span)
        except BaseException as error:
            span.set_attribute("error.type", type(error).__qualname__)
            span.set_status(trace.Status(trace.StatusCode.ERROR, str(error)[:REASON_CHARACTERS_MAX]))
            raise


def _choose_parent(kind: Kind, caller: str | None) -> Context | None:
    """Return the context for a new span, or None for the current one."""
    from opentelemetry import trace
    from opentelemetry.context import Context

    if kind == "server":
        return _build_remote_context(caller or "", Context())  # that of the message, not of the task that received it
    if trace.get_current_span().get_span_context().is_valid:
        return None
    return _build_remote_context(current_traceparent(), None)


def _build_remote_context(traceparent: str, context: Context | None) -> Context | None:
    from opentelemetry import trace

    if not is_traceparent(traceparent):
        return context
    _, trace_id, span_id, flags = traceparent.split("-", 3)
    sampled = trace.TraceFlags(int(flags[:2], 16))
    state = trace.TraceState.from_header([current_tracestate()])
    parent = trace.SpanContext(int(trace_id, 16), int(span_id, 16), True, sampled, state)
    return trace.set_span_in_context(trace.NonRecordingSpan(parent), context)


def _format_traceparent(span: trace.Span) -> str:
    at = span.get_span_context()
    return f"00-{at.trace_id:032x}-{at.span_id:016x}-{at.trace_flags:02x}"
