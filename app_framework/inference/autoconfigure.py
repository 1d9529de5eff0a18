"""Creation of the cube that is inferred from the tables of an application. `af open` adds it to one."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial

from app_framework._internal.clock import Clock
from app_framework._internal.text.progress import progress
from app_framework.boot import ApplicationContext, Availability, Environment, bean, configuration
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.database import Database
from app_framework.database.model.schema import Table
from app_framework.database.properties import ColumnProperties, DatabaseProperties
from app_framework.files.formats import LAKES
from app_framework.inference.application import INFERENCE_S_MAX, InferredApplication, infer_application
from app_framework.inference.column_words import BALANCES, has_word, split_name
from app_framework.inference.declarations import Declarations
from app_framework.inference.exponents import DUMPED_NULL, choose_number_types, has_dumped_nulls
from app_framework.inference.field_names import choose_heading
from app_framework.inference.files.data_files import OpenedTables
from app_framework.inference.files.file_level import hide_file_column
from app_framework.inference.files.known_tables import NO_NAMES
from app_framework.inference.files.saved_files import find_saved_files
from app_framework.inference.opened.converting_reader import ConvertingReader
from app_framework.inference.opened.opened_files import OpenedFiles
from app_framework.inference.profile import Reader, profile_table
from app_framework.inference.roles import find_roles
from app_framework.olap.model.definition import CubeDefinition

_SHORT_BALANCES = (("total",), ("closing",), ("ending",), ("cash",))


@dataclass(frozen=True, slots=True)
class LoadedFiles:
    """A database, and the declarations with which its tables were loaded."""

    database: Database
    tables: list[Table]


@dataclass(frozen=True, slots=True)
class FrameDeclarations:
    """The declarations of the tables that were data frames."""

    by_table: Mapping[str, Declarations]


@configuration
class InferenceConfiguration:
    """Infers a cube from the loaded tables."""

    @bean
    def opened_files(self, properties: DatabaseProperties, opened: OpenedTables | None) -> OpenedFiles:
        """The files of the tables, which collect the doubts about them."""
        return opened.files if opened else find_saved_files(properties.declared(), (), {})

    @bean(background=True)
    async def loaded_files(
        self,
        properties: DatabaseProperties,
        clock: Clock,
        environment: Environment,
        availability: Availability,
        context: ApplicationContext,
        files: OpenedFiles,
    ) -> AsyncIterator[LoadedFiles]:
        """The files. If they need types or row numbers, they are loaded again, as a saved application will."""
        load = partial(asynccontextmanager(DatabaseAutoConfiguration().database), selection=files)
        async with load(properties, clock, environment, availability, context, [], [], []) as database:
            typed = await database.submit_job(
                lambda reader: _add_types(reader, database, properties), INFERENCE_S_MAX
            ).wait()
            if typed is None:
                yield LoadedFiles(database, properties.declared())
                return
        async with load(typed, clock, environment, availability, context, [], [], []) as database:
            yield LoadedFiles(database, typed.declared())

    @bean
    def database(self, loaded_files: LoadedFiles) -> Database:
        """The database with the files."""
        return loaded_files.database

    @bean
    async def inferred_application(
        self, loaded_files: LoadedFiles, frames: FrameDeclarations | None, opened: OpenedTables | None
    ) -> InferredApplication:
        """The tables and the cube."""
        with progress("Finding levels and measures"):
            inferred = await infer_application(
                loaded_files.database,
                loaded_files.tables,
                frames.by_table if frames else {},
                opened.earlier if opened else NO_NAMES,
            )
        if opened is None or opened.cube in ("", inferred.cube.name):
            return inferred
        return replace(inferred, cube=replace(inferred.cube, name=opened.cube, base=inferred.cube.name))

    @bean
    def inferred_cube(self, inferred_application: InferredApplication) -> CubeDefinition:
        """The declaration of the cube, which the manager builds like any other."""
        return inferred_application.cube.definition


def _add_types(reader: Reader, database: Database, properties: DatabaseProperties) -> DatabaseProperties | None:
    """Return the properties with which no numbers are text, and balances have an order; None if nothing changes."""
    typed = {}
    for table in properties.declared():
        declared = properties.tables[table.name]
        columns = database.tables[table.name].columns.values()
        words: tuple[str, ...] = ()
        if declared.source is not None and has_dumped_nulls(reader, table, columns):
            words = (DUMPED_NULL,)
            source = declared.source.model_copy(update={"null_words": words})
            declared = typed[table.name] = declared.model_copy(update={"source": source})
        if declared.source is not None and _needs_row_numbers(reader, database, table):
            name = choose_heading("opened_row", database.tables[table.name].columns)
            source = declared.source.model_copy(update={"row_column": name})
            declared = typed[table.name] = declared.model_copy(update={"source": source})
        if types := choose_number_types(reader, table, columns, words):
            retyped = {}
            for name, kind in types.items():
                section = declared.columns.get(name)
                retyped[name] = (
                    section.model_copy(update={"type": kind})
                    if isinstance(section, ColumnProperties)
                    else ColumnProperties(type=kind)
                )
            typed[table.name] = declared.model_copy(update={"columns": declared.columns | retyped})
    return properties.model_copy(update={"tables": properties.tables | typed}) if typed else None


def _needs_row_numbers(reader: Reader, database: Database, table: Table) -> bool:
    """Return whether only the order of its rows tells the closing value of a column that is named like a balance."""
    schema = hide_file_column(table, database.tables[table.name])
    numbers = (split_name(name) for name, column in schema.columns.items() if column.type.numeric)
    if not any(has_word(words, BALANCES) or words in _SHORT_BALANCES for words in numbers):
        return False
    if table.source is None or table.source.row_column or table.source.format in LAKES:
        return False
    reader = ConvertingReader(reader, {}, database)
    roles = find_roles(reader, profile_table(reader, schema))
    return any(role.closing and role.closing.needs_row_numbers for role in roles.values())
