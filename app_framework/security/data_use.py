"""Declarations of the data that each route, actuator endpoint and health component reads or changes.

Cube rules protect data, not addresses, so every way to data is declared. `ProtectedData` and the audit log act on the
declarations. SQL statements and MCP tools are declared beside their code. A test sends every declared request as a
restricted user, and fails for a route that is missing here.

>>> find_route("POST", "/database/tables/orders/delete")
DeclaredRoute(use=<DataUse.CHANGES_TABLE: 'changes a table'>, template='/database/tables/{table}/delete', name='orders')
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import Enum
from functools import cache
from typing import NamedTuple


class DataUse(Enum):
    """The data that a request reads or changes, which decides how cube rules protect it."""

    NOTHING = "nothing"
    # Only through the manager of the user, which has the readable part of each cube.
    READS_CUBES = "reads cubes"
    # Lists that leave out what the user may not open.
    READS_NAMES = "reads names"
    # The document database or keyed table in the path. Behind a cube with rules, it needs an administrator.
    READS_DOCUMENTS = "reads documents"
    CHANGES_DOCUMENTS = "changes documents"
    READS_ENTRIES = "reads entries"
    CHANGES_ENTRIES = "changes entries"
    # The rest is refused for users whom a rule restricts.
    CHANGES_TABLE = "changes a table"
    CHANGES_BRANCHES = "changes branches"
    READS_EVERYTHING = "reads everything"
    CHANGES_EVERYTHING = "changes everything"

    @property
    def changes(self) -> bool:
        """Whether the request changes data."""
        return self.value.startswith("changes")


_DECLARED = {
    DataUse.NOTHING: """
        GET /
        GET /actuator
        GET /api/cluster
        GET /api/cluster/decisions
        POST /api/cluster/deregister
        POST /api/cluster/peer/{operation}
        POST /api/cluster/register
        POST /api/cluster/stop
        GET /assets/{path*}
        GET /database/branches
        POST /databases
        GET /docs
        GET,POST /login
        GET /login/callback
        GET,POST /login/cli
        GET /login/company
        GET /login/done
        POST /login/ended
        GET /login/sessions
        POST /login/sessions/{id}/end
        POST /login/token
        POST /logout
        GET /openapi.json
        GET /raft/rpc/status
        DELETE,GET,PATCH,POST,PUT /raft/rpc/{method}
        GET /studio/application/openapi.json
        GET /studio/cluster
        POST /studio/cubes/{cube}/workbook
        GET /studio/docs
        GET /studio/openapi.json
        GET /studio/status
        POST /studio/views
        GET,POST /studio/views/file
        POST /tables
        GET /tables/_system._clusternodes/entries
        GET /tables/_system._clusternodes/entries/{id*}
    """,
    DataUse.READS_CUBES: """
        GET /cubes
        POST /cubes/explain
        POST /cubes/query
        GET /cubes/{cube}
        GET /cubes/{cube}/distribution
        POST /cubes/{cube}/drillthrough
        POST /cubes/{cube}/explain
        POST /cubes/{cube}/explain-change
        GET /cubes/{cube}/members
        POST /cubes/{cube}/prove
        GET,POST /cubes/{cube}/query
        WEBSOCKET /cubes/{cube}/stream
        POST /mcp
        POST /sql
        GET /studio
        GET /studio/cubes
        GET /studio/cubes/{cube}
        POST /studio/cubes/{cube}/export
        GET /studio/cubes/{cube}/overview
        POST /studio/cubes/{cube}/queries
        GET /studio/dashboards
        GET /studio/views
    """,
    DataUse.READS_NAMES: """
        GET /databases
        GET /studio/conflicts
        GET /studio/databases
        GET /studio/replication
        GET /studio/tables
        GET /tables
    """,
    DataUse.READS_DOCUMENTS: """
        GET /databases/{database}
        GET /databases/{database}/attachments/{name*}
        GET /databases/{database}/changes
        GET /databases/{database}/compare-exchange/{key*}
        GET /databases/{database}/conflicts
        POST /databases/{database}/conflicts/{id*}/try
        GET /databases/{database}/docs/{id*}
        GET /databases/{database}/indexes
        GET,POST /databases/{database}/query
        GET /databases/{database}/replication
        GET /databases/{database}/revisions
        GET /databases/{database}/settings
        GET /databases/{database}/subscriptions
        GET /databases/{database}/subscriptions/{name}
        POST /databases/{database}/subscriptions/{name}/batch
        POST /databases/{database}/subscriptions/{name}/worker
        GET /databases/{database}/tasks
        GET /databases/{database}/tasks/{name}
        GET /databases/{database}/tasks/{name}/undelivered
        GET /databases/{database}/topology
        GET /studio/databases/{database}
        GET /studio/databases/{database}/conflicts
        GET /studio/databases/{database}/conflicts/{id*}
        GET /studio/databases/{database}/docs/{id*}
        GET /studio/databases/{database}/new
        GET /studio/databases/{database}/tasks
    """,
    DataUse.CHANGES_DOCUMENTS: """
        DELETE /databases/{database}
        DELETE,PUT /databases/{database}/attachments/{name*}
        POST /databases/{database}/bulk
        DELETE,PUT /databases/{database}/compare-exchange/{key*}
        POST /databases/{database}/conflicts/{id*}/resolve
        POST /databases/{database}/docs
        DELETE,PATCH,POST,PUT /databases/{database}/docs/{id*}
        DELETE,POST /databases/{database}/nodes
        POST /databases/{database}/replication
        PUT /databases/{database}/replication/attachments/{hash}
        PUT /databases/{database}/settings
        POST /databases/{database}/subscriptions
        DELETE /databases/{database}/subscriptions/{name}
        DELETE,PUT /databases/{database}/tasks/{name}
        DELETE,POST /databases/{database}/tasks/{name}/undelivered
        POST /databases/{database}/transactions
    """,
    DataUse.READS_ENTRIES: """
        GET /tables/{table}
        GET /tables/{table}/conflicts
        GET /tables/{table}/entries
        GET /tables/{table}/entries/{key*}
        GET /tables/{table}/partitions
    """,
    DataUse.CHANGES_ENTRIES: """
        DELETE /tables/{table}
        POST /tables/{table}/cas
        DELETE,POST,PUT /tables/{table}/entries/{key*}
        POST /tables/{table}/operations
        POST /tables/{table}/purge
        POST /tables/{table}/restore
        POST /tables/{table}/streams/{stream}
    """,
    DataUse.CHANGES_TABLE: """
        POST /database/tables/{table}/delete
        POST /database/tables/{table}/rows
    """,
    DataUse.CHANGES_BRANCHES: """
        POST /database/branches
        DELETE /database/branches/{name}
        POST /database/branches/{name}/fast-forward
    """,
    DataUse.READS_EVERYTHING: """
        GET /backups
        POST /backups/databases/{database}
        POST /backups/nodes/{node}
        GET,POST /backups/{kind}/{name}
        GET /cubes/{cube}/rules
        POST /cubes/{cube}/verify
        POST /studio/cubes/{cube}/application
    """,
    DataUse.CHANGES_EVERYTHING: """
        PUT /backups/{kind}/{name}
        POST /cubes/{cube}/distribution/mask
        POST /cubes/{cube}/distribution/roll-over
        POST /cubes/{cube}/distribution/start
        POST /cubes/{cube}/distribution/stop
        POST /cubes/{cube}/distribution/unmask
    """,
}

ROUTES: Mapping[tuple[str, str], DataUse] = {
    (method, template): use
    for use, lines in _DECLARED.items()
    for methods, template in map(str.split, lines.strip().splitlines())
    for method in methods.split(",")
}
"""The routes of the framework by method and path. A parameter with ``*`` may contain slashes."""

ENDPOINTS: Mapping[str, DataUse] = {
    **dict.fromkeys(("info", "loggers", "mappings", "scheduledtasks", "startup"), DataUse.NOTHING),
    "health": DataUse.READS_NAMES,
    **dict.fromkeys(
        (
            *("aggregates", "beans", "conditions", "configprops", "cubes", "distribution", "documents", "env"),
            *("metrics", "prometheus", "sql", "tasks"),
        ),
        DataUse.READS_EVERYTHING,
    ),
}
"""The actuator endpoints of the framework by id, because their paths can be configured."""

HEALTH_COMPONENTS: Mapping[str, DataUse] = {
    **dict.fromkeys(
        (
            *("certificate", "cluster", "database", "diskSpace", "livenessState", "messaging", "nats"),
            *("nodeCertificate", "ping", "readinessState", "sqlEndpoint"),
        ),
        DataUse.NOTHING,
    ),
    "cubes": DataUse.READS_CUBES,
    # Their details have names, row counts, and errors that quote rows.
    **dict.fromkeys(
        ("backgroundTasks", "backup", "distribution", "documents", "feeds", "sqlTables"), DataUse.READS_EVERYTHING
    ),
}
"""The details of the framework's health components by name."""


