"""`af shell` with document databases, against a real node."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from datetime import UTC, datetime

import pytest

from tests.cli.conftest import Af
from tests.documents.http.document_nodes import ALONE, DocumentCluster, document_nodes, until


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    with document_nodes(tmp_path_factory.mktemp("nodes"), "a", "b") as found:
        found.create("Fork", "a", "b")
        yield found


def run(af: Af, nodes: DocumentCluster, *lines: str, output: str = "table") -> str:
    """Run lines that all succeed, and return what they print."""
    done = af("shell", "--url", nodes["a"].url, "-o", output, *(word for line in lines for word in ("-c", line)))
    assert done.exit_code == 0, done.stderr
    return done.stdout


def test_documents_are_written_read_and_removed(af: Af, nodes: DocumentCluster) -> None:
    """With all digits of their numbers."""
    lines = run(
        af,
        nodes,
        "create database Spade",
        """put users/1 '{"Name": "Ada", "Price": 1.10}'""",
        "get users/1",
        """update users/1 '{"Name": "Bo", "Price": 2.20}'""",
        "query Users Name=Bo Price>=2",
        "remove users/1",
        "query Users",
    ).splitlines()
    assert lines[0] == "created: Spade on a, b"
    assert lines[1] == "Using database Spade"
    assert lines[2].startswith("users/1  A:")
    assert lines[3].startswith('{"Name": "Ada", "Price": 1.10,"@metadata"')
    assert lines[5].startswith('{"Name":"Bo","Price":2.20,')
    assert len(lines) == 7
    assert "Spade" in run(af, nodes, "databases")
    assert run(af, nodes, "delete database Spade") == "deleted: Spade\n"
    assert "Spade" not in run(af, nodes, "databases")
    assert run(af, nodes, "create database One 1", "delete database One").startswith("created: One on a\n")


def test_a_document_is_replaced_if_nobody_has_changed_it(af: Af, nodes: DocumentCluster) -> None:
    vector = run(af, nodes, "use Fork", "put cas/1 '{}'").split()[-1]
    run(af, nodes, "use Fork", f"""cas cas/1 {vector} '{{"n": 1}}'""")
    done = af("shell", "--url", nodes["a"].url, "-c", "use Fork", "-c", f"cas cas/1 {vector} '{{}}'")
    assert done.exit_code == 1
    assert "document 'cas/1' was changed since it was read" in done.stderr


def test_conflicts_are_shown_with_all_versions(af: Af, nodes: DocumentCluster) -> None:
    assert run(af, nodes, "use Fork", "conflicts").splitlines()[-1] == "no conflicts"
    nodes.conflict("Fork", "users/1", {"Name": "John"}, {"Name": "Doe"})
    table = run(af, nodes, "use Fork", "conflicts")
    assert "John" in table
    assert "Doe" in table
    (entry,) = json.loads(run(af, nodes, "use Fork", "conflicts", output="json").splitlines()[-1])
    assert entry["id"] == "users/1"
    done = af("shell", "--url", nodes["a"].url, "-c", "use Fork", "-c", "get users/1")
    assert done.exit_code == 1
    assert "was changed on several nodes at the same time" in done.stderr


def test_conflicts_beyond_the_first_page_are_shown(af: Af, nodes: DocumentCluster) -> None:
    ids = [f"carts/{number:03} & more" for number in range(101)]
    nodes.network.hold("a", "b")
    for name, node in nodes.items():
        changes = [{"id": id_, "document": {"Node": name}} for id_ in ids]
        node.http.post("/databases/Fork/docs", json=changes, headers=ALONE).raise_for_status()
    nodes.network.release("a", "b")
    until(lambda: nodes["a"].http.get(f"/databases/Fork/docs/{ids[-1]}").status_code == 409, "the conflicts")
    listed = json.loads(run(af, nodes, "use Fork", "conflicts", output="json").splitlines()[-1])
    assert [conflict["id"] for conflict in listed if conflict["id"].startswith("carts/")] == ids


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        (["use Frok", "get users/1"], "Did you mean: Fork"),
        (["use Fork", "get users/none"], "there is no document 'users/none'"),
        (["use Fork", "put users/2 {"], "is not JSON"),
        (["use Fork", "query Users Groups"], "'Groups' is not a condition."),
        (["use Fork", "query Users limit=many"], "`limit` is a number"),
        (["create database Pitchfork many"], "'many' is not a number of copies."),
        (["delete database Frok"], "'Frok'"),
    ],
)
def test_errors_are_explained(af: Af, nodes: DocumentCluster, lines: list[str], said: str) -> None:
    done = af("shell", "--url", nodes["a"].url, *(word for line in lines for word in ("-c", line)))
    assert done.exit_code == 1
    assert said in done.stderr
    assert "Traceback" not in done.stderr


@pytest.mark.slow
def test_values_of_entries_are_json_or_text(af: Af, nodes: DocumentCluster) -> None:
    """What `get` prints is what was written. JSON needs no quotes in a line, and quotes make text of it."""
    http = nodes["a"].http
    values = {
        "5": 5, '"5"': "5", "1.50": 1.5, "1e5": "1e5", "007": "007", "-3": -3, "true": True, "null": None,
        "hello": "hello", "'two words'": "two words", '{"a": [1, "x y"]}': {"a": [1, "x y"]},
        "'[1, 2]'": [1, 2], "{a:1}": "{a:1}",
    }  # fmt: skip
    run(af, nodes, *(f"update v{number} {written}" for number, written in enumerate(values)))
    for number, (written, value) in enumerate(values.items()):
        assert http.get(f"/tables/entries/entries/v{number}").json()["value"] == value, written
    assert run(af, nodes, "update num 5", "add num 2", "get num", "cas num 7 8", "get num") == "7\n7\n8\n"
    assert http.put("/tables/entries/entries/old", json={"value": "5"}).is_success  # as earlier shells wrote it
    assert run(af, nodes, "cas old 5 6", "get old") == "6\n"
    assert "A VALUE that is JSON is stored as JSON" in run(af, nodes, "help")
    run(af, nodes, "use Fork", 'update people/9 {"Name": "Ada Lovelace"}')
    assert http.get("/databases/Fork/docs/people/9").json()["Name"] == "Ada Lovelace"


@pytest.mark.slow
def test_a_table_with_columns_takes_objects(af: Af, nodes: DocumentCluster) -> None:
    created = nodes["a"].http.post("/tables", json={"name": "typed", "columns": {"price": "decimal(12,2)"}})
    assert created.is_success, created.text
    lines = ("use typed", """update tea '{"price": 1.50}'""", 'put milk {"price": 2}', "get tea", "get milk")
    assert run(af, nodes, *lines).splitlines()[1:] == ['{"price":1.50}', '{"price":2}']


@pytest.mark.slow
def test_an_entry_expires_after_seconds_or_at_a_time(af: Af, nodes: DocumentCluster) -> None:
    run(af, nodes, "put soon 1", "expire soon 3600", "put late 1", "expire late 2100-01-01T02:00:00+02:00")
    soon, late = (nodes["a"].http.get(f"/tables/entries/entries/{key}").json()["expires"] for key in ("soon", "late"))
    assert soon / 1000 == pytest.approx(time.time() + 3600, abs=120)
    assert late / 1000 == datetime(2100, 1, 1, tzinfo=UTC).timestamp()
