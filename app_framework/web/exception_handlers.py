"""Functions of the application that handle the errors of its request handlers.

@exception_handler(OutOfStockError, status=409)
def out_of_stock(error: OutOfStockError) -> str:
    return f"{error.article} is sold out"          # becomes the detail of the problem that the client receives
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

from app_framework._internal.wrong_names import explain_arguments
from app_framework.boot.autowiring.annotations import read_signature
from app_framework.boot.decorators import FunctionMarker, mark, marked_attributes, markers_of
from app_framework.boot.origin import describe, locate
from app_framework.errors import FrameworkError, UserError

if TYPE_CHECKING:
    from starlette.requests import HTTPConnection
    from starlette.responses import Response

    from app_framework.boot import ApplicationContext

F = TypeVar("F", bound=Callable[..., Any])
Handler: TypeAlias = "Callable[[Any, Exception], Coroutine[Any, Any, Response]]"

WEBSOCKET_FAILED = 1011
"""The code with which a WebSocket is closed after an error (RFC 6455)."""


@dataclass(frozen=True, slots=True)
class ExceptionHandlerMarker(FunctionMarker):
    """The arguments of `@exception_handler`."""

    decorator = "@exception_handler"

    errors: tuple[type[Exception], ...]
    status: int
    code: str


@dataclass(eq=False)
class DuplicateExceptionHandlerError(UserError):
    """Raised when two exception handlers are for the same type of error."""

    error: type[Exception]  # the type
    handlers: tuple[object, object]  # the two functions

    def __str__(self) -> str:
        first, second = (f"{describe(handler)} ({locate(handler)})" for handler in self.handlers)
        return f"{first} and {second} both handle {describe(self.error)}; remove one, or let it handle a subclass"


@explain_arguments
def exception_handler(*errors: type[Exception], status: int = 500, code: str = "") -> Callable[[F], F]:
    """Mark a function, or a method of a component, that handles errors of these types and their subclasses.

    It takes the error, or the request and the error, and may be `async`. It returns a response, or what the client's
    problem details need: a text is the `detail`, a mapping has any fields, and None stands for the text of the error.

    Args:
        *errors: the types. For each error the handler of its closest class is used.
        status: the HTTP status of the problem.
        code: the code of the problem, such as ``OUT_OF_STOCK``; by default that of the status.

    Raises:
        TypeError: when an argument is not a type of error, or the function takes other parameters.
    """
    if not errors or not all(
        isinstance(error_type, type) and issubclass(error_type, Exception) for error_type in errors
    ):
        raise TypeError("@exception_handler needs the types of the errors: @exception_handler(OutOfStockError)")

    def decorate(function: F) -> F:
        names = [name for name in read_signature(function).parameters if name != "self"]
        if len(names) not in (1, 2):
            raise TypeError(f"{describe(function)} must take the error, or the request and the error, not {names}")
        return mark(function, ExceptionHandlerMarker(errors, status, code))

    return decorate


class ExceptionHandlers:
    """The exception handlers of one application, by type of error.

    Args:
        context: the running application.

    Raises:
        DuplicateExceptionHandlerError: when two handlers are for the same type.
    """

    def __init__(self, context: ApplicationContext) -> None:
        self.by_type: dict[type[Exception], Handler] = {}
        found: dict[type[Exception], object] = {}
        for function, marked in _find_marked_functions(context):
            for error in marked.errors:
                if error in found:
                    raise DuplicateExceptionHandlerError(error, (found[error], function))
                found[error], self.by_type[error] = function, _make_handler(function, marked)

    def find(self, error: Exception) -> Handler | None:
        """Return the handler of the closest class of an error. The framework handles its own errors by itself."""
        from starlette.exceptions import HTTPException

        for cls in type(error).__mro__:
            if cls in self.by_type:
                return self.by_type[cls]
            if cls in (UserError, FrameworkError, HTTPException):
                return None
        return None


def _find_marked_functions(context: ApplicationContext) -> Iterator[tuple[Callable[..., Any], ExceptionHandlerMarker]]:
    """Yield the marked functions among the sources, and the marked methods of components."""
    created = set(context.wiring.order)
    for definition in context.definitions.values():
        if definition.name not in created:
            continue
        value = context.store.get(definition.name)
        if inspect.isfunction(value):
            yield from ((value, marker) for marker in markers_of(value) if isinstance(marker, ExceptionHandlerMarker))
        for name, marked in marked_attributes(type(value), ExceptionHandlerMarker):
            yield getattr(value, name), marked


def _make_handler(function: Callable[..., Any], marked: ExceptionHandlerMarker) -> Handler:
    """Return a function that calls a handler with the parameters that it takes, and completes its response."""
    takes_request = len(read_signature(function).parameters) == 2

    async def handle(connection: HTTPConnection, error: Exception) -> Response:
        from starlette.concurrency import run_in_threadpool
        from starlette.exceptions import WebSocketException
        from starlette.websockets import WebSocket, WebSocketState

        arguments = (connection, error) if takes_request else (error,)
        if inspect.iscoroutinefunction(function):
            result = await function(*arguments)
        else:
            result = await run_in_threadpool(function, *arguments)
        if isinstance(connection, WebSocket) and connection.application_state is not WebSocketState.CONNECTING:
            raise WebSocketException(WEBSOCKET_FAILED) from error  # it is open, so no response can be sent
        return _make_response(result, error, marked)

    return handle


def _make_response(answered: object, error: Exception, marked: ExceptionHandlerMarker) -> Response:
    """Return the response for what a handler returned.

    Raises:
        TypeError: when it returned something else than a response, a text, a mapping or None.
    """
    from starlette.responses import Response

    from app_framework.web.problems import Problem, code_of_status

    if isinstance(answered, Response):
        return answered
    if answered is None or isinstance(answered, str):
        answered = {"detail": answered or str(error)}
    if not isinstance(answered, Mapping):
        raise TypeError(f"an exception handler returned {type(answered).__name__}, not a response, a text or a mapping")
    status = int(answered.get("status", marked.status))
    detail = str(answered.get("detail", "") or error)
    return Problem(marked.code or code_of_status(status), detail, facts=answered, status=status).response()
