"""The relations of PostgreSQL's catalogue: their columns, and where their rows come from."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from importlib.resources import files

FOLDER = files("app_framework.sql_endpoint") / "postgres"

SCHEMAS = {"pg_catalog": "postgres", "information_schema": "information"}
"""Our schema for each schema of the catalogue: DuckDB has schemas of the same names, which nobody can extend."""


@dataclass(frozen=True, slots=True)
class Relation:
    """A table or a view of the catalogue."""

    schema: str
    name: str
    oid: int
    kind: str  # `r` for tables, `v` for views
    columns: Mapping[str, str]  # PostgreSQL's types by the names of the columns
    rows: str  # the query that returns its rows; "" if it is empty


@cache
def relations() -> Mapping[tuple[str, str], Relation]:
    """Return the relations by their schema and name. A relation that another one reads stands before it."""
    queries = re.split(r"^-- relation (\S+)\n", (FOLDER / "rows.sql").read_text(encoding="utf-8"), flags=re.MULTILINE)
    rows = dict(zip(queries[1::2], queries[2::2], strict=True))
    lines = {
        line.partition(" ")[0]: line for line in (FOLDER / "relations.txt").read_text(encoding="utf-8").splitlines()
    }
    found = {}
    for full_name in (*rows, *lines.keys() - rows.keys()):
        _, oid, kind, *columns = lines[full_name].split()
        schema, _, name = full_name.partition(".")
        types = dict(column.split(":") for column in columns)
        found[schema, name] = Relation(schema, name, int(oid), kind, types, rows.get(full_name, ""))
    return found
