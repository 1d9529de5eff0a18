"""An application that is inferred from files: its tables, the references between them, and a cube."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from app_framework.database.database import Database
from app_framework.database.model.schema import Table
from app_framework.files.formats import FORMATS, format_of_files
from app_framework.inference.column_fields import add_columns
from app_framework.inference.declarations import Declarations, find_percentages, read_file_declarations
from app_framework.inference.files.file_level import add_file_level, find_file_column, hide_file_column
from app_framework.inference.files.known_tables import NO_NAMES, EarlierNames
from app_framework.inference.main_date import guess_main_date
from app_framework.inference.main_table import choose_main_table
from app_framework.inference.model import InferredCube, ReferredTable, TableRoles, infer_cube
from app_framework.inference.opened.conversions import Conversion
from app_framework.inference.opened.converting_reader import ConvertingReader
from app_framework.inference.profile import Reader, TableProfile, profile_table
from app_framework.inference.references import (
    PATH_LENGTH_MAX,
    REFERRED_TABLES_MAX,
    FoundReference,
    RejectedReference,
    find_references,
    list_rejected,
    reach_tables,
    referred_tables,
)
from app_framework.inference.roles import SPREADSHEET_DATE
from app_framework.inference.total_rows import describe_totals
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
    times: Mapping[str, str] = field(default_factory=dict)  # for columns of times, their zone or their notation
    warnings: Sequence[str] = ()
    rejected: Sequence[RejectedReference] = ()
    study: TableStudy | None = field(default=None, kw_only=True, repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class TableStudy:
    """The facts about tables that stay the same with other references, or with another main table."""

    tables: Sequence[Table]
    roles: Sequence[TableRoles]
    declarations: Mapping[str, Declarations]
    conversions: Mapping[tuple[str, str], Conversion] = field(default_factory=dict)  # by table and column
    guessed: TableStudy | None = None  # the study without these corrections of types
    earlier: EarlierNames = NO_NAMES


async def infer_application(
    database: Database, tables: Sequence[Table], given: Mapping[str, Declarations], earlier: EarlierNames = NO_NAMES
) -> InferredApplication:
    """Return the application for the loaded tables of a database, which gets the references between them.

    The references that it has already are kept. Tables without `given` declarations have those of their files.
    """
    declared = [*database.references]

    def find_roles(reader: Reader, table: Table, known: Declarations) -> TableRoles:
        referring = (
            name for reference in declared if reference.source == table.name for name in reference.source_columns
        )
        roles = TableRoles.of(reader, profile_table(reader, hide_file_column(table, database.tables[table.name])))
        roles = replace(roles, row_column=table.source.row_column if table.source else "")
        roles = roles.with_percentages(find_percentages(table, roles.profile))
        zoned = (name for name, column in roles.profile.columns.items() if column.type.family == "zoned")
        roles = replace(roles, zones={name: known.zones.get(name, "UTC") for name in zoned})
        if roles.profile.rows == 1 and len(tables) > 1:  # parameters, to whose key no other table refers
            return roles
        return roles.with_levels({*table.key, *referring, *known.levels}).with_categories(known.orders)

    def infer(cursor: Reader) -> InferredApplication:
        reader = ConvertingReader(cursor, {}, database)
        known = {table.name: given.get(table.name) or read_file_declarations(table) for table in tables}
        roles = [find_roles(reader, table, known[table.name]) for table in tables]
        references = find_references(reader, roles, declared, {table.name: table.key for table in tables})
        study = TableStudy(tables, roles, known, earlier=earlier)
        return build_application(reader, database, study, references, choose_main_table(reader, roles, references))

    application = await database.submit_job(infer, INFERENCE_S_MAX).wait()
    if found := [
        found_reference.reference
        for found_reference in application.references
        if found_reference.reference not in declared
    ]:
        await database.add_references(found).wait()
    return application


def build_application(
    reader: Reader, database: Database, study: TableStudy, references: Sequence[FoundReference], main_table: str
) -> InferredApplication:
    """Return the application with some references, whose cube counts the rows of a table."""
    tables = study.tables
    roles = study.roles
    known = study.declarations
    base = next(table_roles for table_roles in roles if table_roles.profile.name == main_table)
    profiles = {table_roles.profile.name: table_roles.profile for table_roles in roles}
    referred = referred_tables(base, roles, references)
    times = dict(_describe_times([ReferredTable(base, (), ()), *referred]))
    zone = next((time_zone for time_zone in times.values() if time_zone != SPREADSHEET_DATE), "UTC")
    base = _drop_zone(base, zone)
    referred = [replace(e, table=_drop_zone(e.table, zone), earlier_words=study.earlier.words) for e in referred]
    cube = replace(infer_cube(reader, base, referred), time_zone="" if zone == "UTC" else zone)
    add_trees(reader, cube, referred)
    add_columns(cube, base, referred, known)
    cube = guess_main_date(reader, cube, base, referred, references)
    file_columns = {table.name: find_file_column(table, database.tables[table.name]) for table in tables}
    for joined in (None, *referred):
        if column := file_columns[joined.table.profile.name if joined else main_table]:
            cube = add_file_level(cube, column, joined, study.earlier.own_fields)
    used = {cube.name, *(referred_table.table.profile.name for referred_table in referred)}
    for name in sorted(reach_tables(references, cube.name) - used):
        cube.omitted[f"{name}.*"] = f"beyond {REFERRED_TABLES_MAX} tables or {PATH_LENGTH_MAX} joins in a row"
    for name in sorted(used):
        cube.omitted.update({f"{name}.{column}": "unsupported type" for column in database.tables[name].unsupported})
    warnings = [remark for declarations in known.values() for remark in declarations.remarks]
    source = next(table.source for table in tables if table.name == cube.name)
    if source and "skip_totals" not in FORMATS[format_of_files(source.format)].settings:
        warnings += describe_totals(reader, base.profile)
    rejected = list_rejected(reader, roles, references, {table.name: table.key for table in tables}, cube.name)
    return InferredApplication(tables, profiles, references, cube, times, warnings, rejected, study=study)


def _describe_times(tables: Sequence[ReferredTable]) -> Iterator[tuple[str, str]]:
    """Yield the columns with a time zone or with the dates of spreadsheets, each with that fact."""
    for table in tables:
        for name, role in table.table.roles.items():
            if name in table.table.zones or role.reason == SPREADSHEET_DATE:
                yield ".".join((*table.path, name)), table.table.zones.get(name, role.reason)


def _drop_zone(table: TableRoles, zone: str) -> TableRoles:
    """Return a table whose times in the zone of the cube are not converted, so that a query can choose another zone."""
    return replace(table, zones={name: own for name, own in table.zones.items() if own != zone})
