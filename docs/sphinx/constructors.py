"""Hides the constructors of classes whose objects users only receive: injected, returned or raised."""

from __future__ import annotations

import re
from functools import cache
from pkgutil import resolve_name
from typing import Any

RECEIVED = {
    "boot": "ApplicationContext Availability BackgroundTask ConditionContext ConditionReport Environment Events "
    "FailureReport Metrics Ready RequestScope Started Stopping TaskSupervisor",
    "client": "Answer AsyncBulkInsert AsyncCube AsyncCubes AsyncFollowing AsyncKeyedTable AsyncSession AsyncTables "
    "BulkInsert CellRows Changes Column ConflictingVersion Cube CubeCommit CubeDistribution Cubes DocumentChange "
    "Following KeyedTable MaskReport Progress QueryResult Rows Session Subscription Tables",
    "cluster": "ClusterService ClusterView Decision NodeDocument",
    "database": "Branch Commit CommitNews Database Receipt RowProblem TableSchema",
    "distribution": "CubeCommit DataNode Distribution MaskReport QueryCube",
    "documents": "DocumentDatabases Subscriptions",
    "messaging": "Call Delivery Messages Messengers Service Subscription Traffic",
    "olap": "CellColumn CellSet Cube CubeDefinition Dimension Hierarchy Level ModelChange QueryPlan QueryProblem "
    "RowSet RowSetColumn",
    "sql": "Migrations",
    "tables": "KeyedTables",
    "testing": "ApplicationNode Asked CubeResult DataNode Plan QueryNode RowsResult RunningQuestion",
    "verify": "Difference Proof Report",
    "web": "WebApp WebServer",
}
RAISED_BY_USERS = ("boot.config", "database.errors", "errors", "messaging", "security", "web")
"""The modules with errors that applications and starters raise themselves."""
ARGUMENTS = re.compile(r"^Args:\n((?:(?: .*)?\n)*)", re.MULTILINE)


def hide_signature(
    _app: object, _kind: str, _name: str, value: object, _options: object, signature: str | None, _returned: object
) -> tuple[str, None] | None:
    """Return an empty signature for such a class."""
    return ("", None) if signature and _is_received(value) else None


def hide_arguments(_app: object, _kind: str, _name: str, value: Any, _options: object, lines: list[str]) -> None:
    """Remove the arguments from the docstring of such a class. Those of a record describe its attributes."""
    if _is_received(value):
        is_record = issubclass(value, Exception) or getattr(vars(value).get("__dataclass_params__"), "frozen", False)
        lines[:] = ARGUMENTS.sub(r"Attributes:\n\1" if is_record else "", "\n".join([*lines, ""])).split("\n")


def _is_received(value: object) -> bool:
    if not isinstance(value, type):
        return False
    if issubclass(value, Exception):
        return not value.__module__.removeprefix("app_framework.").startswith(RAISED_BY_USERS)
    return value in _load_received()


@cache
def _load_received() -> set[object]:
    return {
        resolve_name(f"app_framework.{package}:{name}") for package, names in RECEIVED.items() for name in names.split()
    }
