"""Corrected types of columns. Inference sees the converted values, and the fields of the cube then convert them."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from copy import deepcopy
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from app_framework._internal.tabular.quoting import quote
from app_framework.database.database import Database
from app_framework.database.expressions.parser import UnresolvedNameError
from app_framework.database.model.schema import Table, TableSchema
from app_framework.errors import near_matches
from app_framework.files.formats import format_of_files
from app_framework.files.settings import RECOGNISED
from app_framework.inference.column_words import COUNTS, TOTALS, has_word
from app_framework.inference.corrections import CorrectionError, list_hierarchies
from app_framework.inference.model import InferredCube, TableRoles
from app_framework.inference.opened.conversions import ColumnType, Conversion, choose_conversion
from app_framework.inference.opened.converting_reader import ColumnKey, ConvertingReader
from app_framework.inference.profile import ColumnProfile, Reader, TableProfile, profile_table
from app_framework.inference.roles import IN_DOUBT, LEVEL_MEMBERS_MAX, SPREADSHEET_DATE, ColumnRole, Use, find_roles
from app_framework.olap.model.aggregation import AGGREGATIONS
from app_framework.olap.model.dimension import JoinTree

if TYPE_CHECKING:
    from app_framework.inference.application import InferredApplication, TableStudy


REASON = "its type was corrected in the Studio"
_LASTING_USES = (Use.SUM, Use.MEAN, Use.LEVEL, Use.FLAG, Use.ID)
_MONTHS = "months"
"""The use of a date that spans two years, and therefore has a level with the months of both."""
_NAME = r'"(?:[^"]|"")*"|[^\W\d]\w*'
_TOKEN = re.compile(
    rf"""'(?:[^']|'')*'|(?i:\bAS\s+\w+)|\d[\w.]*|(?P<path>(?:{_NAME})(?:\.(?:{_NAME}))*)(?P<call>\s*[('])?"""
)
"""Texts, types, numbers and calls are matched as a whole, so that no part of them is taken for a column."""


def describe_type(role: ColumnRole) -> str:
    """Return the type that a column is treated as. Beside those that users can choose, there are some others."""
    if role.role is Use.DATE or role.column.kind == "date" or role.reason == SPREADSHEET_DATE:
        return "date"
    if role.role is Use.PART:
        return "year" if role.part == "year" else "part"
    if role.column.is_number:
        return "number" if role.role in (Use.SUM, Use.MEAN) else "code"
    return role.column.kind


def list_uses(table: TableRoles, *, is_main: bool) -> dict[str, str]:
    """Return the uses of the columns of a table whose fields could have other names with more rows."""
    uses = {}
    for name, role in table.roles.items():
        column = role.column
        if role.role is Use.DATE:
            first, last = (str(end)[:4] for end in (column.low, column.high))
            if column.retains_months or (first.isdecimal() and last == f"{int(first) + 1:04}"):
                uses[name] = _MONTHS
        elif is_main and column.is_number and role.role in _LASTING_USES and role.reason != SPREADSHEET_DATE:
            uses[name] = role.role.name.lower()
    return uses


def retain_uses(study: TableStudy, uses: Mapping[ColumnKey, str]) -> TableStudy:
    """Return a study in which columns have their earlier uses, so that their fields keep the names that views know."""
    tables = []
    for table in study.roles:
        roles = dict(table.roles)
        for name, role in table.roles.items():
            earlier = uses.get((table.profile.name, name), "")
            if earlier == _MONTHS and role.role is Use.DATE:
                roles[name] = replace(role, column=replace(role.column, retains_months=True))
            use = Use.__members__.get(earlier.upper())
            if use in (Use.LEVEL, Use.FLAG) and role.role not in (Use.LEVEL, Use.FLAG):
                use = Use.LEVEL if role.column.distinct <= LEVEL_MEMBERS_MAX else Use.ID
            elif use in (Use.LEVEL, Use.FLAG):
                continue
            if use in _LASTING_USES and use is not role.role and role.column.is_number and not role.closing:
                roles[name] = ColumnRole(role.column, use, "as when the files were first opened")
        tables.append(table if roles == table.roles else replace(table, roles=roles))
    return replace(study, roles=tables)


def correct_types(
    reader: Reader, database: Database, study: TableStudy, types: Mapping[ColumnKey, ColumnType]
) -> TableStudy:
    """Return a study in which exactly these columns have corrected types.

    Raises:
        CorrectionError: there is no such column, or its values cannot have the type.
    """
    study = study.guessed or study
    tables = {table.profile.name: table for table in study.roles}
    sources = {table.name: table.source for table in study.tables}
    conversions = {}
    for (name, column_name), wanted in types.items():
        table = _find_table(tables, name, column_name)
        source = sources[name]
        column = table.profile.columns[column_name]
        conversion = choose_conversion(reader, name, column, wanted, source.settings if source else RECOGNISED)
        conversions[name, column_name] = conversion
        (converted,) = database.describe(f"SELECT {conversion.write(quote(column_name))} FROM {quote(name)}")
        schema = TableSchema(name, {column_name: replace(converted, name=column_name)})
        converting = ConvertingReader(reader, {(name, column_name): conversion}, database)
        profile = profile_table(converting, schema, detects_dates=False)
        column = replace(profile.columns[column_name], label=column.label)
        role = _choose_role(converting, replace(profile, columns={column_name: column}), column, wanted)
        tables[name] = replace(
            table,
            profile=replace(table.profile, columns={**table.profile.columns, column_name: column}),
            roles={**table.roles, column_name: role},
            whole_dates=[date for date in table.whole_dates if date.column.name != column_name],
            zones={key: zone for key, zone in table.zones.items() if key != column_name or not conversion.template},
        )
    return replace(study, roles=[*tables.values()], conversions=conversions, guessed=study)


def convert_fields(cube: InferredCube, application: InferredApplication, database: Database) -> InferredCube:
    """Return a cube whose levels and measures, including the user's own, read columns as their corrected types."""
    conversions = list_conversions(application)
    if not conversions:
        return cube
    references = [link.reference for link in application.references]
    tree = JoinTree(database.tables[cube.definition.base], database.tables, references)
    names = {column for _, column in conversions}

    def find_conversion(path: str) -> tuple[Conversion | None, str]:
        parts = tuple(part[1:-1].replace('""', '"') if part[0] == '"' else part for part in re.findall(_NAME, path))
        if not parts or parts[-1] not in names:
            return None, path
        try:
            join, column = tree.column(parts)
        except UnresolvedNameError:  # the cube reports it
            return None, path
        return conversions.get((join.table.name, column.name)), ".".join(map(quote, parts))

    def convert(token: re.Match[str]) -> str:
        conversion, column = find_conversion(token["path"]) if token["path"] and not token["call"] else (None, "")
        return f"({conversion.write(column)})" if conversion else token[0]

    converted = deepcopy(cube)
    for body, key in _list_expressions(converted):
        if key == "column" and _TOKEN.fullmatch(body[key]):
            conversion, _ = find_conversion(body[key])
            if conversion and conversion.type == "year":  # its name no longer shows that it is one
                body["part"] = "year"
        body[key] = _TOKEN.sub(convert, body[key])
    return converted


