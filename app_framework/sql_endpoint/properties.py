"""Settings of the SQL endpoint, in the section ``sql-endpoint``."""

from __future__ import annotations

from datetime import timedelta
from typing import Literal

from app_framework.boot import ConfigProperties, DataSize, Duration, Field
from app_framework.boot.config.properties import HostAddress, format_size
from app_framework.security.properties import SslProperties
from app_framework.security.tls import TlsFiles
from app_framework.sql_endpoint import defaults

SECTION = "sql-endpoint"

AuthenticationMethod = Literal["auto", "scram-sha-256", "password"]


class SqlEndpointProperties(ConfigProperties, prefix=SECTION):
    """The server of the PostgreSQL protocol, for tools that speak SQL."""

    enabled: bool | None = Field(
        default=None,
        description="Whether to listen. Unless set, a node listens if the starter `sql-endpoint` is installed or this "
        "section has any other property.",
    )
    address: HostAddress | None = Field(
        default=None,
        description="Address to listen on. Unless set, that of `server.address`. Anything but loopback needs users or "
        "tokens; without, it is 127.0.0.1.",
    )
    port: int = Field(
        default=defaults.PORT,
        ge=0,
        le=65535,
        description="Port to listen on; 0 takes any free one. Unless set, a free port is used if 5432 is taken.",
    )
    ssl: SslProperties | None = Field(
        default=None,
        description="Certificate. Unless set, that of `server.ssl`. Other machines cannot log in without one.",
    )
    authentication: AuthenticationMethod = Field(
        default="auto",
        description="How clients send their passwords. `auto` uses SCRAM where the stored secret allows it, and clear "
        "text otherwise. `scram-sha-256` never asks for clear text, and `password` always does.",
    )
    max_connections: int = Field(
        default=defaults.CONNECTIONS_MAX,
        ge=1,
        description="Most connected users; a further one is refused with SQLSTATE 53300.",
    )
    login_timeout: Duration = Field(
        default=timedelta(seconds=defaults.LOGIN_TIMEOUT_S), description="Time in which a client must have logged in."
    )
    max_message_size: DataSize = Field(
        default=format_size(defaults.MESSAGE_BYTES_MAX),
        description="Largest message of a client, such as a statement with its parameters.",
    )
    max_buffered_size: DataSize = Field(
        default="1GB",
        description="Most memory of all prepared statements, and of all answers that clients have not read "
        "completely, cursors included; a further one is refused with SQLSTATE 53200.",
    )
    max_statement_size: DataSize = Field(
        default=format_size(defaults.STATEMENT_BYTES_MAX),
        gt=0,
        description="Largest text of a statement, and largest size of its parameters. Also for `/sql`.",
    )
    max_statement_tokens: int = Field(
        default=defaults.STATEMENT_TOKENS_MAX,
        ge=1,
        description="Most words, values and signs of a statement. A value in a list counts twice, with its comma, "
        "and so does a value of a parameter. Also for `/sql`.",
    )
    max_result_size: DataSize = Field(
        default=format_size(defaults.RESULT_BYTES_MAX),
        gt=0,
        description="Largest result of a statement. Also for `/sql`.",
    )
    statement_timeout: Duration = Field(
        default=timedelta(seconds=defaults.STATEMENT_TIMEOUT_S),
        gt=timedelta(0),
        description="Time after which a statement is cancelled. A client can set a shorter `statement_timeout`. Also "
        "for `/sql`. Each of its queries to a cube also has `database.query-timeout`.",
    )
    max_statements: int = Field(
        default=defaults.STATEMENTS_MAX, ge=1, description="Most prepared statements of a connection."
    )
    max_cursors: int = Field(default=defaults.CURSORS_MAX, ge=1, description="Most open cursors of a connection.")
    patience: Duration = Field(
        default=timedelta(seconds=defaults.SEND_TIMEOUT_S),
        description="Time for a client to receive a part of an answer; the connection is closed after it.",
    )

    @property
    def own_tls(self) -> TlsFiles | None:
        """The files of its own certificate."""
        return self.ssl.files(f"{SECTION}.ssl") if self.ssl is not None and self.ssl.is_on else None

    def tls(self, shared: SslProperties) -> TlsFiles | None:
        """Return the files of the certificate: its own, or that of the HTTP server."""
        if self.ssl is not None:
            return self.own_tls
        return shared.files() if shared.is_on else None
