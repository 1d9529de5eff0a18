import re

import duckdb
import pytest

from app_framework.sql_endpoint.errors import SqlError
from app_framework.sql_endpoint.syntax.syntax_tree import children
from app_framework.sql_endpoint.typing.dialect import parse
from app_framework.sql_endpoint.typing.signatures import signatures

pytestmark = pytest.mark.slow

ROWS = [row for rows in signatures().values() for row in rows]
PERMITTED = {name for row in ROWS for name in re.findall(r"\w+", row.template or row.name)}
"""The functions of DuckDB that the table of signatures leads to."""


@pytest.fixture(scope="module")
def functions():
    """The kinds and the stability of every function of DuckDB by its name."""
    with duckdb.connect() as connection:
        rows = connection.execute("SELECT function_name, function_type, stability FROM duckdb_functions()").fetchall()
    return {name: [row[1:] for row in rows if row[0] == name] for name in {row[0] for row in rows}}


def test_permitted_functions_compute_from_their_arguments_alone(functions):
    """A function that reads settings, variables or schemas can return something else when it is called again."""
    changing = {name for name in PERMITTED for _, stability in functions.get(name, ()) if stability == "VOLATILE"}
    depending = {
        name for name in PERMITTED for _, stability in functions.get(name, ()) if stability == "CONSISTENT_WITHIN_QUERY"
    }
    read_time_zone = {"age", "date_part", "date_trunc", "day", "generate_series", "make_timestamptz", "month"}
    read_time_zone |= {"time_bucket", "timezone", "year"}
    assert (changing, depending) == ({"gen_random_uuid", "random"}, {"now", *read_time_zone})


def test_all_other_functions_of_duckdb_are_refused(cursor, functions, monkeypatch):
    monkeypatch.setattr("app_framework.sql_endpoint.typing.calls.near_matches", lambda *_: ())  # they take long
    reached = set()
    for name, found in functions.items():
        call = '"' + name.replace('"', '""') + "\"('x')"
        for is_table in {kind.startswith("table") for kind, _ in found}:
            reached |= called(cursor, f"SELECT * FROM {call}" if is_table else f"SELECT {call}")
    assert reached <= PERMITTED | {*signatures(), "row"}


def called(cursor, statement):
    """Return the functions of DuckDB that a statement calls, none if it is refused."""
    try:
        tree = parse(cursor.connection, statement)
        cursor.bind(tree)
    except SqlError:
        return set()
    paths = [node["qualified_name"]["path"] for node in nodes(tree) if node.get("class") == "FUNCTION"]
    return {path[-1].lower() for path in paths if path[:-1] != ["postgres"]}


def nodes(node):
    yield node
    for child in children(node):
        yield from nodes(child)


def test_duckdb_itself_reads_no_file_and_changes_no_setting(cursor, tmp_path):
    """Not only the names are checked: the catalogue's DuckDB would refuse as well."""
    path = tmp_path / "secret.csv"
    path.write_text("a\n1\n")
    with pytest.raises(duckdb.PermissionException):
        cursor.connection.execute(f"SELECT * FROM read_csv('{path}')")
    with pytest.raises(duckdb.InvalidInputException, match="locked"):
        cursor.connection.execute("SET enable_external_access = true")