def list_conversions(application: InferredApplication) -> dict[ColumnKey, Conversion]:
    """Return the conversions that change the values of columns."""
    conversions = application.study.conversions if application.study else {}
    return {key: conversion for key, conversion in conversions.items() if conversion.template}


def list_text_columns(application: InferredApplication, table: Table) -> list[str]:
    """Return the columns to load as text from now on, so that later files and their conversion see the same values.

    As numbers, the codes 1.10 and 1.1 would be equal. Keys keep the type that their joins need.
    """
    study = application.study
    if study is None or table.source is None or format_of_files(table.source.format) == "parquet":
        return []
    joins = [link.reference for link in application.references]
    keys = {name for join in joins if join.source == table.name for name in join.source_columns}
    keys |= {name for join in joins if join.target == table.name for name in join.target_columns}
    guessed = next(roles for roles in (study.guessed or study).roles if roles.profile.name == table.name)
    columns = []
    for (name, column), conversion in study.conversions.items():
        if name == table.name:
            family = guessed.profile.columns[column].type.family
            is_code = conversion.type == "text" and family in ("float", "decimal") and column not in keys
            if conversion.type == "number" and column in keys and table.columns.get(column) == "int64":
                continue
            if is_code or (family == "text" and (conversion.template or column in table.columns)):
                columns.append(column)
    return columns


def _find_table(tables: Mapping[str, TableRoles], name: str, column: str) -> TableRoles:
    if name not in tables:
        raise CorrectionError(f"There is no table {name!r}.")
    if column not in tables[name].roles:
        near = "".join(f" Did you mean {match!r}?" for match in near_matches(column, tables[name].roles)[:1])
        raise CorrectionError(f"The table {name!r} has no column {column!r}.{near}")
    return tables[name]


def _choose_role(reader: Reader, table: TableProfile, column: ColumnProfile, wanted: ColumnType) -> ColumnRole:
    if wanted == "year":
        return ColumnRole(column, Use.PART, REASON, "year")
    if wanted in ("date", "unix_time"):
        return ColumnRole(column, Use.DATE, REASON)
    guessed = find_roles(reader, table)[column.name]
    if wanted in ("text", "trimmed_text"):
        return ColumnRole(column, Use.LEVEL if column.distinct <= LEVEL_MEMBERS_MAX else Use.ID, REASON)
    if guessed.role in (Use.SUM, Use.MEAN):
        return guessed
    if has_word(column.words, TOTALS | COUNTS):
        return ColumnRole(column, Use.SUM, REASON)
    return ColumnRole(column, Use.MEAN, IN_DOUBT)


def _list_expressions(cube: InferredCube) -> Iterator[tuple[dict[str, Any], str]]:
    """Yield the declarations that have an expression over rows, each with the key of the expression."""
    for body in cube.measures.values():
        yield from (
            (body, key) for key, value in body.items() if key in (*AGGREGATIONS, "by") and isinstance(value, str)
        )
    for dimension in cube.dimensions.values():
        for hierarchy in list_hierarchies(dimension).values():
            if "date" in hierarchy:
                yield hierarchy, "date"
            elif "tree" not in hierarchy:
                for level in hierarchy["levels"].values():
                    yield from ((level, key) for key in ("column", "expression") if key in level)
                    if isinstance(level.get("order"), dict) and "by" in level["order"]:
                        yield level["order"], "by"
