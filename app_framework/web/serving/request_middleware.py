"""The outermost layer of the web server.

Each request gets an id, is checked against limits and access rules, and is recorded in metrics, access log and audit
log. Errors become problem details.

It is one class instead of six because each layer adds about a microsecond to every request, and because the order
matters: the id comes first, so that every later error can name it.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import random
import re
import time
from collections.abc import Callable, Iterable, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Protocol
from weakref import ReferenceType, ref

from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, HTTPConnection, Request
from starlette.types import ASGIApp, Message, Receive, Scope, Send
from starlette.websockets import WebSocket, WebSocketDisconnect

from app_framework._internal.current_user import CURRENT_USER, NoUser, acting_as
from app_framework._internal.error_monitors import record_in_span, report_error
from app_framework._internal.trace import with_traceparent
from app_framework.boot import ApplicationContext, RequestScope
from app_framework.boot.deferred_calls import CURRENT_WORK, UnitTransaction
from app_framework.boot.failure import raised_at
from app_framework.boot.management.log_context import change_request_id, request_log_context, reset_request_log_context
from app_framework.errors import FrameworkError, NoSuchNameError, ServiceUnavailableError, UserError
from app_framework.security import (
    ANYONE,
    AccessRules,
    Audit,
    Authorization,
    ForbiddenError,
    Principal,
    Role,
    UnauthenticatedError,
)
from app_framework.security.access_rules import WEBSOCKET
from app_framework.security.audit import REFUSALS, AuditedRead
from app_framework.security.login_watch import LoginWatch
from app_framework.security.sessions import Sessions, admit
from app_framework.web.access import AccessCheck
from app_framework.web.application.ownership import NODE, Destination, Owners
from app_framework.web.application.paths import routed_path
from app_framework.web.autowired import REQUEST_CONTEXT, HandlerComponents
from app_framework.web.errors import (
    BodyTooLargeError,
    ForeignRequestError,
    OverloadedError,
    RequestTimeoutError,
    StoppingError,
    UnsupportedMediaTypeError,
)
from app_framework.web.logins.guarded_socket import GuardedSocket
from app_framework.web.problems import Problem, explained, problem_of, refuse_websocket
from app_framework.web.request_scope.scoped_answer import ScopedAnswer
from app_framework.web.request_scope.time_limits import TimeLimits
from app_framework.web.serving.guard import SAFE_METHODS, RequestGuard
from app_framework.web.serving.server import OpenRequests

if TYPE_CHECKING:
    from starlette.middleware import Middleware
    from starlette.responses import Response

    from app_framework.web.application.login import ApplicationLogin
    from app_framework.web.exception_handlers import ExceptionHandlers
    from app_framework.web.serving.cors import CorsPolicy
    from app_framework.web.serving.guard import ForwardedHeaders

_access = logging.getLogger("app_framework.web.access")
_logger = logging.getLogger("app_framework.web.request_middleware")  # the name that users configure

UNANSWERED = 499
"""The status in log and metrics if the client disconnected before the answer."""

ANSWERED = "app_framework.answered"
"""The key of the ASGI scope with a list for the unexpected error, which is raised again after its answer."""

HANDLERS = "exception_handlers"
"""The name in the state of an ASGI application under which the `ExceptionHandlers` are stored."""

PATH_SHOWN_MAX = 160
"""The longest path in the access log; longer ones are cut."""

TRACEBACK_EVERY_S = 60.0
"""The traceback of the same error is logged once in this time. Each failed request still has its own line."""

DEFECTS_KNOWN_MAX = 256

REASON_SHOWN_MAX = 120
"""The longest reason of a refusal in the log. The client receives all of it."""

BODY_PAUSE_S = 75.0
"""The longest pause within a body that is stored while it arrives, and the least time for the answer after it. A client
may wait for other replicas for nearly as long."""

CLOSED_WITHIN_S = 1.0
"""Seconds that an interrupted connection has to send what was already written."""

OWN_LIMIT = re.compile(
    r"/backups/|/databases/[^/]+/(?:attachments/|bulk\Z|replication(?:/|\Z)|docs(?:/|\Z)|conflicts/.+/resolve\Z)"
)
"""Paths whose routes limit the body themselves: by the largest document, or while it is stored part by part."""

NOT_DECODED = re.compile(r"/(?:cubes|databases|tables|database/branches|actuator|api/cluster|mcp)(?:/|\Z)")
"""Paths whose routes read bodies as they are. Other routes decode them, or belong to the application."""

_WELL_FORMED_ID = re.compile(rb"[A-Za-z0-9._:/+=-]{1,128}\Z")
_TRACEPARENT = re.compile(rb"[0-9a-f]{2}-([0-9a-f]{32})-([0-9a-f]{16})-[0-9a-f]{2}\Z")
_READ_HEADERS = frozenset(
    {
        b"host",
        b"origin",
        b"authorization",
        b"cookie",
        b"content-encoding",
        b"content-length",
        b"x-request-id",
        b"traceparent",
        b"tracestate",
    }
)
_AUTOMATIC = (b"basic", b"digest", b"negotiate", b"ntlm")
"""The kinds of credentials that a browser adds by itself. It never adds a token."""
_UNTRACED = contextlib.nullcontext()
_OUTCOMES = {1: "INFORMATIONAL", 2: "SUCCESS", 3: "REDIRECTION", 4: "CLIENT_ERROR", 5: "SERVER_ERROR"}


_current: ContextVar[ReferenceType[RequestContext] | None] = ContextVar("request", default=None)
"""The request that the current code serves.

