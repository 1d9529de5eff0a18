"""The settings of a nats-server, and the configuration file created from them.

The file is written as JSON, which nats-server can read. Names with quotes or braces are therefore safe.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from app_framework.messaging import defaults
from app_framework.messaging.credentials import NatsCredentials
from app_framework.messaging.server_binary import is_older
from app_framework.security.tls import TlsFiles

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}\Z")
_ADDRESS = re.compile(r"(\[[0-9A-Fa-f:.%]+\]|[A-Za-z0-9._-]+):(\d{1,5})\Z")
_ANY_ADDRESS = {"0.0.0.0": "127.0.0.1", "::": "[::1]"}  # noqa: S104 address to connect to, by address to listen on


@dataclass(frozen=True, slots=True)
class NatsServerSettings:
    """The settings of a nats-server: its name, addresses, storage and cluster.

    Args:
        name: the name of the server. With JetStream, another server must never get the same name.
        directory: its own folder, for configuration, log, lock and store.
        credentials: the users, which are the same on every server of the cluster.
        cluster_name: the name of the cluster; None for a single server.
        host: the address to listen on for clients and routes.
        client_port: the port for clients; 0 for a free one, which is then reused.
        route_port: the port for the other servers of the cluster.
        routes: the addresses of other servers, ``host:port``. With JetStream, their number decides the size of the
            first quorum.
        route_host: the address to listen on for routes, if it differs from `host`.
        route_advertise: the address ``host:port`` that other servers use, if they cannot use the one that it listens
            on.
        jetstream: whether the server stores streams.
        tags: the tags that placements of streams can require.
        message_bytes_max: the maximum size of a message, including headers.
        pending_bytes_max: the maximum size of data waiting for a slow client, after which it is disconnected.
        store_bytes_max: the maximum size of streams on disk.
        stream_bytes: the further room on disk that the streams of the application reserve.
        memory_bytes_max: the maximum size of streams in memory.
        connections_max: the maximum number of clients.
        route_tls: the files with which servers encrypt routes and identify each other; None for routes in plain.
    """

    name: str
    directory: Path
    credentials: NatsCredentials
    cluster_name: str | None = None
    host: str = "127.0.0.1"
    client_port: int = 0
    route_port: int = 0
    routes: tuple[str, ...] = ()
    route_host: str = ""
    route_advertise: str = ""
    jetstream: bool = False
    tags: tuple[str, ...] = ()
    message_bytes_max: int = defaults.NATS_MESSAGE_BYTES_MAX
    pending_bytes_max: int = 128 << 20
    store_bytes_max: int = 2 << 30
    stream_bytes: int = 0
    memory_bytes_max: int = 64 << 20
    connections_max: int = 1024
    route_tls: TlsFiles | None = None

    def __post_init__(self) -> None:
        for word in (self.name, *([] if self.cluster_name is None else [self.cluster_name])):
            if not _NAME.match(word):
                raise ValueError(f"{word!r} cannot name a server or a cluster: letters, digits, '.', '-' and '_'")
        for address in (*self.routes, *([self.route_advertise] if self.route_advertise else [])):
            if not is_address(address):
                raise ValueError(f"{address!r} is not host:port")
        if self.cluster_name is not None and not self.route_port:
            raise ValueError("a clustered server needs a route_port")
        if self.cluster_name is None and (self.routes or self.route_port):
            raise ValueError("a server with routes needs a cluster_name")

    @property
    def route(self) -> str:
        """The address for other servers: ``host:port``."""
        return self.route_advertise or f"{_choose_reachable_host(self.route_host or self.host)}:{self.route_port}"

    def client_url(self, port: int) -> str:
        """Return the URL for clients on this machine."""
        return f"nats://{_choose_reachable_host(self.host)}:{port}"


def is_address(text: str) -> bool:
    """Return whether a text has the form ``host:port``.

    >>> is_address("[::1]:6222"), is_address("node-a"), is_address("a:99999")
    (True, False, False)
    """
    match = _ADDRESS.match(text)
    return match is not None and 0 < int(match[2]) < 65536


def configuration(settings: NatsServerSettings, version: str = "") -> str:
    """Return the text of a server's configuration file.

    Every write to a stream is synced. With the default interval of two minutes, a power failure would lose all writes
    acknowledged in that time. `no_advertise` prevents clients from learning the addresses of other nodes and staying
    there. Accounts have JetStream even on a server without it, so that its clients reach the servers that store
    streams.
    """
    directory = settings.directory
    credentials = settings.credentials
    document: dict[str, Any] = {
        "server_name": settings.name,
        "listen": f"{bracketed(settings.host)}:{settings.client_port}",
        "ports_file_dir": str(directory),
        "pid_file": str(directory / "nats.pid"),
        "log_file": str(directory / "nats.log"),
        "logfile_size_limit": 8 << 20,
        "logfile_max_num": 2,
        "server_tags": list(settings.tags),
        "max_payload": settings.message_bytes_max,
        "max_pending": settings.pending_bytes_max,
        "max_connections": settings.connections_max,
        "write_deadline": "10s",
        "lame_duck_duration": "30s",
        "lame_duck_grace_period": "2s",
        "system_account": "$SYS",
        "accounts": {
            "$SYS": {"users": [{"user": credentials.system.name, "password": credentials.system.password}]},
            "APP": {
                "jetstream": "enabled",
                "users": [{"user": credentials.app.name, "password": credentials.app.password}],
            },
        },
    }
    if version and is_older(version, (2, 11, 0)):
        del document["logfile_max_num"]  # it would refuse to start
    if settings.jetstream:
        document["jetstream"] = _configure_jetstream(settings)
    if settings.cluster_name is not None:
        document["cluster"] = _cluster(settings)
    return json.dumps(document, indent=2, ensure_ascii=False) + "\n"


def _configure_jetstream(settings: NatsServerSettings) -> Mapping[str, Any]:
    """Return the settings for streams. The folder contains the server's name, so no other one finds its streams."""
    return {
        "store_dir": str(settings.directory / "store" / settings.name),
        "max_memory_store": settings.memory_bytes_max,
        "max_file_store": settings.store_bytes_max + settings.stream_bytes,
        "sync_interval": "always",
    }


def _cluster(settings: NatsServerSettings) -> Mapping[str, Any]:
    route = settings.credentials.route
    document: dict[str, Any] = {
        "name": settings.cluster_name,
        "listen": f"{bracketed(settings.route_host or settings.host)}:{settings.route_port}",
        "no_advertise": True,
        # A silent server is detected within 15 seconds instead of one and a half minutes.
        "ping_interval": "5s",
        "ping_max": 2,
        "connect_retries": 120,  # for discovered servers: the name of a new pod may still have the old address
        "authorization": {"user": route.name, "password": route.password, "timeout": 5},
        "routes": [f"nats-route://{route.name}:{route.password}@{address}" for address in settings.routes],
    }
    if settings.route_advertise:
        document["cluster_advertise"] = settings.route_advertise
    if (tls := settings.route_tls) is not None:
        own = {"cert_file": str(tls.certificate), "key_file": str(tls.private_key or tls.certificate)}
        document["tls"] = {**own, "ca_file": str(tls.authorities), "timeout": 5}
    return document


def bracketed(host: str) -> str:
    """Return a host as written before a port: an IPv6 address in brackets.

    >>> bracketed("::1"), bracketed("127.0.0.1")
    ('[::1]', '127.0.0.1')
    """
    return f"[{host}]" if ":" in host and not host.startswith("[") else host


def _choose_reachable_host(host: str) -> str:
    return _ANY_ADDRESS.get(host.strip("[]"), bracketed(host))
