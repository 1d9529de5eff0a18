"""Validates the declaration of a table that follows a stream, before any message is read."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from hashlib import blake2b
from typing import TYPE_CHECKING

from app_framework._internal.tabular.errors import EngineError
from app_framework._internal.tabular.quoting import names, quote
from app_framework.database.commits.key_index import has_rowids
from app_framework.database.commits.staging import find_unique_references
from app_framework.database.errors import ExpressionError, ModelError, ModelProblem
from app_framework.database.loading.source_rows import write_condition
from app_framework.database.model.retention_period import count_retained_values
from app_framework.database.model.schema import Reference, TableSchema
from app_framework.database.properties import TableProperties
from app_framework.database.streams.keyed_changes import ChangeRules
from app_framework.database.streams.position import TablePosition
from app_framework.database.versions.receipt import Receipts
from app_framework.errors import near_matches
from app_framework.files.renamed_columns import list_renames
from app_framework.messaging.errors import InvalidSubjectError
from app_framework.messaging.subject import check_pattern

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_VERSION_FAMILIES = ("integer", "timestamp", "zoned")


def read_rules(
    cursor: Cursor, table: TableSchema, declared: TableProperties, references: Sequence[Reference]
) -> ChangeRules:
    """Return the rules of a table.

    Raises:
        ModelError: its declaration has errors.
    """
    assert declared.source is not None
    problems = [*_find_problems(table, declared, references)]
    where = ""
    if declared.source.where:
        try:
            where = _read_condition(cursor, table, declared.source.where)
        except ModelError as error:
            problems += error.problems
    if problems:
        raise ModelError(problems)
    column, period = next(iter(declared.keep.items()), ("", ""))
    return ChangeRules(table, declared.source.version, where, column, count_retained_values(period))


def hash_declaration(rules: ChangeRules, declared: TableProperties) -> str:
    """Return a digest of all settings that decide which rows the messages of a stream lead to."""
    source = declared.source
    assert source is not None
    table = rules.table.of_source
    types = {name: column.type.sql for name, column in table.columns.items()}
    keep = {column: " ".join(str(period).split()) for column, period in declared.keep.items()}
    checks = sorted(check.sql for check in table.checks)
    selection = [source.subject, rules.where, source.version, source.deleted, sorted(table.key)]
    decisive = json.dumps([selection, types, keep, checks], sort_keys=True)
    return blake2b(decisive.encode(), digest_size=12).hexdigest()


def is_read_again(
    cursor: Cursor, table: TableSchema, declared: TableProperties, references: Sequence[Reference]
) -> bool:
    """Return whether the stored rows of a table come from another stream or from other settings.

    Raises:
        ModelError: its declaration has errors.
    """
    assert declared.source is not None
    declaration = hash_declaration(read_rules(cursor, table, declared, references), declared)
    receipts = Receipts(cursor)
    receipts.prepare()
    if (position := TablePosition.read(receipts, table.name)) is None:
        return False
    previous_names = map_previous_names(table.name, declared)
    return position.stream != declared.source.stream or not position.fits(declaration, previous_names)


def map_previous_names(name: str, declared: TableProperties) -> dict[str, str]:
    """Return the columns by their `renamed-from` in lower case, except names that a column has again."""
    present = {column.casefold() for column in declared.columns}
    renames = list_renames(declared.table(name).renamed_columns)
    return {old.casefold(): new for new, old in renames if old.casefold() not in present}


def _find_problems(
    table: TableSchema, declared: TableProperties, references: Sequence[Reference]
) -> Iterator[ModelProblem]:
    source = declared.source
    assert source is not None
    path = ("database", "tables", table.name)
    try:
        check_pattern(source.subject or ">")
    except InvalidSubjectError as error:
        yield ModelProblem((*path, "source", "subject"), "INVALID_SUBJECT", f"{error}.")
    if source.version:
        yield from _check_version(table, source.version)
    for column in declared.keep.keys() - {*table.key}:
        text = f"`keep` of a stream needs a column of the key, which deletions have too, and {column!r} is none."
        yield ModelProblem((*path, "keep", column), "INVALID_KEEP", text, of_key=True)
    if not has_rowids(table):
        text = "a table that follows a stream cannot have a column `rowid`."
        yield ModelProblem((*path, "columns"), "INVALID_NAME", text, of_key=True)
    for column in (name for name in table.key if table.columns[name].type.family in ("array", "other")):
        text = (
            f"the key of a table that follows a stream cannot have {column!r}, which is {table.columns[column].type}."
        )
        yield ModelProblem((*path, "key"), "KEY_REQUIRED", text)
    for reference in find_unique_references(table, references):
        text = (
            f"table {table.name!r} follows a stream, so only its key is unique, but `{reference}` needs other columns."
        )
        yield ModelProblem((*path, "key"), "NOT_UNIQUE_KEY", text)


def _check_version(table: TableSchema, version: str) -> Iterator[ModelProblem]:
    path = ("database", "tables", table.name, "source", "version")
    if version not in table.columns:
        text = f"table {table.name!r} has no column {version!r}."
        yield ModelProblem(path, "UNKNOWN_COLUMN", text, near_matches(version, table.columns), word=version)
    elif version in table.key:
        yield ModelProblem(path, "INVALID_VERSION", f"{version!r} is in the key, so it cannot order the key's changes.")
    elif (kind := table.columns[version].type).family not in _VERSION_FAMILIES:
        text = f"a version is a whole number or a timestamp, and {version!r} is {kind}."
        yield ModelProblem(path, "INVALID_VERSION", text)


def _read_condition(cursor: Cursor, table: TableSchema, where: str) -> str:
    path = ("database", "tables", table.name, "source", "where")
    rows = f"SELECT {names(table.of_source.columns)} FROM {quote(table.name)}"  # noqa: S608
    try:
        condition = write_condition(cursor, table.name, where, rows)
        # TRY refuses functions whose result changes, with which the copies of a table would differ.
        (column,) = cursor.describe(f"SELECT TRY({condition}) FROM ({rows})")  # noqa: S608 - it was parsed
    except ExpressionError as error:
        text = str(error).replace("the files of table", "the messages of table")
        raise ModelError([ModelProblem(path, "INVALID_EXPRESSION", text, error.near, word=error.word)]) from None
    except EngineError as error:
        raise ModelError([ModelProblem(path, "INVALID_EXPRESSION", error.reason.splitlines()[0])]) from None
    if column.type.family != "boolean":
        raise ModelError([ModelProblem(path, "INVALID_EXPRESSION", f"`where` is no condition, but {column.type}.")])
    return condition
