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


async def infer_application(database: Database, tables: Sequence[Table]) -> InferredApplication:
    """Return the application for the loaded tables of a database, which gets the references between them."""

    def infer(reader: Reader) -> InferredApplication:
        roles = [TableRoles.of(reader, profile_table(reader, database.tables[table.name])) for table in tables]
        references = find_references(reader, roles)
        base = base_table(roles, references)
        profiles = {each.profile.name: each.profile for each in roles}
        referred = referred_tables(base, roles, references)
        cube = infer_cube(reader, base, referred)
        add_trees(reader, cube, referred)
        return InferredApplication(tables, profiles, references, cube)

    application = await database.submit_job(infer, INFERENCE_S_MAX).wait()
    if application.references:
        await database.add_references([each.reference for each in application.references]).wait()
    return application
