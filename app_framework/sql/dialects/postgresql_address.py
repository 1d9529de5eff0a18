"""The parameters of a PostgreSQL address, as hosting providers write them, for psycopg and for asyncpg.

SQLAlchemy passes them to the driver as they are. asyncpg knows those of libpq only inside of an address of its own, and
both drivers need numbers for theirs.

Statements are not prepared on the server unless the address asks for it. A pooler in transaction mode, such as
PgBouncer, gives each transaction another connection, which lacks the statement or has another one of that name.
"""

from __future__ import annotations

import os
from collections.abc import Collection
from typing import Any
from urllib.parse import urlencode

from sqlalchemy import URL

from app_framework.errors import near_matches

LOST_SERVER = {
    "keepalives_idle": 30,
    "keepalives_interval": 10,
    "keepalives_count": 3,
    "tcp_user_timeout": 60_000,  # milliseconds
}
"""Parameters of libpq that end a connection within a minute if the server is gone without a word."""
SERVER_CHOICE = "target_session_attrs"
SSL_MODES = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")

_OF_SQLALCHEMY = {"host", "port", "plugin"}
_OF_POOLERS = {"pgbouncer", "supa"}
"""Supabase marks its pooled addresses with them. They ask for nothing but the default."""
_IN_ASYNCPG_ADDRESS = {
    *("sslmode", "sslrootcert", "sslcert", "sslkey", "sslpassword", "sslcrl", "sslnegotiation"),
    *("ssl_min_protocol_version", "ssl_max_protocol_version", "dbname", "application_name", "options"),
}
_OF_ASYNCPG = {
    *("user", "password", "passfile", "database", "service", "servicefile", "dsn", "ssl", "command_timeout"),
    *(SERVER_CHOICE, "krbsrvname", "gsslib"),
}
_ASYNCPG_NUMBERS = {
    *("timeout", "statement_cache_size", "prepared_statement_cache_size"),
    *("max_cached_statement_lifetime", "max_cacheable_statement_size"),
}
_MET_BY_ASYNCPG = {
    "channel_binding": ("disable", "prefer"),
    "gssencmode": ("disable", "prefer"),
    "client_encoding": ("utf8", "utf-8"),
    "sslcompression": ("0",),
    "sslsni": ("1",),
}
"""Parameters of libpq that asyncpg lacks, with the values that it fulfils anyway."""


def split_parameters(url: URL, wait_s: int = 10) -> tuple[URL, dict[str, Any]]:
    """Return the address for SQLAlchemy, and the arguments for its driver. Other drivers get the address as it is.

    Args:
        url: the address of any database.
        wait_s: the time to wait for a new connection, unless the address has one.

    Raises:
        ValueError: when the driver cannot do what a parameter asks for.
    """
    driver = url.drivername.removeprefix("postgresql+")
    if driver not in ("psycopg", "psycopg_async", "asyncpg"):
        return url, {}
    given = {
        name: values[-1]
        for name, values in url.normalized_query.items()
        if name not in _OF_SQLALCHEMY and name not in _OF_POOLERS
    }
    if given.get("sslmode", "prefer") not in SSL_MODES:
        raise ValueError(f"has sslmode={given['sslmode']}. Write one of {', '.join(SSL_MODES)}")
    arguments = (
        _build_asyncpg_arguments(given, wait_s) if driver == "asyncpg" else _build_psycopg_arguments(given, wait_s)
    )
    return url.difference_update_query([name for name in url.query if name not in _OF_SQLALCHEMY]), arguments


def convert_for_libpq(url: URL) -> URL:
    """Return an address for plain SQLAlchemy with psycopg, which serves engines with and without `async`."""
    if url.get_driver_name() not in ("psycopg", "psycopg_async", "asyncpg") or "dsn" in url.query:
        return url
    given = {"dbname" if name == "database" else name: values[-1] for name, values in url.normalized_query.items()}
    _read_ssl(given)
    query = {name: url.query.get(name, given[name]) for name in sorted(given.keys() & _list_libpq_names())}
    return url.set(drivername="postgresql+psycopg", query=query)


def has_open_choice(url: URL) -> bool:
    """Return whether an address has several hosts, and does not say which of them to use."""
    hosts = ",".join(url.normalized_query.get("host", [url.host or ""]))
    is_chosen = SERVER_CHOICE in url.query or "PGTARGETSESSIONATTRS" in os.environ
    return url.get_backend_name() == "postgresql" and "," in hosts and not is_chosen


