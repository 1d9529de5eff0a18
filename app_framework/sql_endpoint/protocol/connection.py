"""One connection of the PostgreSQL protocol: login, then statements until the client leaves."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import ssl
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from types import MappingProxyType
from typing import Protocol, runtime_checkable

import pyarrow as pa

from app_framework.sql_endpoint import defaults
from app_framework.sql_endpoint.errors import (
    INTERRUPTED,
    PROTOCOL_VIOLATION,
    STOPPING,
    SYNTAX_ERROR,
    UNSUPPORTED,
    SqlError,
)
from app_framework.sql_endpoint.limits.statements import SHORT_CHARS, TOKEN_BYTES, check_command, memory_of
from app_framework.sql_endpoint.protocol import messages
from app_framework.sql_endpoint.protocol.client_stream import ClientStream, StreamLimits
from app_framework.sql_endpoint.protocol.commands import read_command
from app_framework.sql_endpoint.protocol.cursors import ResultMemory
from app_framework.sql_endpoint.protocol.failures import error_fields, sql_error_of
from app_framework.sql_endpoint.protocol.messages import MessageReader
from app_framework.sql_endpoint.protocol.parameters import parameter_value
from app_framework.sql_endpoint.protocol.password_exchange import PasswordExchange
from app_framework.sql_endpoint.protocol.rows import TEXT_FORMAT, row_messages
from app_framework.sql_endpoint.protocol.session import CommandResult, ParsedCommand, Portal, SessionLimits, SqlSession
from app_framework.sql_endpoint.protocol.session_commands import SESSION_COMMANDS
from app_framework.sql_endpoint.protocol.startup import CancelRequest, Startup, read_startup
from app_framework.sql_endpoint.settings import REPORTED, ConnectionSettings, name_zone
from app_framework.sql_endpoint.statement import StatementReader
from app_framework.sql_endpoint.syntax.script import SqlText

SHORT_ROWS = 1000
"""The most rows that are converted on the event loop, because a thread would take longer."""
SHORT_BYTES = 1_000_000

_COUNTED = frozenset({"SELECT", "FETCH", "COPY"})
"""The commands that report the number of rows to the client."""


class Login(Protocol):
    """Decides who may connect."""

    async def reader(self, startup: Startup, client: PasswordExchange) -> StatementReader:
        """Authenticate a client, and return the reader of statements with the rights of its user.

        Args:
            startup: the names of the user and the database.
            client: asks for the password, if one is needed.

        Raises:
            SqlError, ForbiddenError, TooManyAttemptsError: the user may not connect.
        """


@runtime_checkable
class WatchedReader(Protocol):
    """A reader of statements whose user's login can end while the connection is open."""

    def watch_login(self, on_end: Callable[[], None]) -> None:
        """Call a function when the login has ended, unless the reader is closed before."""


class ConnectionList(Protocol):
    """The connections of a server."""

    @property
    def tls(self) -> ssl.SSLContext | None:
        """The certificate of the server, None without encryption."""

    def admit(self, connection: SqlConnection) -> None:
        """Count a connection whose user has logged in.

        Raises:
            SqlError: there are too many.
        """

    def cancel(self, request: CancelRequest) -> None:
        """Cancel the present statement of the connection that has a key."""


@dataclass(frozen=True, slots=True)
class ConnectionSetup:
    """The parts that all connections of a server share."""

    login: Login
    memory: ResultMemory
    limits: SessionLimits = field(default_factory=SessionLimits)
    stream_limits: StreamLimits = field(default_factory=StreamLimits)
    login_timeout_s: float = defaults.LOGIN_TIMEOUT_S  # the time until a user must have logged in
    # Records the seconds of a statement, and `SUCCESS` or `ERROR`.
    record: Callable[[float, str], None] = lambda _seconds, _outcome: None


