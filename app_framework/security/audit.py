"""Writes a log line for logins, reads of cubes with rules, changes of data, refusals and administrative requests.

The logger is ``app_framework.audit``. Refusals are warnings, all other lines have the level INFO. No line contains a
secret: members in filters, headers and bodies are left out, and so are names of users that do not exist. The name
of a viewer is unique only in its tenant, so its lines have both.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass

from app_framework.security.access_rule import READS
from app_framework.security.access_rules import AccessRules
from app_framework.security.errors import describe_groups
from app_framework.security.principal import Role

logger = logging.getLogger("app_framework.audit")

REFUSALS = frozenset({401, 403})
NAME_SHOWN_MAX = 64
TENANT_SHOWN_MAX = 255
REASON_SHOWN_MAX = 300


@dataclass(slots=True, eq=False)
class AuditedRead:
    """A read of a cube that has begun. It is logged when its rows are known."""

    cube: str  # the name of the cube
    # The names of what is read, such as ``{"levels": ["city"], "measures": ["revenue"], "filters": []}``.
    names: Mapping[str, Iterable[str]]
    log: Callable[[AuditedRead], None]  # writes the read to the audit log, now or when all rows were sent
    count: Callable[[], int] = int  # returns the number of rows that were sent

    def note(self, rows: int | Callable[[], int]) -> None:
        """Log the read with the number of its rows, or with a function that returns it when all were sent."""
        self.count = rows if callable(rows) else lambda: rows
        self.log(self)


class Audit:
    """Logs reads, writes, refused requests and administrative requests.

    Args:
        rules: the access rules, which identify administrative requests.
        cubes: the names of the cubes whose reads are logged; None for all cubes.
        writes: whether changes of data are logged.
    """

    def __init__(
        self, rules: AccessRules | None = None, cubes: Collection[str] | None = (), *, writes: bool = True
    ) -> None:
        self._writes = writes
        self._rules = rules or AccessRules()
        self._cubes = cubes

    def administers(self, method: str, path: str) -> bool:
        """Return whether a request changes the node itself. Requests that only read do not."""
        return method not in READS and self._rules.needs(method, path) is Role.ADMIN

    def logs_write(self, method: str, path: str) -> bool:
        """Return whether a request is logged as a write, because its route declares that it changes data."""
        declarations = self._rules.protected.declarations
        if not declarations.routes:  # rules outside of a node know only roles
            return self._writes and method not in READS and self._rules.needs(method, path) in (Role.WRITER, Role.ADMIN)
        route = declarations.find_route(method, path) if self._writes else None
        return route is not None and route.use.changes

    def wrote(
        self,
        who: str,
        source: str,
        method: str,
        path: str,
        status: int,
        facts: Mapping[str, object] | None = None,
        *,
        tenant: str = "",
    ) -> None:
        """Log a request that changes data, with facts such as its number of rows. See `refused` for the others."""
        more = "".join(f" {name}={_format_word(str(value))}" for name, value in (facts or {}).items())
        logger.info("%s%s", _line("write", who, source, method, path, status, "", tenant), more)

    def refused(
        self, who: str, source: str, method: str, path: str, status: int, reason: str, *, tenant: str = ""
    ) -> None:
        """Log a refused request.

        Args:
            who: the name of the user or token; empty if it is not known.
            source: the client's address.
            method: the method; ``WEBSOCKET`` for a WebSocket.
            path: the path as received, percent-encoded.
            status: the HTTP status of the response.
            reason: the reason for the refusal.
            tenant: the tenant of a viewer.
        """
        logger.warning("%s", _line("refused", who, source, method, path, status, reason, tenant))

    def administered(self, who: str, source: str, method: str, path: str, status: int) -> None:
        """Log an administrative request with the status of its response. The parameters are those of `refused`."""
        logger.info("%s", _line("administered", who, source, method, path, status, ""))

    def read(self, who: str, source: str, method: str, path: str, read: AuditedRead, *, tenant: str = "") -> None:
        """Log what somebody has read of a cube, if its reads are logged. See `refused` for the other parameters."""
        if self._cubes is not None and read.cube not in self._cubes:
            return
        facts = {**_name_user(who, tenant), "from": source, "method": method, "path": path, "cube": read.cube}
        listed = {kind: ",".join(names)[:REASON_SHOWN_MAX] for kind, names in read.names.items()}
        logger.info("read %s rows=%d", _format_facts({**facts, **listed}), read.count())


def log_session(what: str, who: str, source: str, way: str, *, tenant: str = "") -> None:
    """Log that a person or a tool has logged in or out, or was refused.

    Args:
        what: ``login``, ``logout`` or ``refused login``.
        who: the name of the user.
        source: the client's address.
        way: ``users`` for a user of this application, ``company`` for one of the identity provider, ``sql`` for both if
            a tool connects with the PostgreSQL protocol.
        tenant: the tenant of a viewer.
    """
    level = logging.WARNING if what.startswith("refused") else logging.INFO
    logger.log(level, "%s %s", what, _format_facts({**_name_user(who, tenant), "from": source, "by": way}))


def log_missing_role(who: str, groups: Collection[str]) -> None:
    """Log that none of the groups with which a person has logged in at the identity provider has a role."""
    advice = "Compare security.roles and security.oidc.groups-claim"
    reason = json.dumps(f"{describe_groups(groups)}. {advice}")
    logger.warning("no role user=%s reason=%s", _format_word(who[:NAME_SHOWN_MAX]), reason)


def _line(what: str, who: str, source: str, method: str, path: str, status: int, reason: str, tenant: str = "") -> str:
    """Return the log line as names and values.

    >>> print(_line("refused", "ana", "10.0.0.7", "POST", "/api/cluster/stop", 403, "needs the role 'admin'"))
    refused user=ana from=10.0.0.7 method=POST path=/api/cluster/stop status=403 reason="needs the role 'admin'"
    >>> print(_line("administered", "", "127.0.0.1", "POST", "/actuator/loggers/x", 204, ""))
    administered user=- from=127.0.0.1 method=POST path=/actuator/loggers/x status=204
    """
    sender = _format_facts({**_name_user(who, tenant), "from": source})
    line = f"{what} {sender} method={method} path={path} status={status}"
    return f"{line} reason={json.dumps(reason[:REASON_SHOWN_MAX], ensure_ascii=True)}" if reason else line


def _name_user(who: str, tenant: str) -> dict[str, str]:
    user = {"user": who[:NAME_SHOWN_MAX]}
    return {**user, "tenant": tenant[:TENANT_SHOWN_MAX]} if tenant else user


def _format_facts(facts: Mapping[str, str]) -> str:
    return " ".join(f"{name}={_format_word(text)}" for name, text in facts.items())


def _format_word(text: str) -> str:
    """Return a text as a single word, quoted if it could be read as several words or lines.

    >>> print(_format_word("ana"), _format_word(""), _format_word("ana lee"))
    ana - "ana lee"
    """
    plain = bool(text) and text.isascii() and text.isprintable() and not set(text) & set(' ="\\')
    if plain:
        return text
    if text:
        return json.dumps(text)
    return "-"