def _build_psycopg_arguments(given: dict[str, str], wait_s: int) -> dict[str, Any]:
    threshold = given.pop("prepare_threshold", "none")
    _read_ssl(given)
    _refuse_unknown(given, {*_list_libpq_names(), "prepare_threshold"}, "psycopg")
    prepared = None if threshold.lower() == "none" else _read_number("prepare_threshold", threshold)
    return {"connect_timeout": wait_s, **LOST_SERVER, **given, "prepare_threshold": prepared}


def _build_asyncpg_arguments(given: dict[str, str], wait_s: int) -> dict[str, Any]:
    _read_ssl(given)
    for name, values in _MET_BY_ASYNCPG.items():
        if given.get(name, "").lower() in values:
            del given[name]
    known = {*_IN_ASYNCPG_ADDRESS, *_OF_ASYNCPG, *_ASYNCPG_NUMBERS, "connect_timeout", "direct_tls"}
    for name in given.keys() - known:
        if name in _list_libpq_names() or name == "prepare_threshold":
            raise ValueError(
                f"has {name}={given[name]}, which the driver asyncpg does not support. Remove the parameter, or use "
                "psycopg: begin the address with postgresql://"
            )
    _refuse_unknown(given, known, "asyncpg")
    arguments: dict[str, Any] = {name: value for name, value in given.items() if name in _OF_ASYNCPG}
    # For libpq, 0 is no limit.
    arguments["timeout"] = _read_number("connect_timeout", given.get("connect_timeout", str(wait_s))) or None
    arguments |= {name: _read_number(name, value) for name, value in given.items() if name in _ASYNCPG_NUMBERS}
    if "direct_tls" in given:
        arguments["direct_tls"] = given["direct_tls"].lower() not in ("false", "0")
    if not arguments.get("prepared_statement_cache_size"):
        unnamed = {"prepared_statement_cache_size": 0, "prepared_statement_name_func": lambda: ""}
        arguments = {"statement_cache_size": 0, **arguments, **unnamed}
    if given.get("sslrootcert") == "system":
        if given.pop("sslmode", "verify-full") != "verify-full" or given.keys() & {"sslcert", "sslcrl"}:
            raise ValueError(
                "has sslrootcert=system, which needs sslmode=verify-full and, with asyncpg, no other files. Name the "
                "file with the certificates instead"
            )
        del given["sslrootcert"]
        arguments["ssl"] = True  # checks the server with the certificates of the system
    if inner := {name: value for name, value in given.items() if name in _IN_ASYNCPG_ADDRESS}:
        if "dsn" in arguments:
            raise ValueError(f"has `dsn` beside {', '.join(inner)}. Move them into it, or remove it")
        arguments["dsn"] = f"postgresql://?{urlencode(inner)}"
    return arguments


def _read_ssl(given: dict[str, str]) -> None:
    """Replace `ssl`, as in the addresses of JDBC and of asyncpg, by `sslmode`."""
    if "ssl" not in given:
        return
    written = given.pop("ssl")
    mode = {"true": "require", "false": "disable"}.get(written.lower(), written.replace("_", "-"))
    if mode not in SSL_MODES:
        raise ValueError(f"has ssl={written}. Write sslmode= with one of {', '.join(SSL_MODES)}")
    is_stricter = written.lower() == "true" and given.get("sslmode", "").startswith("verify")
    if given.setdefault("sslmode", mode) != mode and not is_stricter:
        raise ValueError(f"has both ssl={written} and sslmode={given['sslmode']}. Remove `ssl`")


def _read_number(name: str, value: str) -> int:
    if not (value.isascii() and value.isdigit()):
        raise ValueError(f"has {name}={value}. Write a whole number, 0 or more")
    return int(value)


def _refuse_unknown(given: Collection[str], known: Collection[str], driver: str) -> None:
    for name in given:
        if name in ("schema", "currentSchema"):  # as Prisma and JDBC call it
            raise ValueError(f"has the parameter `{name}`. For {driver}, write options=-csearch_path%3DNAME")
        if name not in known:
            hint = "".join(f"write `{near}`, or " for near in near_matches(name, sorted(known), 1))
            raise ValueError(f"has the parameter `{name}`, which the driver {driver} does not know: {hint}remove it")


def _list_libpq_names() -> set[str]:
    from psycopg import pq

    return {option.keyword.decode() for option in pq.Conninfo.get_defaults()}