The reference is weak, because asyncio keeps the context of a cancelled timer until its time, which may be minutes after
the end of the request. The task that serves a request keeps it.
"""


def is_unanswered() -> bool:
    """Return whether the current code serves a request whose answer has not begun."""
    reference = _current.get()
    context = reference() if reference is not None else None
    return context is not None and not context.status


class RequestTimer(Protocol):
    """Records the duration of requests, for example a `Timer` of the application's metrics."""

    def record(self, seconds: float, /, *labels: str) -> None:
        """Add one duration with the labels method, uri, status and outcome."""


@dataclass(frozen=True, slots=True)
class MiddlewareSettings:
    """The limits and checks of the request middleware."""

    guard: RequestGuard  # refuses requests of foreign web pages
    body_bytes_max: int  # the largest request body
    requests_max: int  # the most requests that are served at the same time
    timeout_s: float  # the time until an answer must have begun
    access_log: bool  # whether to log each request
    timer: RequestTimer | None = None  # records the duration of each request; None for no metrics
    authorization: Authorization | None = None  # checks credentials and roles; None if nobody has to log in
    sessions: Sessions | None = None  # recognises people who are logged in with their browser
    # the access rules of a node without logins. They name what may be read under any host name, such as health. None if
    # users have to log in.
    readable: AccessRules | None = None
    audit: Audit = field(default_factory=Audit)  # writes refused requests and administrative ones to the audit log
    open_requests: OpenRequests = field(default_factory=OpenRequests)  # the requests that are being answered
    cors: CorsPolicy | None = None  # the rules for pages of other sites; None without `server.cors`
    forwarded: ForwardedHeaders | None = None  # applies the headers of trusted proxies; None if there are none
    state: dict[str, object] = field(default_factory=dict)  # what the lifespans of routers yield, for `request.state`
    owners: Owners | None = None  # decides who owns a request; None if the node owns all
    application_rules: AccessRules | None = None  # the access rules for requests that the application owns
    application_login: ApplicationLogin | None = None  # admits these requests; None if nobody has to log in
    check_restored: Callable[[str], None] = lambda path: None  # refuses a path while the node restores its data
    # returns the transaction of a request; None without a relational database
    create_transaction: Callable[[Scope], UnitTransaction] | None = None

    @property
    def access_rules(self) -> AccessRules | None:
        """The access rules of the node; None if nobody has to log in."""
        return self.authorization.doors if self.authorization else None


