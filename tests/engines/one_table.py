"""An application with a cube over one table, which is in an engine or on the node."""

from __future__ import annotations

from collections.abc import Mapping

import yaml

from app_framework.boot import ApplicationContext
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.engines.autoconfigure import EnginesAutoConfiguration
from app_framework.olap import CubeQuery, Manager
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner

ADDRESS = "chdb://memory"
runner = ContextRunner(auto=[DatabaseAutoConfiguration, EnginesAutoConfiguration, OlapAutoConfiguration])


def over(
    source: Mapping[str, str], dimensions: object = None, table: str = "facts", columns: object = None, **engine: object
) -> ContextRunner:
    """Return an application with a cube over a table with the columns `id` and `v`."""
    cube = {"dimensions": dimensions or {"Id": ["id"]}, "measures": {"n": {"count": "*"}, "total": {"sum": "v"}}}
    settings = {
        "database": {"tables": {table: {"source": dict(source), "columns": columns or {}}}},
        "schemas": {"S": {"base": table, "cubes": {"c": cube}}},
        **({"engines": {"w": {"url": ADDRESS, **engine}}} if "engine" in source else {}),
    }
    return runner.yaml(yaml.safe_dump(settings))


def asked(context: ApplicationContext, **question: object) -> list[tuple[object, ...]]:
    """Return the rows of a result."""
    return [*context[Manager].query_sync("c", CubeQuery.parse({"measures": ["n"], **question})).rows]
