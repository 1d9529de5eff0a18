"""The level with the file of each row. Its column takes no part in any other guess."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from app_framework.database.expressions.parser import column_text
from app_framework.database.model.schema import Table, TableSchema
from app_framework.inference.field_names import FieldNames, choose_heading
from app_framework.inference.model import InferredCube, ReferredTable


def add_file_level(
    cube: InferredCube, column: str, joined: ReferredTable | None = None, reserved: Iterable[str] = ()
) -> InferredCube:
    """Return a cube with a last dimension for the file column of its main table, or of a joined one."""
    levels = cube.definition.levels
    names = FieldNames((), [*cube.measures, *(level.name for level in levels), *cube.aliases, *reserved])
    name = names.choose(f"{joined.title}_file" if joined else "file")
    headings = [*cube.dimensions, *(level.caption or level.name for level in levels), *reserved]
    heading = choose_heading(f"File of {joined.heading.lower()}" if joined else "File", headings)
    path = joined.path if joined else ()
    level = {"column": ".".join(map(column_text, (*path, column))), "caption": heading}
    return replace(
        cube,
        dimensions={**cube.dimensions, heading: {"levels": {name: level}}},
        reasons={**cube.reasons, ("dimensions", heading): "the file that a row comes from"},
    )


def find_file_column(table: Table | None, schema: TableSchema) -> str:
    """Return the file column that a table declares and has, or an empty text."""
    column = table.source.file_column if table and table.source else ""
    return column if column in schema.columns else ""


def hide_file_column(table: Table, schema: TableSchema) -> TableSchema:
    """Return a table with only the columns that are in its files."""
    hidden = find_file_column(table, schema), table.source.row_column if table.source else ""
    return replace(schema, columns={name: column for name, column in schema.columns.items() if name not in hidden})