class RequestContext:
    """One request and the state of its answer.

    Args:
        request_id: the id from the client if it is well-formed, otherwise a new one.
        send: sends a message to the server.
        headers: further headers of the answer.

    Attributes:
        principal: the sender of the request; None without a login.
        is_long_poll: whether the request waits for new data, so that it ends with its login also as a POST.
        login: ends the request when its login does; None without a login.
        sessions: recognises the session in the cookies; None if the request has other credentials.
        socket: the messages of a WebSocket; None for other requests.
        due_s: the time of the event loop at which the answer must have begun, unless it gets more time.
        error: the error that was answered with a problem.
        is_complete: whether all of the answer was sent, or the handler of a WebSocket knows that its connection ended.
        refusal: the reason of the refusal for the access log.
        scope: the ASGI scope of the request until its route has answered; None for a WebSocket.
        scoped: delays the answer if the request has components of its own.
        reads: the reads of cubes, for the audit log.
        destination: the owner of the request.
        decided_for: the method and the path by which the owner was decided.
        middleware: the request middleware that serves it.
        state: that of the node's ASGI application, which a mounted one hides in the scope.
        wrong_password: the failed login of a request that was passed on without a user.
        cors_headers: the headers for pages of other sites, unless middleware of the application adds its own.
        create_transaction: returns the transaction for a route; None without a relational database.
        request_headers: the headers as they arrived.
        former_id: the id that log lines had before the answer brought one of the application.
        written: facts about a change of data for the audit log, such as the number of rows.
    """

    __slots__ = (
        "__weakref__",
        "_headers",
        "_send",
        "_tail",
        "cors_headers",
        "create_transaction",
        "deadline",
        "decided_for",
        "destination",
        "due_s",
        "error",
        "former_id",
        "is_complete",
        "is_long_poll",
        "login",
        "middleware",
        "principal",
        "reads",
        "refusal",
        "request_headers",
        "request_id",
        "scope",
        "scoped",
        "sessions",
        "socket",
        "state",
        "status",
        "written",
        "wrong_password",
    )

    def __init__(self, request_id: bytes, send: Send, headers: Iterable[tuple[bytes, bytes]] = ()) -> None:
        self.request_id = request_id
        self.former_id = b""
        self.request_headers: object = None
        self.status = 0
        self.is_complete = False
        self.deadline: asyncio.Timeout | None = None
        self.due_s = 0.0
        self.principal: Principal | None = None
        self.reads: list[AuditedRead] = []
        self.written: dict[str, object] | None = None
        self.is_long_poll = False
        self.login: LoginWatch | None = None
        self.sessions: Sessions | None = None
        self.socket: GuardedSocket | None = None
        self.error: Exception | None = None
        self.refusal = ""
        self._send = send
        self._headers: Iterable[tuple[bytes, bytes]] = ()
        self._tail = ((b"x-request-id", request_id), (b"x-content-type-options", b"nosniff"), *headers)
        self.destination: Destination = NODE
        self.decided_for = ("", "")
        self.middleware: RequestMiddleware | None = None
        self.state: Any = None
        self.wrong_password: UnauthenticatedError | None = None
        self.cors_headers: Sequence[tuple[bytes, bytes]] = ()
        self.create_transaction: Callable[[Scope], UnitTransaction] | None = None
        self.scope: Scope | None = None
        self.scoped: ScopedAnswer | None = None

    async def send(self, message: Message) -> None:
        """Send a message. If the request has components of its own, the message may wait until they are closed."""
        if self.scoped is not None:
            await self.scoped.send(message, self._send_now)
        else:
            await self._send_now(message)

    async def _send_now(self, message: Message) -> None:
        """Send a message at once.

        The first one gets the request id and ends the time limit for the begin of an answer.
        """
        if message["type"] == "http.response.start":
            self.status = message["status"]
            headers = self._headers = message["headers"] = [*message.get("headers", ())]
            for name, _ in headers:
                if name.lower() == b"x-request-id":
                    self.former_id = self.request_id
                    self.adopt_id(headers)
                    headers += self._tail[1:]
                    break
            else:
                headers += self._tail
            if self.cors_headers and all(name != b"access-control-allow-origin" for name, _ in headers):
                headers += self.cors_headers
            if self.deadline is not None and self.deadline.when() is not None and not self.deadline.expired():
                self.deadline.reschedule(None)
        elif message["type"] == "http.response.body" and not message.get("more_body"):
            self.is_complete = True
        await self._send(message)

    def adopt_id(self, headers: Iterable[tuple[bytes, bytes]]) -> None:
        """Use the id that the application has put into the headers of the request or of the answer."""
        given = next((value for name, value in headers if name.lower() == b"x-request-id"), b"")
        if _WELL_FORMED_ID.match(given):
            self.request_id, self._tail = given, ((b"x-request-id", given), *self._tail[1:])
            change_request_id(given.decode())

    def add_header(self, name: str, value: str) -> None:
        """Add a header to the answer, also to that of an error."""
        self._tail = (*self._tail, (name.lower().encode("latin-1"), value.encode("latin-1")))

    def request_scope(self, context: ApplicationContext, scope: Scope) -> RequestScope:
        """Return the scope with this request's own components. The first call opens it."""
        if self.scoped is None:
            components = RequestScope(context.store, context.wiring, context.binding_of)
            _give_request(components, scope, self.principal)
            self.scoped = ScopedAnswer(components)
        self.scoped.watch(scope)
        return self.scoped.components

    def defer(self, call: Callable[[], object]) -> bool:
        """Make a call when the request has succeeded. False if it has ended, or is a WebSocket without components."""
        if self.scope is not None and not self.is_complete:
            components: HandlerComponents | None = getattr(self.state, "components", None)
            if components is not None:
                components.request_scope(self.scope)
        return self.scoped is not None and self.scoped.components.defer(call)

    @property
    def is_event_stream(self) -> bool:
        """True if the answer is an event stream, which never ends by itself."""
        return any(value.startswith(b"text/event-stream") for _, value in self._headers)

    def extend(self, seconds: float | None = None) -> None:
        """Give the request more time, by default for more of its body. An answer that has begun has no limit."""
        if not self.status and self.deadline is not None and not self.deadline.expired():
            until_s = asyncio.get_running_loop().time() + (seconds or BODY_PAUSE_S)
            self.deadline.reschedule(max(self.deadline.when() or 0, self.due_s, until_s))

    def end(self) -> None:
        """Stop answering, as after a timeout."""
        if self.deadline is not None and not self.deadline.expired():
            self.deadline.reschedule(0)

    @property
    def has_login_ended(self) -> bool:
        """True if the login has ended since the request was admitted."""
        return self.login is not None and self.login.has_ended

    @property
    def is_interruptible(self) -> bool:
        """True if the request can be ended without leaving its client unsure about a change."""
        is_safe = self.scope is not None and self.scope["method"] in SAFE_METHODS
        return is_safe or self.is_long_poll or bool(self.status)

    def end_with_login(self) -> None:
        """Stop answering, because the login has ended. A change that was accepted is still made and acknowledged."""
        if self.socket is not None:
            self.socket.close()
        elif self.is_interruptible and not self.is_complete:
            self.end()

    def release(self) -> None:
        """Break the reference cycles of an answered request, whose collection would take a tenth of its time."""
        if self.is_complete:
            self._send = _refuse_late_message
            if self.scoped is not None:
                self.scoped.release_request()

    def stop_watching(self) -> None:
        """Stop checking the login."""
        if self.login is not None:
            self.login.cancel()

    def abort(self) -> None:
        """Abort the connection if the server allows it. Data that the client has not read yet is lost."""
        transport = self._transport
        if transport is not None:
            transport.abort()

    async def break_off(self, receive: Receive) -> bool:
        """Close the connection after the data that was written, which shows the client an error.

        False if the server forbids it.
        """
        transport = self._transport
        if transport is None:
            return False
        transport.close()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CLOSED_WITHIN_S):
                while (await receive())["type"] != "http.disconnect":
                    pass
        return True

    @property
    def _transport(self) -> asyncio.Transport | None:
        return getattr(getattr(self._send, "__self__", None), "transport", None)


