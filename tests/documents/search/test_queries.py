"""Queries over documents, compared with plain Python over the same documents."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from decimal import Decimal
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from hypothesis import example, given, settings, strategies as st

from app_framework._internal.text.json_text import write
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.search import plan as query_plan, results as query_answer
from app_framework.documents.search.index_file import IDS, UNUSED_MS, DocumentIndexes
from app_framework.documents.search.results import DocumentAnswer
from app_framework.documents.storage.database_file import Change, DatabaseFile, new_log_id
from app_framework.documents.storage.document import change_of
from tests.examples import examples

MISSING = object()

words = st.sampled_from(["", "a", "A", "ab", "ab c", "ß", "ü", "z", "🚀", "1", "true", '"', "\\", "\n", "[1]", "{}"])
numbers = st.one_of(
    st.integers(-3, 3),
    st.sampled_from([2**53, 2**53 + 1, 2**63 - 1, 2**63, -(2**63), -(2**63) - 1, 10**30, 10**400]),
    st.sampled_from(
        [Decimal(text) for text in ("0.1", "0.10", "0.10000000000000000001", "0.09999999999999999999", "1.0", "1E+400")]
        + [Decimal(text) for text in ("9007199254740993.0", "9007199254740992.5", "1E-400", "-1E-400", "-2.5", "3E0")]
    ),
    st.decimals(allow_nan=False, allow_infinity=False, min_value=-5, max_value=5),
)
scalars = st.one_of(st.none(), st.booleans(), numbers, words)
names = st.sampled_from(["a", "b", "Straße", "x.y"])
values = st.recursive(
    scalars, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(names, inner, max_size=3), max_leaves=6
)
documents = st.lists(st.dictionaries(names, values, max_size=4), max_size=8)
plain_paths = st.sampled_from(["a", "b", "Straße", '"x.y"', "a.b", 'b.a."x.y"'])
list_paths = st.sampled_from(["a[]", "b[]", "a[].b", "b.a[]", "a[].b[]"])
tests = st.one_of(
    scalars,
    st.lists(scalars, max_size=4),
    st.builds(lambda members: {"not": members}, scalars | st.lists(scalars, max_size=3)),
    st.builds(lambda prefix: {"prefix": prefix}, words),
    st.builds(lambda low, high: {"from": low, "to": high}, numbers, numbers),
    st.builds(lambda low, high: {"from": low, "to": high}, words, words),
    st.builds(lambda low: {"from": low}, numbers | words),
    st.builds(lambda high: {"to": high}, numbers | words),
)
conditions = st.dictionaries(plain_paths | list_paths, tests, max_size=2)


def steps_of(path: str) -> list[str]:
    """Split a path, with `[]` as steps of their own."""
    quoted = path.replace('"x.y"', "x y").replace("[]", ".[]")
    return [step.replace("x y", "x.y") for step in quoted.split(".")]


def reached(value: object, steps: Sequence[str]) -> Iterator[object]:
    """Yield the values at a path."""
    if not steps:
        yield value
    elif steps[0] == "[]":
        for element in value if isinstance(value, list) else ():
            yield from reached(element, steps[1:])
    else:
        yield from reached(value.get(steps[0], MISSING) if isinstance(value, dict) else MISSING, steps[1:])


def kind(value: object) -> type:
    for each in (bool, str, list, dict):
        if isinstance(value, each):
            return each
    return type(None) if value is None or value is MISSING else Decimal


def is_same(value: object, member: object) -> bool:
    if kind(value) != kind(member) or kind(value) in (list, dict):
        return False
    return value == member or kind(value) is type(None)


def passes(value: object, test: object) -> bool:
    if not isinstance(test, dict):
        return any(is_same(value, member) for member in (test if isinstance(test, list) else [test]))
    if "prefix" in test:
        return isinstance(value, str) and value.startswith(test["prefix"])
    bounds = [test[key] for key in ("from", "to") if key in test]
    if any(kind(value) != kind(bound) for bound in bounds):
        return False
    return test.get("from", value) <= value <= test.get("to", value)


def holds(document: Mapping[str, Any], where: Mapping[str, object]) -> bool:
    for path, test in where.items():
        is_negative = isinstance(test, dict) and "not" in test
        wanted = test["not"] if is_negative else test
        if any(passes(value, wanted) for value in reached(document, steps_of(path))) == is_negative:
            return False
    return True


def sort_key(value: object) -> tuple:
    """Return the key of a value in the order of a query, for an ascending one."""
    if kind(value) is type(None):
        return (3,)
    if isinstance(value, str):
        return (1, value.encode())
    return (0, Decimal(value)) if kind(value) in (bool, Decimal) else (1, write(value).encode())


def stored(folder: str, contents: Sequence[Mapping[str, object]]) -> DatabaseFile:
    file = DatabaseFile.create(Path(folder, "a.db"), log=new_log_id("A"), is_durable=False)
    with file.transaction():
        file.write([change_of(f"x/{number}", write(each)) for number, each in enumerate(contents)], now_ms=0)
    return file


@contextmanager
def indexed(file: DatabaseFile, fields: Sequence[str]) -> Iterator[DocumentIndexes]:
    """Index some fields, of all documents or of one collection."""
    indexes = DocumentIndexes(file)
    indexes.declare({"": [*fields[::2], IDS], "X": fields[1::2]})
    while indexes.update(now_ms=0):
        pass
    assert {each.is_complete for each in indexes.list()} == {True}
    yield indexes
    indexes.close()


def ids(
    file: DatabaseFile, query: Mapping[str, object], indexes: DocumentIndexes | None = None, cursor: str | None = None
) -> list[int]:
    """Return the numbers of the found documents, page by page."""
    found: list[int] = []
    while True:
        with DocumentAnswer(file, DocumentQuery.parse({**query, "cursor": cursor}), indexes=indexes) as answer:
            page = json.loads(b"".join(answer.pieces()))
        found += [int(each["@metadata"]["@id"].removeprefix("x/")) for each in page["results"]]
        cursor = page["cursor"]
        if cursor is None:
            return found


@pytest.mark.slow
@settings(max_examples=examples(50), deadline=None)
@given(documents, conditions, st.lists(conditions, max_size=2))
@example([{"a": Decimal("0.1")}], {"a": Decimal("0.10000000000000000001")}, [])
@example([{"a": 2**63}], {"a": {"from": 2**63 + 1}}, [])
def test_a_query_finds_what_python_finds(
    contents: list[dict[str, object]], where: dict[str, object], alternatives: list[dict[str, object]]
) -> None:
    with TemporaryDirectory() as folder:
        file = stored(folder, contents)
        found = ids(file, {"where": where, "any": alternatives})
        file.close()
    wanted = [
        number
        for number, each in enumerate(contents)
        if holds(each, where) and (not alternatives or any(holds(each, other) for other in alternatives))
    ]
    assert found == wanted


@pytest.mark.slow
@settings(max_examples=examples(50), deadline=None)
@given(
    documents,
    st.lists(st.tuples(plain_paths, st.booleans()), max_size=2, unique_by=lambda each: each[0]),
    st.integers(1, 3),
)
@example(
    [{"a": Decimal(text)} for text in ("0.10000000000000000001", "0.1", "0.09999999999999999999")], [("a", False)], 2
)
def test_pages_have_each_document_once_and_in_order(
    contents: list[dict[str, object]], order: list[tuple[str, bool]], limit: int
) -> None:
    with TemporaryDirectory() as folder:
        file = stored(folder, contents)
        found = ids(file, {"order": [f"{'-' * is_down}{path}" for path, is_down in order], "limit": limit})
        file.close()
    wanted = list(range(len(contents)))
    for path, is_descending in reversed(order):
        keys = {number: sort_key(next(reached(contents[number], steps_of(path)))) for number in wanted}
        there = [number for number in wanted if keys[number] != (3,)]
        there.sort(key=keys.__getitem__, reverse=is_descending)
        wanted = there + [number for number in wanted if keys[number] == (3,)]
    assert found == wanted


@pytest.mark.slow
@settings(max_examples=examples(100), deadline=None)
@given(
    documents,
    documents,
    conditions,
    st.lists(st.tuples(plain_paths, st.booleans()), max_size=1),
    st.lists(plain_paths | list_paths, unique=True),
    st.booleans(),
    st.sampled_from([0, 10_000]),
)
def test_an_index_changes_no_answer(
    before: list[dict[str, object]],
    after: list[dict[str, object]],
    where: dict[str, object],
    order: list[tuple[str, bool]],
    fields: list[str],
    is_updated: bool,
    few: int,
) -> None:
    """Indexes that lack the last changes, and those that have them."""
    sort = [f"{'-' * is_descending}{path}" for path, is_descending in order]
    query = {"collection": "X", "where": where, "order": sort, "limit": 2}
    with TemporaryDirectory() as folder, pytest.MonkeyPatch.context() as patch:
        patch.setattr(query_plan, "FEW", few)
        file = stored(folder, before)
        with indexed(file, fields) as indexes:
            with file.transaction():
                changes = [change_of(f"x/{number}", write(each)) for number, each in enumerate(after)]
                file.write([*changes, *(Change(f"x/{number}", None) for number in range(len(after), 8, 2))], now_ms=0)
            while is_updated and indexes.update(now_ms=0):
                pass
            assert ids(file, query, indexes) == ids(file, query)
        file.close()


@pytest.mark.parametrize(
    "query",
    [
        {"where": {"@id": ["x/1", "x/3"]}},
        {"where": {"@id": {"prefix": "x/1"}}, "collection": "X"},
        {"where": {"@id": {"from": "x/3"}}, "collection": "X", "limit": 2},
        {"order": ["-@id"], "limit": 2},
        {"order": ["@last-modified"], "limit": 2},
        {"order": ["-@last-modified"], "limit": 2},
    ],
)
def test_documents_are_found_by_id_and_time_whatever_is_indexed(tmp_path: Path, query: dict[str, object]) -> None:
    """A large database has an index with all ids."""
    file = stored(str(tmp_path), [{"Name": "x"}] * 12)
    with indexed(file, ["a", "@last-modified"]) as indexes:
        with file.transaction():
            file.write([change_of("x/12", "{}")], now_ms=0)
        found = ids(file, query, indexes)
        assert found == ids(file, query)
        assert len(found) == len(set(found)) > 1
        cursor = json.loads(b"".join(DocumentAnswer(file, DocumentQuery.parse(query)).pieces()))["cursor"]
        assert cursor is None or ids(file, query, indexes, cursor) == found[2:]
    file.close()


def test_a_search_waits_until_the_newest_documents_can_be_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The index has them a moment before its transaction ends."""
    file = stored(str(tmp_path), [])
    query = DocumentQuery.parse({"search": "ada"})
    with indexed(file, ["@text"]) as indexes, ThreadPoolExecutor() as threads:
        with file.transaction():
            file.write([change_of("x/1", '{"Name": "Ada"}')], now_ms=0)
        searches = []

        def scan(self: DocumentIndexes, connection: object) -> bool:
            searches.append(threads.submit(lambda: b"".join(DocumentAnswer(file, query, indexes=indexes).pieces())))
            time.sleep(0.2)
            return False

        monkeypatch.setattr(DocumentIndexes, "_scan", scan)
        indexes.update(now_ms=0)
        answer = json.loads(searches[0].result())
        assert (len(answer["results"]), answer["stale"]) == (1, False)
    file.close()


def test_a_number_with_a_large_exponent_is_compared_at_once(tmp_path: Path) -> None:
    file = stored(str(tmp_path), [{"a": 1}])
    with file.transaction():
        file.write([change_of("x/1", '{"a": 1E+999999999}')], now_ms=0)
    assert ids(file, {"where": {"a": Decimal("1E+999999999")}}) == [1]
    assert ids(file, {"where": {"a": {"from": 1}}, "order": ["-a"]}) == [1, 0]
    file.close()


@pytest.mark.parametrize("query", [{"where": {"Name": "x"}}, {"order": ["Name"], "limit": 1}])
def test_a_slow_query_gets_an_index(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, query: dict[str, object]) -> None:
    monkeypatch.setattr(query_answer, "SLOW_S", 0.0)
    file = stored(str(tmp_path), [{"Name": "x"}, {"Name": "y"}])
    indexes = DocumentIndexes(file)
    assert ids(file, {"collection": "X", **query}, indexes)
    while indexes.update(now_ms=0):
        pass
    assert [(each.collection, each.field, each.is_declared) for each in indexes.list()] == [("X", "Name", False)]
    while indexes.update(now_ms=UNUSED_MS + 1):
        pass
    assert indexes.list() == ()
    indexes.close()
    file.close()
