"""The starter that each setting needs, and the problem of a setting whose starter is not installed."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from types import MappingProxyType

from app_framework._internal.installation import FRAMEWORK, STARTER, install_command
from app_framework.boot.config.errors import ConfigProblem
from app_framework.boot.config.property_source import ConfigValue, KeyPath, dotted
from app_framework.boot.origin import Origin

MISSING_STARTER = "unowned-section"
"""The code of these problems."""

_STARTER_OF_SECTION = {
    "backup": "database",
    "catalogs": "olap",
    "cluster": "cluster",
    "database": "database",
    "distribution": "olap",
    "documents": "documents",
    "engines": "olap",
    "feeds": "olap",
    "manager": "olap",
    "messaging": "messaging",
    "nats": "nats",
    "olap": "olap",
    "opened": "studio",
    "schemas": "olap",
    "security": "web",
    "server": "web",
    "sql": "sql",
    "sql-endpoint": "sql-endpoint",
    "studio": "studio",
    "tables": "documents",
}

KNOWN_STARTERS: Mapping[str, str] = MappingProxyType({key: STARTER + name for key, name in _STARTER_OF_SECTION.items()})
"""The distribution for each section, for all starters of this project."""

STARTER_OF_AUTO_CONFIGURATION: Mapping[str, str] = {
    name: _STARTER_OF_SECTION[name]
    for name in _STARTER_OF_SECTION.keys()
    - {"backup", "catalogs", "manager", "opened", "schemas", "security", "server"}
}
"""The starter for each optional auto-configuration that is named like its section."""

OWNERS: Mapping[str, str] = {
    **KNOWN_STARTERS,
    "management.audit": f"{STARTER}web",
    "management.server": f"{STARTER}web",
}
"""The distribution for each key that is unknown without it."""

OIDC = f"{FRAMEWORK}[oidc]"

_SHARED_SETTINGS = (
    # The key, its distribution, and the auto-configurations, extras or components of which one acts on it.
    ("backup", f"{STARTER}database", ["database-http", "documents", "app_framework.backup.source:BackupSource"]),
    ("database.tables.*.source.documents", f"{STARTER}documents", ["documents"]),
    ("database.tables.*.source.engine", f"{STARTER}olap", ["engines"]),
    ("database.tables.*.source.sql", f"{STARTER}sql", ["sql"]),
    ("database.tables.*.source.table", f"{STARTER}documents", ["tables"]),
    ("documents", f"{STARTER}documents", ["documents"]),
    ("management.endpoint.mappings", f"{STARTER}web", ["web"]),
    ("management.endpoint.prometheus", f"{STARTER}web", ["web"]),
    ("management.endpoints.web", f"{STARTER}web", ["web"]),
    ("messaging.direct", f"{STARTER}nats", ["nats", "app_framework.messaging.bus:Bus"]),
    ("security.cube-rules", f"{STARTER}olap", ["olap-http"]),
    ("security.oidc", OIDC, [OIDC]),
    ("server.answer-cache", f"{STARTER}olap", ["olap-http"]),
    ("server.streams", f"{STARTER}olap", ["olap-http", "documents-http"]),
)
"""The settings that one starter accepts, and another one acts on."""

_ALTERNATIVES = {"backup": "documents", "streams": "documents"}
"""A second starter that would do, by the last part of the key."""

_SECURITY_VARIABLE = re.compile(r"_SECURITY_+(USERS|TOKENS|OIDC|ROLES|ACCESS_?RULES|CUBE_?RULES)(_|$)", re.IGNORECASE)


def describe_unowned(key: str, distribution: str, origin: Origin | None) -> ConfigProblem:
    """Return the problem for a section that no installed starter knows."""
    message = f"section '{key}' has no owner; it belongs to {distribution}, which is not installed"
    action = f"{_advise(key, distribution)} Or remove the section '{key}'."
    return ConfigProblem(MISSING_STARTER, message, origin, action=action, key=key)


def describe_unowned_variable(name: str, key: str, origin: Origin) -> ConfigProblem:
    """Return the problem for a variable in such a section. It may also be meant for another program."""
    message = f"{name} has no effect; section '{key}' belongs to {OWNERS[key]}, which is not installed"
    action = f"{_advise(key, OWNERS[key])} Or remove {name}."
    is_security = key == "security" and _SECURITY_VARIABLE.search(name)
    return ConfigProblem(MISSING_STARTER if is_security else "unknown-variable", message, origin, (), action, key=key)


def find_idle_settings(
    root: ConfigValue, is_installed: Callable[[str], bool]
) -> Iterator[tuple[KeyPath, ConfigProblem]]:
    """Yield the valid settings of a source on which nothing that is installed acts."""
    for pattern, distribution, actors in _SHARED_SETTINGS:
        for path, value in _find(root, pattern.split("."), ()):
            if not any(map(is_installed, actors)):
                key = dotted(path)
                message = f"{key} has no effect without {distribution}, which is not installed"
                action = f"{_advise(key, distribution)} Or remove {key}."
                if key == "backup" and is_installed("sql"):
                    action += " Back up relational databases with their own tools, such as pg_dump."
                yield path, ConfigProblem(MISSING_STARTER, message, value.key_origin, action=action, key=key)


def is_always_refused(problem: ConfigProblem) -> bool:
    """Return whether an unknown key, or a setting without its starter, would leave something unprotected."""
    return problem.code in (MISSING_STARTER, "unknown-key") and problem.key.partition(".")[0] == "security"


def _advise(key: str, distribution: str) -> str:
    other = _ALTERNATIVES.get(key.rpartition(".")[2])
    instead = f" Or install the starter {other}: {install_command(STARTER + other)}." if other else ""
    return f"Install it: {install_command(distribution)}.{instead}"


def _find(value: ConfigValue, pattern: list[str], path: KeyPath) -> Iterator[tuple[KeyPath, ConfigValue]]:
    """Yield the values that are set at the keys of a pattern, in which `*` is any name."""
    if not pattern:
        if value.value not in (None, [], {}):
            yield path, value
    elif isinstance(value.value, dict):
        for key, child in value.value.items():
            if pattern[0] in (key, "*"):
                yield from _find(child, pattern[1:], (*path, key))
