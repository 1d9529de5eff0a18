"""Declarations of the data that each route reads or changes.

Cube rules protect data, not addresses, so every way to data is declared. `ProtectedData` and the audit log act on the
declarations. Routes are declared in their `Routes`, actuator endpoints and health indicators with `reveals_data`, SQL
statements and MCP tools beside their code. A test sends every declared request as a restricted user, and fails for a
route of the framework without a declaration.

>>> declared = DataDeclarations([{DataUse.CHANGES_TABLE: ["POST /database/tables/{table}/delete"]}])
>>> declared.find_route("POST", "/database/tables/orders/delete").name
'orders'
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from enum import Enum
from functools import cached_property
from typing import NamedTuple

_METHODS = frozenset({"DELETE", "GET", "OPTIONS", "PATCH", "POST", "PUT", "WEBSOCKET"})


class DataUse(Enum):
    """The data that a request reads or changes, which decides how cube rules protect it.

    The audit log has every request that changes data. Users whom a cube rule restricts are refused where a route reads
    or changes everything, changes branches, or changes a table behind their cube, which its first parameter names.
    """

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


class DeclaredRoute(NamedTuple):
    """The declaration that applies to a request."""

    use: DataUse
    template: str  # the path of the route
    name: str  # the value of its first parameter, such as the name of the table


class DataDeclarations:
    """The declarations of the routes of one node.

    Args:
        declared: for each starter, its routes by their use of data, such as ``GET,PUT /notes/{id}``.

    Attributes:
        routes: the use of data by method and path.

    Raises:
        ValueError: if a route is not written as methods and a path.
    """

    def __init__(self, declared: Iterable[Mapping[DataUse, Iterable[str]]] = ()) -> None:
        self.routes = {
            route: use
            for routes_by_use in declared
            for use, lines in routes_by_use.items()
            for line in lines
            for route in _parse(line)
        }

    def find_route(self, method: str, path: str) -> DeclaredRoute | None:
        """Return the declaration for a request with a decoded path, None if no route declares it."""
        path = path.removesuffix("\n")  # a router ignores it
        key = "GET" if method == "HEAD" else method, _get_first_segment(path)
        for pattern, template, use in self._patterns.get(key, ()):
            if found := pattern.fullmatch(path):
                return DeclaredRoute(use, template, next(iter(found.groups()), ""))
        return None

    @cached_property
    def _patterns(self) -> Mapping[tuple[str, str], list[tuple[re.Pattern[str], str, DataUse]]]:
        """The patterns of the routes by method and first step. Those with fewer parameters come first."""
        found: dict[tuple[str, str], list[tuple[re.Pattern[str], str, DataUse]]] = {}
        for (method, template), use in sorted(self.routes.items(), key=lambda item: item[0][1].count("{")):
            parts = (
                "(.*)" if part.endswith(":path}") else "([^/]+)" if part.endswith("}") else re.escape(part)
                for part in re.split(r"(\{[^}]*\})", template)
            )
            pattern = re.compile("".join(parts), re.DOTALL)
            found.setdefault((method, _get_first_segment(template)), []).append((pattern, template, use))
        return found


def _parse(line: str) -> list[tuple[str, str]]:
    listed, _, template = line.partition(" ")
    methods = listed.split(",")
    if not _METHODS.issuperset(methods) or not template.startswith("/") or "{" in _get_first_segment(template):
        raise ValueError(
            f"{line!r} does not name a route. Write a list such as ['GET /notes', 'PUT,POST /notes/{{id}}']"
        )
    return [(method, template) for method in methods]


def _get_first_segment(path: str) -> str:
    return path[1:].partition("/")[0]
