"""Pages of a query have each unchanged match once, while other documents are written."""

from __future__ import annotations

import base64
import json
import random
from collections.abc import Iterator, Mapping
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from app_framework.documents.errors import CursorExpiredError, DocumentQueryError, TextIndexBehindError
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.search import relevance, results
from app_framework.documents.search.index_file import TEXT, DocumentIndexes
from app_framework.documents.search.results import DocumentAnswer
from app_framework.documents.storage.database_file import Change, DatabaseFile, new_log_id
from app_framework.documents.storage.document import change_of
from tests.examples import sample

WORDS = ["refund", "refunds", "order", "parcel", "late", "größe", "and", "and", "and"]
SEARCHES = ["refund", "refund order", "refund* and -late", '"and and" größe', "order order", "parcel-late"]


class Tickets:
    """A replica with an index for full text."""

    def __init__(self, path: Path) -> None:
        self.file = DatabaseFile.create(path, log=new_log_id("A"), is_durable=False)
        self.indexes = DocumentIndexes(self.file)
        self.indexes.declare({"Tickets": [TEXT, "Text"]})
        self.is_stale = False  # of the last page

    def write(self, texts: Mapping[str, str | None], *, is_indexed: bool = True) -> None:
        changes = [
            Change(id_, None) if text is None else change_of(id_, json.dumps({"Text": text}))
            for id_, text in texts.items()
        ]
        with self.file.transaction():
            self.file.write(changes, now_ms=0)
        while is_indexed and self.indexes.update(now_ms=0):
            pass

    def read(self, **query: object) -> tuple[list[str], Any]:
        """Return the ids of a page, and its cursor."""
        parsed = DocumentQuery.parse({"collection": "Tickets", **query})
        with DocumentAnswer(self.file, parsed, indexes=self.indexes) as result:
            ids = [json.loads(text)["@metadata"]["@id"] for text in result.texts()]
            self.is_stale = result.is_stale
            return ids, result.cursor

    def close(self) -> None:
        self.indexes.close()
        self.file.close()


@pytest.fixture
def tickets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Tickets]:
    monkeypatch.setattr(results, "WAIT_S", 0)
    with closing(Tickets(tmp_path / "a.db")) as replica:
        yield replica


def make_texts(choose: random.Random, numbers: range, words: list[str] = WORDS) -> dict[str, str | None]:
    lengths = [3, 3, 4, 8, 30, 200]
    return {f"tickets/{number}": " ".join(choose.choices(words, k=choose.choice(lengths))) for number in numbers}


def decode(cursor: str) -> list[Any]:
    return json.loads(base64.urlsafe_b64decode(cursor + "=="))


def encode(content: object) -> str:
    return base64.urlsafe_b64encode(json.dumps(content).encode()).decode()


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(1, range(10)))
@pytest.mark.parametrize(
    "query", [*({"search": search} for search in SEARCHES), {"search": "late", "order": ["-Text"]}, {"order": ["Text"]}]
)
def test_unchanged_matches_keep_their_order_whatever_is_written(
    tickets: Tickets, query: dict[str, Any], seed: int
) -> None:
    choose = random.Random(seed)
    tickets.write(make_texts(choose, range(100)) | {"tickets/long": "refund order late" + " a" * 17_000})
    expected, _ = tickets.read(**query)
    found, cursor = tickets.read(**query, limit=7)
    assert cursor
    changed: set[str] = set()
    while cursor:
        # These move the weights of the words, the average length, and the number of documents.
        first = choose.randrange(90, 200)
        texts = make_texts(choose, range(first, first + 20), choose.sample([*WORDS, "other"], 2))
        texts[f"tickets/{choose.randrange(100)}"] = None
        tickets.write(texts)
        changed |= texts.keys()
        page, cursor = tickets.read(**query, limit=7, cursor=cursor)
        found += page
    assert [id_ for id_ in found if id_ not in changed] == [id_ for id_ in expected if id_ not in changed]


@pytest.mark.parametrize("is_exact", [relevance._is_formula_exact(), False])
def test_a_replica_with_other_statistics_continues_a_search(
    tickets: Tickets, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_exact: bool
) -> None:
    monkeypatch.setattr(relevance, "_is_formula_exact", lambda: is_exact)
    texts = make_texts(random.Random(1), range(80))
    tickets.write(texts)
    expected, _ = tickets.read(search="refund order")
    with closing(Tickets(tmp_path / "b.db")) as other:
        other.write({f"tickets/new-{number}": "order" for number in range(300)} | dict(reversed(texts.items())))
        first, cursor = tickets.read(search="refund order", limit=5)
        second, cursor = other.read(search="refund order", limit=9, cursor=cursor)
        assert first + second + tickets.read(search="refund order", cursor=cursor)[0] == expected


