"""An application that is inferred from files: its tables, the references between them, and a cube."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from app_framework.database.database import Database
from app_framework.database.model.schema import Table
from app_framework.inference.model import InferredCube, TableRoles, infer_cube
from app_framework.inference.profile import Reader, TableProfile, profile_table
from app_framework.inference.references import FoundReference, base_table, find_references, referred_tables
from app_framework.inference.trees import add_trees

INFERENCE_S_MAX = 600.0
"""The time in which a cube must be found."""


@dataclass(frozen=True, slots=True)
class InferredApplication:
    """The tables of files, the references between them, and the cube over them."""

    tables: Sequence[Table]
    profiles: Mapping[str, TableProfile]
    references: Sequence[FoundReference]
    cube: InferredCube


async def infer_application(
    database: Database, tables: Sequence[Table], levels: Mapping[str, Sequence[str]] | None = None
) -> InferredApplication:
    """Return the application for the loaded tables of a database, which gets the references between them.

    Args:
        database: the database. The references that it has already are kept.
        tables: the declarations of its tables.
        levels: by table, the columns that are levels whatever their values are. Keys and referring columns always are.
    """
    declared = [*database.references]

    def find_roles(reader: Reader, table: Table) -> TableRoles:
        referring = (name for each in declared if each.source == table.name for name in each.source_columns)
        roles = TableRoles.of(reader, profile_table(reader, database.tables[table.name]))
        if roles.profile.rows == 1 and len(tables) > 1:  # parameters, to whose key no other table refers
            return roles
        return roles.with_levels({*table.key, *referring, *(levels or {}).get(table.name, ())})

    def infer(reader: Reader) -> InferredApplication:
        roles = [find_roles(reader, table) for table in tables]
        references = find_references(reader, roles, declared)
        base = base_table(roles, references)
        profiles = {each.profile.name: each.profile for each in roles}
        referred = referred_tables(base, roles, references)
        cube = infer_cube(reader, base, referred)
        add_trees(reader, cube, referred)
        return InferredApplication(tables, profiles, references, cube)

    application = await database.submit_job(infer, INFERENCE_S_MAX).wait()
    if found := [each.reference for each in application.references if each.reference not in declared]:
        await database.add_references(found).wait()
    return application
