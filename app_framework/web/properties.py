"""Settings of the HTTP server, in the section ``server``."""

from __future__ import annotations

import re
from datetime import timedelta
from ipaddress import ip_network
from typing import Annotated, Literal

from pydantic import AfterValidator, model_validator

from app_framework.boot import ConfigProperties, DataSize, Duration, Field
from app_framework.boot.config.properties import HostAddress, format_size
from app_framework.errors import UserError
from app_framework.security.properties import SslProperties
from app_framework.web import defaults


class StreamsProperties(ConfigProperties):
    """Continuous queries over WebSocket."""

    max_connections: int = Field(
        default=defaults.STREAM_CONNECTIONS_MAX,
        ge=1,
        description="Maximum number of connections that follow queries, and separately of those that follow documents. "
        "Additional ones get 429 OVERLOADED.",
    )
    max_queries: int = Field(
        default=defaults.STREAM_QUERIES_MAX,
        ge=1,
        description="Maximum number of queries that one connection follows. Additional ones get OVERLOADED.",
    )
    max_message_size: DataSize = Field(
        default=format_size(defaults.STREAM_MESSAGE_BYTES_MAX),
        description="Maximum size of a client message. Larger ones get TOO_LARGE and are not read.",
    )
    patience: Duration = Field(
        default=timedelta(seconds=defaults.STREAM_SEND_TIMEOUT_S),
        description="Time for a client to receive a message; the connection is closed after it.",
    )


def _origin(value: str) -> str:
    """Return an origin as browsers send it."""
    origin = value.strip().lower()
    if origin != "*" and not _ORIGIN.fullmatch(origin):
        raise ValueError(
            f"{value!r} is not an origin: write scheme, host and port as browsers send them, such as "
            "https://shop.example, https://*.shop.example or http://localhost:*"
        )
    default_port = ":443" if origin.startswith("https:") else ":80"
    return origin.removesuffix(default_port)  # browsers leave it out


_ORIGIN = re.compile(r"[a-z][a-z0-9+.-]*://([a-z0-9*._-]+|\[[0-9a-f:.]+\])(:(\d+|\*))?")
_ANY_SITE = re.compile(r"(.*//)?[*.]+(:.*)?")


class CorsProperties(ConfigProperties):
    """Pages of other sites that may use this node (cross-origin resource sharing)."""

    allowed_origins: tuple[Annotated[str, AfterValidator(_origin)], ...] = Field(
        default=(),
        description="Origins of these pages, such as `https://shop.example`. `*` stands for a part of the host or for "
        "any port, and alone for all pages. While nobody can log in, the node's own routes serve only named sites.",
    )
    allowed_methods: tuple[str, ...] = Field(
        default=("GET", "HEAD", "POST"), description="Methods that they may use; `*` for all."
    )
    allowed_headers: tuple[str, ...] = Field(
        default=("*",), description="Request headers that they may send; `*` for all."
    )
    exposed_headers: tuple[str, ...] = Field(default=(), description="Response headers that their scripts may read.")
    allow_credentials: bool = Field(
        default=False,
        description="Whether browsers may add cookies and stored passwords to their requests. Needs named origins.",
    )
    max_age: Duration = Field(default="30m", description="How long browsers may cache these rules.")

    @model_validator(mode="after")
    def _named_if_trusted(self) -> CorsProperties:
        if self.allow_credentials and any(map(_ANY_SITE.fullmatch, self.allowed_origins)):
            raise ValueError(
                "allow-credentials would let every web page act with the passwords of your users: name the sites in "
                "allowed-origins instead of '*', or leave allow-credentials out"
            )
        return self

    def without_wildcards(self) -> CorsProperties:
        """Return these settings with only the origins that name a site."""
        named = tuple(origin for origin in self.allowed_origins if not _ANY_SITE.fullmatch(origin))
        return self.model_copy(update={"allowed_origins": named})


def _network(value: str) -> str:
    try:
        return str(ip_network(value))
    except ValueError as error:
        raise ValueError(f"{error}; write an address, or a network such as 10.0.0.0/8") from None


class ForwardedHeadersProperties(ConfigProperties):
    """Proxies that pass on the address, scheme, host and path prefix of a client in `X-Forwarded-…` headers."""

    trusted: tuple[Annotated[str, AfterValidator(_network)], ...] = Field(
        default=(),
        description="Addresses or networks of the proxies, such as `10.0.0.0/8`. Headers of all others are ignored.",
    )


class ThreadsProperties(ConfigProperties):
    """The threads in which request handlers without `async` run."""

    max: int = Field(default=40, ge=1, description="Maximum number of threads, and so of concurrent sync handlers.")
    max_queue_capacity: int = Field(
        default=200,
        ge=0,
        description="Maximum number of requests waiting for a thread. Additional ones get 429 OVERLOADED.",
    )