def test_a_cursor_by_relevance_without_statistics_is_refused(tickets: Tickets) -> None:
    tickets.write(make_texts(random.Random(2), range(60)))
    _, cursor = tickets.read(search="refund", limit=5)
    with pytest.raises(CursorExpiredError, match="begin again"):
        tickets.read(search="refund", cursor=encode(decode(cursor)[:-1]))


def test_an_index_that_lacks_documents_gives_no_short_list_by_relevance(tickets: Tickets, tmp_path: Path) -> None:
    query = {"search": "refund", "limit": 2}
    texts = {f"tickets/{number}": "refund" for number in range(1, 5)}
    tickets.write(texts)
    _, sound = tickets.read(**query)
    with closing(Tickets(tmp_path / "b.db")) as other:
        other.write(texts, is_indexed=False)
        with pytest.raises(TextIndexBehindError):
            other.read(**query, cursor=sound)

    tickets.write({"users/1": "refund"}, is_indexed=False)
    tickets.read(**query)
    assert not tickets.is_stale
    tickets.write({"tickets/0": "refund"}, is_indexed=False)
    assert tickets.read(**query, cursor=sound) == (["tickets/3", "tickets/4"], None)
    _, stale = tickets.read(**query)
    tickets.write({})
    with pytest.raises(CursorExpiredError):
        tickets.read(**query, cursor=stale)


@pytest.mark.promise
@pytest.mark.parametrize("order", ["@id", "Text"])
def test_an_ordered_search_goes_on_after_a_stale_page_and_stays_stale(
    tickets: Tickets, tmp_path: Path, order: str
) -> None:
    query = {"search": "refund", "order": [order], "limit": 2}
    texts = {f"tickets/{number}": "refund" for number in range(1, 7)}
    tickets.write(texts)
    with closing(Tickets(tmp_path / "b.db")) as behind:
        behind.write(texts)
        behind.write({"tickets/35": "refund"}, is_indexed=False)
        tickets.write({"tickets/35": "refund"})
        pages = []
        cursor = None
        for replica in (tickets, behind, tickets):
            ids, cursor = replica.read(**query, **({"cursor": cursor} if cursor else {}))
            pages.append(([id_.removeprefix("tickets/") for id_ in ids], replica.is_stale))
    assert pages == [(["1", "2"], False), (["3", "4"], True), (["5", "6"], True)]


@pytest.mark.parametrize("order", [[], ["@id"]])
def test_writes_after_the_beginning_of_a_search_do_not_make_it_stale(
    tickets: Tickets, monkeypatch: pytest.MonkeyPatch, order: list[str]
) -> None:
    query = {"search": "refund", "order": order, "limit": 1}
    tickets.write({f"tickets/{number}": "refund" for number in range(3)})
    monkeypatch.setattr(
        tickets.indexes, "wait_for_text", lambda *_: tickets.write({"tickets/new": "refund"}, is_indexed=False)
    )
    _, cursor = tickets.read(**query)
    while cursor and not tickets.is_stale:
        _, cursor = tickets.read(**query, cursor=cursor)
    assert not tickets.is_stale
    tickets.read(**query)  # the index lacks a document that existed before, and that has changed again
    assert tickets.is_stale


@pytest.mark.parametrize(
    "statistics", [[], [3.0], [3.0, 1.0, 1.0], [0.0, 1.0], [float("nan"), 1.0], ["a", 1.0], 7, None]
)
def test_a_cursor_with_impossible_statistics_is_refused(tickets: Tickets, statistics: object) -> None:
    tickets.write({"tickets/1": "refund", "tickets/2": "refund"})
    *position, _ = decode(tickets.read(search="refund", limit=1)[1])
    with pytest.raises(DocumentQueryError, match="another query"):
        tickets.read(search="refund", cursor=encode([*position, {"statistics": statistics}]))


def test_an_empty_index_has_no_matches(tickets: Tickets) -> None:
    tickets.write({})
    assert tickets.read(search="refund") == ([], None)
    tickets.write({"tickets/1": ""})
    assert tickets.read(search="refund") == ([], None)
