"""Statements with which tools look for tables, as `record_statements.py` recorded them."""

import csv
from pathlib import Path

import pytest

from app_framework.sql_endpoint.relations import FOLDER
from app_framework.sql_endpoint.types import oid_of
from app_framework.sql_endpoint.typing.dialect import parse, sql_of
from app_framework.sql_endpoint.typing.result_types import with_oids
from tests.examples import sample

OTHER_VERSIONS = ("psql", "sqlalchemy14")
RECORDED = sorted((Path(__file__).parent / "statements").glob("*.txt"), key=lambda file: file.stem in OTHER_VERSIONS)


@pytest.mark.slow
@pytest.mark.parametrize("file", sample(len(RECORDED) - len(OTHER_VERSIONS), RECORDED), ids=lambda file: file.stem)
def test_tools_get_the_columns_that_postgres_returns(cursor, file):
    differences = []
    for entry in file.read_text().split("-" * 20 + "\n")[1:]:
        columns, *lines = entry.splitlines()
        parameters = [line.removeprefix("parameter: ") for line in lines if line.startswith("parameter: ")]
        statement = "\n".join(lines[len(parameters) :])
        expected = columns.removeprefix("columns: ")
        found = columns_of(cursor, statement, [value(each) for each in parameters])
        # numbers of the catalogue are sent as names, so their type is text
        if found != expected.replace("regclass", "text").replace("regproc", "text"):
            differences.append((statement, expected, found))
    assert differences == []


def columns_of(cursor, statement, parameters):
    """Run a statement, and return the names and types of its columns."""
    tree = parse(cursor.connection, statement)
    oids = cursor.bind(tree)
    sql = sql_of(cursor.connection, tree)
    result = cursor.connection.sql(sql, params=parameters or None).to_arrow_table()
    assert parameters or cursor.columns(sql) == result.schema
    fields = with_oids(result.schema, oids)
    return ", ".join(
        f"{field.name} {TYPE_NAMES[int((field.metadata or {}).get(b'oid', oid_of(field.type)))]}" for field in fields
    )


def value(written):
    text = None if written == "NULL" else written[1:-1].replace("''", "'")
    return text[1:-1].split(",") if text and text.startswith("{") else text


def type_names():
    """Return the names that SQL has for types, by their numbers."""
    with (FOLDER / "types.csv").open() as file:
        return {int(row["oid"]): row["sql_name"] for row in csv.DictReader(file)}


TYPE_NAMES = type_names()
