"""The sample application with its rows on the node, and with its rows in an engine."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain
from pathlib import Path

from app_framework.boot import ApplicationContext
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.engines.autoconfigure import EnginesAutoConfiguration
from app_framework.olap import Cube, CubeQuery, Manager
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.olap.errors import QueryError
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.verify.conditions import in_json
from app_framework.verify.random_queries import Topics

SAMPLE = Path(__file__).parents[2] / "sample_app"
TABLES = ("flights", "airlines", "airports", "planes", "weather")
PART = "flight % 20 = 0"
"""The condition on the flights that are used."""
AUTO = [DatabaseAutoConfiguration, EnginesAutoConfiguration, OlapAutoConfiguration, SecurityAutoConfiguration]
runner = ContextRunner(auto=AUTO)
on_node = runner.directory(SAMPLE).properties(
    {"database.tables.flights.source.where": PART, "database.path": ":memory:"}
)


def in_engine(address: str, *names: str, auto: Sequence[type] = (), **changes: object) -> ContextRunner:
    """Return the sample with some of its tables in an engine, by default all."""
    text = (SAMPLE / "application.yml").read_text()
    for name in names or TABLES:
        text = text.replace(f"{{parquet: data/nycflights13/{name}.parquet}}", f"{{engine: warehouse/{name}}}")
    text = text.replace("parquet: data", f"parquet: {SAMPLE}/data")
    return ContextRunner(auto=[*AUTO, *auto]).yaml(text).properties({"engines.warehouse.url": address, **changes})


def file(table: str) -> tuple[Path, str]:
    """Return the file of a table, and the condition on its rows."""
    return SAMPLE / "data/nycflights13" / f"{table}.parquet", PART if table == "flights" else "true"


def asked(context: ApplicationContext, question: object) -> list[tuple[object, ...]] | str:
    """Return the rows of a result, or why the query is refused."""
    try:
        return [*context[Manager].query_sync("flights", CubeQuery.parse(question)).rows]
    except QueryError as error:
        return error.problems[0].detail


def topics(context: ApplicationContext) -> Topics:
    """Return what queries about the sample can contain."""
    cube = context[Manager].cube("flights")
    assert isinstance(cube, Cube)
    levels = {each.full_name: [level.name for level in each.levels] for each in cube.model.hierarchies}
    members = {
        name: [in_json(member) for member in context.call(cube.members(name, limit=50))]
        for name in chain.from_iterable(levels.values())
    }
    return Topics(levels, members, [*cube.model.measures], calculated=["flights", "distance", "avg_dep_delay"])