class RequestMiddleware:
    """The outermost layer of the web server.

    Args:
        app: the application behind it.
        settings: the limits and checks.
        outer: middleware of the application that runs before the checks of host, origin and login.
    """

    def __init__(self, app: ASGIApp, settings: MiddlewareSettings, outer: Sequence[Middleware] = ()) -> None:
        self._app = app
        self._outer: ASGIApp | None = None
        for each in reversed(outer):
            self._outer = each.cls(self._outer or self._enter, *each.args, **each.kwargs)
        self._settings = settings
        self._open = settings.open_requests
        self._defects: dict[str, float] = {}
        self._time_limits = TimeLimits(settings.timeout_s)
        self._ids = random.Random()  # noqa: S311 - ids are no secrets, and `secrets` would make a system call for each

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request or WebSocket."""
        if self._settings.forwarded is not None and scope["type"] != "lifespan":
            self._settings.forwarded.apply(scope)
        if self._settings.state and scope["type"] != "lifespan":
            scope.setdefault("state", {}).update(self._settings.state)
        if scope["type"] == "http":
            await self._serve(scope, receive, send)
        elif scope["type"] == "websocket":
            await self._serve_websocket(scope, receive, send)
        else:
            await self._app(scope, receive, send)

    async def _serve(self, scope: Scope, receive: Receive, send: Send) -> None:
        started_s = time.perf_counter()
        path = routed_path(scope)  # before a router changes the scope
        headers = _read_headers(scope)
        context = self._begin(scope, headers, send)
        token = request_log_context(request_id=context.request_id.decode(), **_trace(headers))
        context.scope, context.request_headers = scope, scope["headers"]
        reference = ref(context)
        _current.set(reference)
        CURRENT_WORK.set(reference)
        caller = CURRENT_USER.get()  # a test client calls the application in its own task
        CURRENT_USER.set(None)
        self._open.add(context)
        try:
            self._decide(scope, path, headers, context)
            preflight = self._apply_cors(scope, headers, context)
            if preflight is not None:
                context.refusal = bytes(preflight.body).decode() if preflight.status_code >= 400 else ""
                await preflight(scope, receive, context.send)
                return
            self._settings.check_restored(path)
            bounded = self._limit(path if context.destination.is_node else "", headers, receive)
            with _traced(headers):
                async with asyncio.Timeout(None) as context.deadline:
                    self._time_limits.begin(context, context.deadline)
                    try:
                        if self._outer is None:
                            await self._authorize(scope, path, headers, context)
                            await self._app(scope, bounded, context.send)
                        else:
                            await self._outer(scope, bounded, context.send)
                    except BaseException as error:
                        if context.scoped is not None:
                            await context.scoped.fail(error)
                        raise
                    else:
                        if context.scoped is not None:
                            await context.scoped.finish(context._send_now, is_outermost=True)
                    finally:
                        self._time_limits.end(context)
        except ClientDisconnect:
            _logger.debug("%s %s: the client disconnected", scope["method"], _shown_path(scope))
        except Exception as error:
            context.stop_watching()
            if error is not context.error or not context.is_complete:  # unless it was answered behind middleware
                await self._fail(scope, receive, context, error, context._send_now)
            if ANSWERED in scope and context.error is error and problem_of(error).code == "INTERNAL":
                scope[ANSWERED].append(error)
                raise
        finally:
            context.stop_watching()
            CURRENT_USER.set(caller)
            context.scope = None
            self._open.discard(context)
            self._report(scope, context, time.perf_counter() - started_s)
            self._audit(scope, scope["method"], path, context)
            reset_request_log_context(token)
            context.release()

    async def _serve_websocket(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a WebSocket.

        It can change things, and any web page may open one, so `RequestGuard` always checks it.
        """
        headers = _read_headers(scope)
        context = self._begin(scope, headers, send)
        token = request_log_context(request_id=context.request_id.decode(), **_trace(headers))
        self._open.sockets.add(context)
        CURRENT_WORK.set(ref(context))
        socket = context.socket = GuardedSocket(context, receive, send)
        try:
            with _traced(headers), acting_as(None):
                async with asyncio.timeout(None) as context.deadline:
                    await (self._outer or self._enter)(scope, socket.receive, socket.send)
        except (WebSocketDisconnect, ExceptionGroup) as error:  # tasks of a handler end with a group
            if isinstance(error, ExceptionGroup) and error.split(WebSocketDisconnect)[1] is not None:
                raise
            _logger.debug("%s: the client disconnected", _shown_path(scope))
        except TimeoutError:
            if context.deadline is None or not context.deadline.expired():
                raise
            if context.is_complete and not context.has_login_ended:
                _logger.warning(
                    "%s: the handler was cancelled, because it held the stop of the server. One of its tasks noticed"
                    " the end of the connection; end the others then, for example with asyncio.TaskGroup.",
                    _shown_path(scope),
                )
        finally:
            context.stop_watching()
            context.deadline = None
            self._open.sockets.discard(context)
            reset_request_log_context(token)
            await socket.wait_closed()

    def _begin(self, scope: Scope, headers: dict[bytes, bytes], send: Send) -> RequestContext:
        context = scope[REQUEST_CONTEXT] = RequestContext(_request_id(headers, self._ids), send)
        context.middleware, context.state = self, getattr(scope.get("app"), "state", None)
        context.create_transaction = self._settings.create_transaction
        return context

    def _decide(self, scope: Scope, path: str, headers: dict[bytes, bytes], context: RequestContext) -> None:
        """Decide who owns a request, unless that is known for its present method and path."""
        asked = scope.get("method", WEBSOCKET), path
        if self._settings.owners is not None and asked != context.decided_for:
            context.destination = self._settings.owners.decide(scope, path, _text(headers.get(b"origin")))
            context.decided_for = asked

    def _apply_cors(self, scope: Scope, headers: dict[bytes, bytes], context: RequestContext) -> Response | None:
        """Return the answer to a preflight, or else note the headers that the answer needs."""
        cors, own = self._settings.cors, context.destination.cors
        if cors is None and own is None:
            return None
        origin = _text(headers.get(b"origin"))
        if own is not None and (cors is None or own.allows(origin or "")):
            cors = own
        assert cors is not None
        preflight = cors.preflight(scope)
        if preflight is None and (cors is not own or cors.allows(origin or "")):
            context.cors_headers = cors.headers(origin)
        return preflight

    async def _enter(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Check host, origin and login of a request that other middleware may have changed, and pass it on."""
        await self._pass_on(scope, receive, send, self._app, is_admitted=False)

    async def _pass_on(self, scope: Scope, receive: Receive, send: Send, app: ASGIApp, *, is_admitted: bool) -> None:
        """Give a request that has passed middleware of the application to what is behind it.

        An error is answered here, so that the middleware sees the answer. It is then raised again, as in Starlette.
        """
        headers, path, context = _read_headers(scope), routed_path(scope), scope[REQUEST_CONTEXT]
        is_admitted = is_admitted and self._stays_admitted(scope, path, headers, context)
        if scope["type"] != "http":
            if is_admitted or await self._may_open(scope, headers, context):
                await app(scope, receive, send)
            else:
                await self._refuse_websocket(scope, receive, send, context)
            return
        has_begun = False

        async def send_and_note(message: Message) -> None:
            nonlocal has_begun
            has_begun = True
            await send(message)

        try:
            if not is_admitted:
                await self._authorize(scope, path, headers, context)
            await app(scope, receive, send_and_note)
        except Exception as error:
            if not has_begun and not context.status and not isinstance(error, ClientDisconnect):
                await self._fail(scope, receive, context, error, send)
            raise

    def _stays_admitted(self, scope: Scope, path: str, headers: dict[bytes, bytes], context: RequestContext) -> bool:
        """Return whether the login still counts. It does not if middleware has led the request to the node."""
        before, asked = context.destination, scope.get("method", WEBSOCKET)
        if context.decided_for in ((asked, path), ("HEAD" if asked == "GET" else asked, path)):
            return True
        self._decide(scope, path, headers, context)
        after = context.destination
        # A guard has replaced the role only for its own route.
        return not (after.is_node or after.is_elsewhere or before.is_node or before.guards)

    async def _authorize(self, scope: Scope, path: str, headers: dict[bytes, bytes], context: RequestContext) -> None:
        """Refuse requests of foreign pages, and those without the role that the path needs."""
        self._decide(scope, path, headers, context)
        _check_port(path, context)
        if scope["method"] not in SAFE_METHODS:
            self._check(scope, headers)
        elif self._settings.readable is not None:
            self._check_read(scope, headers, self._own_rules(context) or self._settings.readable)
        if self._settings.authorization is not None:
            context.principal = await self._admit(self._settings.authorization, scope["method"], path, headers, context)

    def _own_rules(self, context: RequestContext) -> AccessRules | None:
        """Return the access rules of the application, if it owns a request."""
        return None if context.destination.is_node else self._settings.application_rules

    async def _admit(
        self,
        authorization: Authorization,
        method: str,
        path: str,
        headers: dict[bytes, bytes],
        context: RequestContext,
    ) -> Principal | None:
        """Return the sender of a request, by its credentials or the cookie of a session, and watch that login."""
        credentials, sessions = headers.get(b"authorization"), self._settings.sessions
        if not context.destination.is_node and self._settings.application_login is not None:
            note = partial(setattr, context, "wrong_password")
            authorization = self._settings.application_login.authorization_for(context.destination.guards, note)
        check = partial(admit, authorization, sessions, method, path, credentials, headers.get(b"cookie"))
        with acting_as(NoUser.APPLICATION):  # an authenticator may look the user up in a cube
            principal = await check()
        CURRENT_USER.set(principal)
        context.stop_watching()  # middleware of the application may pass a request on twice
        if principal is not None:
            if self._open.rechecks_logins or method == WEBSOCKET:
                context.login = LoginWatch(principal, check, context.end_with_login)
            context.sessions = sessions if credentials is None else None
        return principal

    async def _may_open(self, scope: Scope, headers: dict[bytes, bytes], context: RequestContext) -> bool:
        """Return whether a WebSocket may be opened. If not, the reason is in the context of the request."""
        try:
            self._decide(scope, routed_path(scope), headers, context)
            _check_port(routed_path(scope), context)
            self._settings.check_restored(routed_path(scope))
            self._check(scope, headers)
            if self._settings.authorization is not None:
                context.principal = await self._admit(
                    self._settings.authorization, WEBSOCKET, routed_path(scope), headers, context
                )
        except (UserError, FrameworkError, HTTPException) as error:
            context.error = error
            return False
        self._audit_password(scope, WEBSOCKET, context, HTTPStatus.SWITCHING_PROTOCOLS)
        return True

    async def _refuse_websocket(self, scope: Scope, receive: Receive, send: Send, context: RequestContext) -> None:
        """Answer the request for a WebSocket with a problem, or close it if the server cannot do that."""
        assert context.error is not None
        problem = problem_of(context.error)
        context.status = problem.status
        self._audit(scope, WEBSOCKET, routed_path(scope), context)
        await refuse_websocket(WebSocket(scope, receive, send), problem)

    def _limit(self, path: str, headers: dict[bytes, bytes], receive: Receive) -> Receive:
        """Refuse too large and too many requests. A body of unknown length is limited while it is read.

        The path is empty for requests of the application, for which the node's exceptions do not hold.
        """
        if len(self._open) > self._settings.requests_max:
            raise OverloadedError(self._settings.requests_max)
        encoding = _text(headers.get(b"content-encoding")) or "identity"
        if encoding.lower() != "identity" and NOT_DECODED.match(path):
            raise UnsupportedMediaTypeError("Content-Encoding", encoding, ("identity",))
        if OWN_LIMIT.match(path):
            return receive
        limit = self._settings.body_bytes_max
        length = headers.get(b"content-length", b"")
        if not length.isdigit():
            return _limit_body(receive, limit)
        if int(length) > limit:
            raise BodyTooLargeError(limit)
        return receive

    def _check_read(self, scope: Scope, headers: dict[bytes, bytes], rules: AccessRules) -> None:
        """Refuse reads under an unknown host name. Pages of other origins cannot read the answer anyway."""
        server = scope.get("server")
        try:
            self._settings.guard.check(_text(headers.get(b"host")), None, server[0] if server else None)
        except ForeignRequestError:
            if rules.needs(scope["method"], routed_path(scope)) is not ANYONE:
                raise

    def _check(self, scope: Scope, headers: dict[bytes, bytes]) -> None:
        server = scope.get("server")
        scheme = headers.get(b"authorization", b"").lstrip().lower()
        has_credentials = b"cookie" in headers or scheme.startswith(_AUTOMATIC)
        self._settings.guard.check(
            _text(headers.get(b"host")),
            _text(headers.get(b"origin")),
            server[0] if server else None,
            has_credentials=has_credentials,
            own_cors=scope[REQUEST_CONTEXT].destination.cors,
        )

    async def _fail(
        self, scope: Scope, receive: Receive, context: RequestContext, error: Exception, send: Send
    ) -> None:
        """Answer with a problem.

        If the answer has already begun, close the connection, which is the only way to show the error.
        """
        deadline, context.deadline = context.deadline, None
        if isinstance(error, TimeoutError) and deadline is not None and deadline.expired():
            if (self._open.closing or context.has_login_ended) and context.is_event_stream:
                await context._send_now({"type": "http.response.body", "body": b"", "more_body": False})
                return
            error = StoppingError() if self._open.closing else RequestTimeoutError(self._settings.timeout_s)
            if context.has_login_ended and context.is_interruptible:
                error = UnauthenticatedError("a login that has ended")
        context.error = error
        if isinstance(error, NoSuchNameError):
            access = AccessCheck(self._settings.access_rules, context.principal)
            access.limit_suggestions(error, scope["method"], routed_path(scope))
        problem = explained(problem_of(error), scope)
        if problem.code == "INTERNAL":
            record_in_span(error)  # the span ends with the answer, before the error is raised again
            self._log_defect(scope, error)
        elif _is_refusal(error):
            # The mistake of a client may quote its data, which does not belong in the log.
            context.refusal = problem.code if isinstance(error, UserError) else reason_of(error)
        else:
            _logger.warning("%s %s: %s", scope["method"], _shown_path(scope), error)
        if context.is_complete:  # by a mounted application, which raises the error again
            return
        if context.status:
            if not await context.break_off(receive):
                raise error
            return
        if problem.code == "INTERNAL":
            problem = _with_id(problem, context.request_id)
        response = await self._answer_of_application(scope, receive, error) or self._answer(scope, error, problem)
        await response(scope, _receive_disconnect, send)

    def _answer(self, scope: Scope, error: Exception, problem: Problem) -> Response:
        """Return the answer for a problem. A browser that has to log in is led to the login page."""
        if not isinstance(error, UnauthenticatedError) or self._settings.sessions is None:
            return problem.response()
        from app_framework.web.logins.browser_login import ask_for_login

        return ask_for_login(scope, problem, self._settings.sessions)

    async def _answer_of_application(self, scope: Scope, receive: Receive, error: Exception) -> Response | None:
        """Return the answer of the application's exception handler, or None if there is none or it fails itself."""
        handlers: ExceptionHandlers | None = getattr(scope[REQUEST_CONTEXT].state, HANDLERS, None)
        handler = handlers.find(error) if handlers is not None else None
        if handler is None:
            return None
        try:
            return await handler(Request(scope, receive), error)
        except Exception as failure:
            report_error(failure)
            self._log_defect(scope, failure)
            return None

    def _log_defect(self, scope: Scope, error: Exception) -> None:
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
        _logger.error("%s %s failed: %s", scope["method"], _shown_path(scope), description, exc_info=trace)

    def _report(self, scope: Scope, context: RequestContext, elapsed_s: float) -> None:
        settings, status = self._settings, context.status or UNANSWERED
        if settings.timer is not None:
            outcome = _OUTCOMES.get(status // 100, "UNKNOWN")
            settings.timer.record(elapsed_s, scope["method"], route_template(scope), str(status), outcome)
        if settings.access_log and _access.isEnabledFor(logging.INFO):
            why = f": {context.refusal}" if context.refusal and status not in REFUSALS else ""  # those are audited
            if context.former_id and context.former_id != context.request_id:
                why += f" (earlier lines have the id {context.former_id.decode()})"
            _access.info("%s %s %d %.1f ms%s", scope["method"], _shown_path(scope), status, elapsed_s * 1e3, why)

    def _audit(self, scope: Scope, method: str, path: str, context: RequestContext) -> None:
        """Write the audit log. Refused and administrative requests are in it also on a node without logins."""
        audit, status = self._settings.audit, context.status or UNANSWERED
        for read in context.reads:  # all of their rows were sent
            audit.read(_user_name(context), _client_address(scope), method, _shown_path(scope), read)
        if context.wrong_password is not None:
            self._audit_password(scope, method, context, status)
        elif status in REFUSALS:
            audit.refused(
                _user_name(context),
                _client_address(scope),
                method,
                _shown_path(scope),
                status,
                _refusal_reason(context),
            )
        elif method not in SAFE_METHODS and self._administers(method, path, context):
            audit.administered(_user_name(context), _client_address(scope), method, _shown_path(scope), status)
        elif method not in SAFE_METHODS and context.principal is not None and audit.logs_write(method, path):
            who, source = _user_name(context), _client_address(scope)
            audit.wrote(who, source, method, _shown_path(scope), status, context.written)

    def _administers(self, method: str, path: str, context: RequestContext) -> bool:
        own = self._own_rules(context)
        return self._settings.audit.administers(method, path) if own is None else own.needs(method, path) is Role.ADMIN

    def _audit_password(self, scope: Scope, method: str, context: RequestContext, status: int) -> None:
        """Write the wrong password of a request that was passed on to the audit log."""
        if (error := context.wrong_password) is not None:
            source = _client_address(scope)
            self._settings.audit.refused(error.name, source, method, _shown_path(scope), int(status), error.reason)


class BehindMiddleware:
    """The layer between the application's middleware and the routes. See `RequestMiddleware._pass_on`."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request or WebSocket."""
        if scope["type"] == "lifespan":
            await self._app(scope, receive, send)
        else:
            await scope[REQUEST_CONTEXT].middleware._pass_on(scope, receive, send, self._app, is_admitted=True)


def route_template(scope: Scope) -> str:
    """Return the path of the route (``/cubes/{cube}``), so that the number of metrics does not grow with the data."""
    included = scope.get("fastapi", {}).get("effective_route_context")
    route = included or scope.get("route")
    if route is not None:
        return str(getattr(route, "path", "UNKNOWN"))
    mounted = scope.get("root_path", "") if "endpoint" in scope else ""
    return f"{mounted}/**" if mounted else "UNKNOWN"


def _give_request(components: RequestScope, scope: Scope, principal: Principal | None) -> None:
    """Add the components that `RequestComponents` declares."""
    connection = Request(scope) if scope["type"] == "http" else HTTPConnection(scope)
    components.give("http_connection", connection)
    components.give("headers", connection.headers)
    components.give("principal", principal)
    if scope["type"] == "http":
        components.give("http_request", connection)


def _check_port(path: str, context: RequestContext) -> None:
    """Refuse a request to the main port for a path that the node reserves."""
    if context.destination.is_elsewhere:
        raise HTTPException(404, f"{path} is served on the management port (management.server.port).")


def _user_name(context: RequestContext) -> str:
    """Return the name of the logged-in user, or of the user whose password was wrong."""
    if context.principal is not None:
        return context.principal.name
    return context.error.name if isinstance(context.error, UnauthenticatedError | ForbiddenError) else ""


def _refusal_reason(context: RequestContext) -> str:
    """Return the reason of a refusal without the advice to the client."""
    if isinstance(context.error, UnauthenticatedError):
        return context.error.reason
    return str(context.error) if context.error is not None else "refused by the handler"


def _client_address(scope: Scope) -> str:
    client = scope.get("client")
    return str(client[0]) if client else ""


def _read_headers(scope: Scope) -> dict[bytes, bytes]:
    """Return the headers that the middleware reads. If a header is repeated, the first one counts."""
    headers: dict[bytes, bytes] = {}
    for name, value in scope["headers"]:
        if name in _READ_HEADERS:
            headers.setdefault(name, value)
    return headers


def _text(value: bytes | None) -> str | None:
    return value.decode("latin-1") if value is not None else None


def _request_id(headers: dict[bytes, bytes], ids: random.Random) -> bytes:
    given = headers.get(b"x-request-id")
    return given if given and _WELL_FORMED_ID.match(given) else b"%016x" % ids.getrandbits(64)


def _trace(headers: dict[bytes, bytes]) -> dict[str, str]:
    """Return the caller's trace id (W3C ``traceparent``) for the log lines of this request."""
    given = headers.get(b"traceparent")
    found = _TRACEPARENT.match(given) if given else None
    return {"trace_id": found[1].decode(), "span_id": found[2].decode()} if found else {}


def _traced(headers: dict[bytes, bytes]) -> contextlib.AbstractContextManager[None]:
    """Return a context in which messages to other nodes belong to the caller's trace."""
    given = headers.get(b"traceparent")
    return with_traceparent(given.decode("latin-1"), _text(headers.get(b"tracestate"))) if given else _UNTRACED


def _limit_body(receive: Receive, limit_bytes: int) -> Receive:
    received = 0

    async def bounded() -> Message:
        nonlocal received
        message = await receive()
        received += len(message.get("body", b""))
        if received > limit_bytes:
            raise BodyTooLargeError(limit_bytes)
        return message

    return bounded


def reason_of(error: Exception) -> str:
    """Return the first sentence of an error, without the advice to the client."""
    reason = " ".join(str(error).split()).partition(". ")[0].removesuffix(".")
    return f"{reason[:REASON_SHOWN_MAX]} …" if len(reason) > REASON_SHOWN_MAX else reason


def _is_refusal(error: Exception) -> bool:
    """Return whether an error is a refusal: a wrong request, too much load, or something that is unavailable."""
    refused = isinstance(error, UserError | ServiceUnavailableError | OverloadedError)
    return refused and not isinstance(error, StoppingError)


def _with_id(problem: Problem, request_id: bytes) -> Problem:
    return Problem(problem.code, problem.detail, facts={"request_id": request_id.decode()})


def _shown_path(scope: Scope) -> str:
    """Return the path percent-encoded as in the request, so that it cannot forge a log line."""
    raw: bytes = scope.get("raw_path") or scope["path"].encode("utf-8", "replace")
    text = raw[:PATH_SHOWN_MAX].decode("latin-1")
    if text.isascii() and text.isprintable() and " " not in text:
        return text
    return "".join(chr(byte) if 0x20 < byte < 0x7F else f"%{byte:02X}" for byte in raw[:PATH_SHOWN_MAX])


async def _refuse_late_message(message: Message) -> None:
    raise RuntimeError(f"the ASGI message {message['type']!r} was sent after the response was complete")


async def _receive_disconnect() -> Message:
    return {"type": "http.disconnect"}