class ManagementServerProperties(ConfigProperties, prefix="management.server"):
    """A port of their own for the routes of the node."""

    port: int | None = Field(
        default=None,
        ge=0,
        le=65535,
        description="Port for the actuator, the Studio, cubes, databases and other nodes; 0 takes any free one. "
        "`server.port` then serves only the application and the probes. By default, both share `server.port`.",
    )
    address: HostAddress | None = Field(
        default=None, description="Address on which this port listens. Default: `server.address`."
    )

    @model_validator(mode="after")
    def _has_port(self) -> ManagementServerProperties:
        if self.address is not None and self.port is None:
            raise ValueError("an address needs a port of its own: set management.server.port")
        return self

    def beside(self, server: ServerProperties) -> tuple[str, int] | None:
        """Return address and port, or None if the node shares the port of the application.

        Raises:
            UserError: if that port would have to listen on two addresses.
        """
        address = self.address or server.address
        if self.port is None or (self.port and (address, self.port) == (server.address, server.port)):
            return None
        if self.port and self.port == server.port:
            raise UserError(
                f"management.server.port and server.port are both {self.port}, with different addresses. Choose "
                "another management.server.port"
            )
        return address, self.port


def _check_certificate_is_used(ssl: SslProperties) -> SslProperties:
    """Refuse a leftover ``false``, as in a shared file, with which a node would ignore its certificate."""
    if ssl.certificate is not None and not ssl.enabled:
        raise ValueError(
            "has a certificate, but server.ssl.enabled is false, so the node would speak plain HTTP. Remove "
            "server.ssl.enabled, or set it to true"
        )
    return ssl


class ServerProperties(ConfigProperties, prefix="server"):
    """The HTTP server of this node."""

    enabled: bool = Field(
        default=True,
        description="Whether to listen on a port. If not, the application answers only in the process, or through an "
        "external ASGI server.",
    )
    address: HostAddress = Field(
        default="127.0.0.1",
        description="Address to listen on; `::` stands for all, of IPv4 and IPv6. Anything but loopback needs users or "
        "tokens; without, it is 127.0.0.1. With them, it needs `server.ssl.certificate` or "
        "`server.ssl.enabled: false`.",
    )
    port: int = Field(default=defaults.PORT, ge=0, le=65535, description="Port to listen on; 0 takes any free one.")
    allowed_hosts: tuple[str, ...] = Field(
        default=(),
        description="Additional names or addresses of this node, with or without a port, such as the `Host` "
        "that a proxy "
        "passes on. Loopback names and its own name are always allowed. Requests that change something answer 403 "
        "under other names and from pages of other origins. Without users or tokens, reads under other names answer "
        "403 too, except health.",
    )
    ssl: Annotated[SslProperties, AfterValidator(_check_certificate_is_used)] = Field(
        default_factory=SslProperties, description="HTTPS."
    )
    cors: CorsProperties = Field(
        default_factory=CorsProperties, description="Pages of other sites that may use this node."
    )
    forwarded_headers: ForwardedHeadersProperties = Field(
        default_factory=ForwardedHeadersProperties, description="Proxies in front of this node."
    )
    max_body_size: DataSize = Field(
        default="16MB", description="Maximum size of a request body. Larger ones get 413 TOO_LARGE."
    )
    max_unpacked_size: DataSize | None = Field(
        default=None,
        description="Maximum uncompressed size of a body in a compressed format such as Parquet. Larger ones are "
        "rejected. Default: 16 times `server.max-body-size`.",
    )
    max_header_size: DataSize = Field(
        default="64KB",
        description="Maximum size of the request line and headers. Larger requests get 431.",
    )
    header_timeout: Duration = Field(
        default=timedelta(seconds=defaults.HEADER_TIMEOUT_S),
        description="Timeout for receiving the request headers. Slower requests get 408.",
    )
    request_timeout: Duration = Field(
        default="2m", description="Timeout for starting a response. Slower requests get 504 TIMEOUT; 0 sets no limit."
    )
    keep_alive: Duration = Field(
        default=timedelta(seconds=defaults.KEEP_ALIVE_S), description="How long an idle connection is kept open."
    )
    max_requests: int = Field(
        default=1000, ge=1, description="Maximum number of concurrent requests. Additional ones get 429 OVERLOADED."
    )
    threads: ThreadsProperties = Field(
        default_factory=ThreadsProperties, description="Threads for request handlers without `async`."
    )
    shutdown: Literal["graceful", "immediate"] = Field(
        default="graceful",
        description="Whether in-flight requests may finish at shutdown, as long as "
        "app.lifecycle.timeout-per-phase allows.",
    )
    answer_cache: DataSize = Field(
        default="64MB",
        description="Size of the query response cache. With 0, only concurrent identical queries share a response.",
    )
    access_log: bool = Field(default=True, description="Whether to log one line per request.")
    telemetry: bool = Field(
        default=False,
        description="Whether FastAPI reports spans and metrics of requests to the OpenTelemetry providers that the "
        "program set.",
    )
    docs: bool = Field(default=True, description="Whether the node serves its /docs and /openapi.json.")
    streams: StreamsProperties = Field(
        default_factory=StreamsProperties, description="Continuous queries: `WS /cubes/{cube}/stream`."
    )