class DeclaredRoute(NamedTuple):
    """The declaration that applies to a request."""

    use: DataUse
    template: str  # the path of the route
    name: str  # the value of its first parameter, such as the name of the table


def find_route(method: str, path: str) -> DeclaredRoute | None:
    """Return the declaration for a request with a decoded path, None if the framework has no such route."""
    path = path.removesuffix("\n")  # a router ignores it
    key = "GET" if method == "HEAD" else method, _first_step(path)
    for pattern, template, use in _compile_routes().get(key, ()):
        if found := pattern.fullmatch(path):
            return DeclaredRoute(use, template, next(iter(found.groups()), ""))
    return None


@cache
def _compile_routes() -> Mapping[tuple[str, str], list[tuple[re.Pattern[str], str, DataUse]]]:
    """Return the patterns of the routes by method and first step."""
    found: dict[tuple[str, str], list[tuple[re.Pattern[str], str, DataUse]]] = {}
    for (method, template), use in ROUTES.items():
        steps = (
            "(.*)" if step.endswith("*}") else "([^/]+)" if step.endswith("}") else re.escape(step)
            for step in template.split("/")
        )
        pattern = re.compile("/".join(steps), re.DOTALL)
        found.setdefault((method, _first_step(template)), []).append((pattern, template, use))
    return found


def _first_step(path: str) -> str:
    return path[1:].partition("/")[0]