class SqlConnection:
    """Handles the messages of one client.

    Args:
        setup: what all connections share.
        reader: what the client sends.
        writer: what it receives.
        connections: the connections of the server.

    Attributes:
        key: the process number and the secret with which the client can cancel its statements.
        is_idle: whether the last statement is answered, and no further one has come.
    """

    def __init__(
        self,
        setup: ConnectionSetup,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        connections: ConnectionList,
    ) -> None:
        self.key = CancelRequest(secrets.randbits(31), secrets.token_bytes(4))
        self.is_idle = False
        self._stream = ClientStream(reader, writer, setup.stream_limits)
        self._setup = setup
        self._connections = connections
        self._reader: StatementReader | None = None  # once a user has logged in
        self._session: SqlSession
        self._reported: Mapping[str, str] = {}
        self._waits_for_sync = False  # after an error, the next messages of the client belong to the same request
        self._wait: asyncio.Timeout | None = None  # while the next message is awaited
        self._work: asyncio.Timeout | None = None  # while a message is handled
        self._interruption: SqlError | None = None  # the reason to end the present statement
        self._end: SqlError | None = None  # the reason to end the connection
        self._has_left = False
        self._has_login_ended = False

    async def serve(self) -> None:
        """Serve the client until it leaves."""
        with contextlib.suppress(ConnectionError, asyncio.IncompleteReadError, ssl.SSLError):
            try:
                if await self._log_in():
                    await self._handle_messages()
            except SqlError as error:
                self._stream.send(messages.error_response(error_fields(error, "FATAL")))
                await self._stream.flush()
                if error is not self._end:
                    await self._stream.drop_rest()
            finally:
                if self._reader is not None:
                    self._reader.close()
            await self._stream.close()

    def abort(self) -> None:
        """Close the connection at once."""
        self._stream.abort()

    def leave(self) -> None:
        """End the present statement, because the client has left. Further ones do not begin."""
        self._has_left = True
        self.interrupt(SqlError("The client has left.", INTERRUPTED))

    def interrupt(self, reason: SqlError) -> None:
        """End the present statement, if there is one."""
        if self._work is not None and not self._work.expired():
            self._interruption = reason
            self._work.reschedule(0)

    def end(self, *, at_once: bool = False) -> None:
        """End the connection, when its present statement is answered or at once."""
        self._end = self._end or SqlError("The node is stopping.", STOPPING, "Connect again.")
        if at_once:
            self.interrupt(self._end)
        if self._wait is not None and not self._wait.expired() and (self.is_idle or at_once):
            self._wait.reschedule(0)

    def _end_with_login(self) -> None:
        """End the connection at once. A client that does not read the reason is cut off with the next call."""
        if self._has_login_ended:
            self.abort()
            return
        self._has_login_ended = True
        ended = "The login has ended: its token has expired, the user has logged out, or the rights have changed."
        self._end = SqlError(ended, "28000", "Log in again.")
        self.end(at_once=True)

    async def _log_in(self) -> bool:
        """Let a user log in. False if the client only wanted to cancel a statement.

        Raises:
            SqlError: the user may not connect.
        """
        timeout_s = self._setup.login_timeout_s
        try:
            async with asyncio.timeout(timeout_s) as self._wait:
                startup = await read_startup(self._stream, self._connections.tls)
                if isinstance(startup, CancelRequest):
                    self._connections.cancel(startup)
                    return False
                self._reader = await self._setup.login.reader(startup, PasswordExchange(self._stream))
        except TimeoutError:
            late = SqlError(f"The login took longer than {timeout_s:g} s (sql-endpoint.login-timeout).", INTERRUPTED)
            raise self._end or late from None
        except Exception as error:
            if isinstance(error, ConnectionError | EOFError | ssl.SSLError):
                raise
            raise sql_error_of(error) from error
        self._connections.admit(self)
        self._wait = None
        if isinstance(self._reader, WatchedReader):
            self._reader.watch_login(self._end_with_login)
        settings = ConnectionSettings(startup.settings, startup.user)
        self._session = SqlSession(self._reader, settings, self._setup.memory, self._setup.limits)
        self._stream.send(messages.AUTHENTICATION_OK, messages.backend_key(self.key.process, self.key.secret))
        return True

    async def _handle_messages(self) -> None:
        await self._get_ready()
        while True:
            kind, body = await self._receive()
            if kind == b"X":
                return
            if kind == b"S":
                self._waits_for_sync = False
                self._session.close_portals()
                await self._get_ready()
            elif not self._waits_for_sync and kind not in _COPY_FROM_CLIENT:
                await self._handle_message(kind, MessageReader(body))
                await self._stream.send_much(b"")  # a client may ask for descriptions without ever reading them

    async def _receive(self) -> tuple[bytes, bytes]:
        if self._end is not None and (self.is_idle or self._has_login_ended):
            raise self._end
        try:
            async with asyncio.timeout(None) as self._wait:
                message = await self._stream.receive()
        except TimeoutError:
            assert self._end is not None, "only the end of the connection sets a time limit"
            raise self._end from None
        if self._has_left:
            raise ConnectionResetError("the client has left")
        self._wait = None
        self.is_idle = False
        return message

    async def _handle_message(self, kind: bytes, message: MessageReader) -> None:
        """Handle a message, and respond with an error if that fails."""
        self._interruption = None
        try:
            async with asyncio.timeout(self._session.settings.timeout_s) as self._work:
                await self._HANDLERS[kind](self, message)
        except ConnectionError, asyncio.IncompleteReadError:
            raise
        except Exception as failure:
            await self._report(failure)
            self._waits_for_sync = kind != b"Q"
        finally:
            self._work = None
        if kind == b"Q":
            self._session.close_portals()
            await self._get_ready()

    async def _report(self, failure: Exception) -> None:
        """Report to the client why its statement has failed.

        Raises:
            SqlError: the connection ends.
        """
        is_late = self._work is not None and self._work.expired()
        error = self._interruption or _build_timeout_error(self._session.settings) if is_late else sql_error_of(failure)
        if error is self._end:
            raise error from None
        self._session.fail()
        self._stream.send(messages.error_response(error_fields(error)))
        await self._stream.flush()

    async def _get_ready(self) -> None:
        """Report changed settings to the client, and that it can send its next statement."""
        settings = self._session.settings
        if self._reported is not settings.snapshot():
            for name in REPORTED:
                if self._reported.get(name.lower()) != settings[name.lower()]:
                    self._stream.send(messages.parameter_status(name, settings[name.lower()]))
            self._reported = settings.snapshot()
        self._stream.send(messages.ready_for_query(self._session.status))
        self.is_idle = True
        await self._stream.flush()

    # Simple queries

    async def _query(self, message: MessageReader) -> None:
        """Run the statements of a text one after the other, until one fails."""
        texts = await self._statements(message.text())
        if not texts:
            self._stream.send(messages.EMPTY_QUERY)
        for number, text in enumerate(texts):
            if number:
                await asyncio.sleep(0)  # commands such as SET never wait, so other clients would not get their turn
            command = await read_command(self._session, text)
            if command.parameters:
                raise SqlError("A simple query has no parameters.", "42P02", "Prepare the statement.")
            portal = Portal(command, (), [TEXT_FORMAT] * len(command.columns or ()))
            await self._run(portal, describes=True)

    async def _statements(self, sql: str, types: int = 0) -> list[SqlText]:
        """Return the statements of a text, whose memory is counted as long as the connection keeps any of them."""
        split = self._setup.limits.statement.split
        texts = split(sql) if len(sql) <= SHORT_CHARS else await asyncio.to_thread(split, sql)
        if len(sql) > SHORT_CHARS:
            for text in texts:
                if text.first_word in SESSION_COMMANDS:
                    check_command(text)
        size = len(sql) + TOKEN_BYTES * (types + sum(len(text.spans) for text in texts))
        if size <= SHORT_CHARS:  # ROLLBACK and DEALLOCATE have to work when the memory is used up
            return texts
        reservation = self._setup.memory.reserve(size)
        return [replace(text, reservation=reservation) for text in texts]

    # Extended queries

    async def _parse(self, message: MessageReader) -> None:
        name = message.text()
        sql = message.text()
        types = [message.int32() for _ in range(message.int16())]
        if not name:
            self._session.statements.pop(name, None)
        texts = await self._statements(sql, len(types))
        if len(texts) > 1:
            raise SqlError("A prepared statement is a single one.", SYNTAX_ERROR, position=texts[1].begins + 1)
        command = await read_command(self._session, texts[0], types) if texts else EMPTY
        self._session.add_statement(name, command)
        self._stream.send(messages.PARSE_COMPLETE)

    async def _bind(self, message: MessageReader) -> None:
        name = message.text()
        command = self._session.statement(message.text())
        value_formats = message.int16s()
        values = [message.value() for _ in range(message.int16())]
        if len(values) != len(command.parameters):
            wanted = f"{len(command.parameters)} parameters, and not {len(values)}"
            raise SqlError(f"The prepared statement has {wanted}.", PROTOCOL_VIOLATION)
        size = sum(len(value) for value in values if value is not None)
        self._setup.limits.statement.check_size(size, "The parameters have")

        def read() -> tuple[list[object], int]:
            typed = zip(values, command.parameters, _expand_formats(value_formats, len(values)), strict=True)
            found = [
                None if raw is None else parameter_value(raw, oid, is_binary=bool(form)) for raw, oid, form in typed
            ]
            return found, memory_of(found)

        arguments, needed = read() if size <= SHORT_CHARS else await asyncio.to_thread(read)
        reservation = self._setup.memory.reserve(needed) if needed > SHORT_CHARS else None
        formats = _expand_formats(message.int16s(), len(command.columns or ()))
        self._session.add_portal(name, Portal(command, arguments, formats, reservation=reservation))
        self._stream.send(messages.BIND_COMPLETE)

    async def _describe(self, message: MessageReader) -> None:
        kind = message.take(1)
        name = message.text()
        if kind == b"S":
            command = self._session.statement(name)
            formats: Sequence[int] = [TEXT_FORMAT] * len(command.columns or ())
            self._stream.send(messages.parameter_description(command.parameters))
        else:
            portal = self._session.portal(name)
            command = portal.command
            formats = portal.formats
        self._stream.send(_description(command, formats))

    async def _execute(self, message: MessageReader) -> None:
        portal = self._session.portal(message.text())
        await self._run(portal, message.int32())

    async def _close(self, message: MessageReader) -> None:
        kind = message.take(1)
        name = message.text()
        if kind == b"S":
            self._session.statements.pop(name, None)
        else:
            self._session.portals.pop(name, None)
        self._stream.send(messages.CLOSE_COMPLETE)

    async def _flush(self, _message: MessageReader) -> None:
        await self._stream.flush()

    async def _refuse(self, _message: MessageReader) -> None:
        raise SqlError("Functions are called with SELECT here.", UNSUPPORTED)

    # Responses

    async def _run(self, portal: Portal, rows_max: int = 0, *, describes: bool = False) -> None:
        """Run the command of a portal if that is still to do, and send its rows.

        Args:
            portal: the portal.
            rows_max: the most rows to send; 0 for all.
            describes: whether to send the columns first.
        """
        if portal.command is EMPTY:
            self._stream.send(messages.EMPTY_QUERY)
            return
        began_s = time.perf_counter()
        outcome = "ERROR"
        try:
            await self._session.run(portal)
            if describes and portal.command.columns is not None and portal.command.copy is None:
                self._stream.send(_description(portal.command, portal.formats))
            end = await self._send_result(portal, rows_max)
            outcome = "SUCCESS"
        finally:
            self._setup.record(time.perf_counter() - began_s, outcome)
        while self._session.warnings:
            warning = SqlError(self._session.warnings.pop(), "01000")
            self._stream.send(messages.notice_response(error_fields(warning, "WARNING")))
        self._stream.send(end)

    async def _send_result(self, portal: Portal, rows_max: int) -> bytes:
        """Send the next rows of a portal, and return the message for their end."""
        if portal.cursor is None:
            return messages.command_complete(portal.tag)
        zone = name_zone(self._session.settings["timezone"])
        rows = portal.cursor.next(rows_max if rows_max > 0 else None)
        if portal.command.copy is not None:
            self._stream.send(messages.copy_response(rows.num_columns, portal.command.copy.code))
            await self._send_rows(portal.command.copy.messages(rows, zone), rows)
            self._stream.send(messages.COPY_DONE)
        else:
            await self._send_rows(row_messages(rows, portal.formats, zone), rows)
        if rows_max > 0 and not portal.cursor.is_at_end:
            return messages.PORTAL_SUSPENDED
        return messages.command_complete(f"{portal.tag} {rows.num_rows}" if portal.tag in _COUNTED else portal.tag)

    async def _send_rows(self, parts: Iterator[bytes | memoryview], rows: pa.Table) -> None:
        """Send rows. Threads convert many of them, so that the event loop can serve others."""
        if rows.num_rows <= SHORT_ROWS and rows.nbytes <= SHORT_BYTES:
            for part in parts:
                await self._stream.send_much(part)
            return
        convert = partial(asyncio.get_running_loop().run_in_executor, None, lambda: next(parts, b""))
        following = convert()
        try:
            while part := await following:
                following = convert()  # while this part is sent
                await self._stream.send_much(part)
        finally:
            following.cancel()

    _HANDLERS: Mapping[bytes, Callable[[SqlConnection, MessageReader], Awaitable[None]]] = MappingProxyType(
        {
            b"Q": _query,
            b"P": _parse,
            b"B": _bind,
            b"D": _describe,
            b"E": _execute,
            b"C": _close,
            b"H": _flush,
            b"F": _refuse,
            b"p": _refuse,
        }
    )


async def _nothing(_: Sequence[object]) -> CommandResult:
    return CommandResult("")


EMPTY = ParsedCommand(_nothing)
"""The command of an empty text."""

_COPY_FROM_CLIENT = frozenset({b"d", b"c", b"f"})
"""Messages that a client sends after `COPY … FROM`, before it knows that it was refused."""


def _description(command: ParsedCommand, formats: Sequence[int]) -> bytes:
    if command.columns is None or command.copy is not None:
        return messages.NO_DATA
    return messages.row_description(command.columns, formats)


def _expand_formats(given: Sequence[int], count: int) -> Sequence[int]:
    """Return the format of each value. None means text for all, and a single one holds for all."""
    if len(given) <= 1:
        return list(given or [TEXT_FORMAT]) * count
    if len(given) != count:
        raise messages.malformed()
    return given


def _build_timeout_error(settings: ConnectionSettings) -> SqlError:
    limit = f"statement_timeout ({settings['statement_timeout']})"
    return SqlError(f"The statement took longer than {limit}.", INTERRUPTED)
