"""Conflicts: all versions are retained, and the strategy of the collection decides what readers see."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from app_framework.documents.database import DocumentDatabase
from app_framework.documents.errors import DatabaseSettingsError
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.settings import ConflictResolver, DocumentDatabaseSettings
from app_framework.documents.storage.conflicts import merged
from app_framework.documents.storage.database_file import LOSERS_MAX, Change
from app_framework.documents.storage.document import change_of
from app_framework.documents.tasks.subscription import ReadDocuments
from app_framework.documents.tasks.subscription_reader import read_batch
from tests.documents.replicas import Replicas

pytestmark = pytest.mark.slow


class Pair:
    """Two replicas of one database that exchange their changes only when a test says so."""

    def __init__(self, folder: Path, conflicts: Mapping[str, Any], **resolvers: Any) -> None:
        settings = DocumentDatabaseSettings.of(
            {"conflicts": conflicts, "revisions": {"Users": 10}},
            {name: ConflictResolver(name, function) for name, function in resolvers.items()},
        )
        self.replicas = Replicas(folder, "AB")
        self.a, self.b = self.replicas.databases
        for replica in self.replicas.databases:
            replica.file.strategies = settings.strategy
            replica.file.retained_revisions = settings.revisions_of

    def write(self, replica: DocumentDatabase, id_: str, document: object, now_ms: int = 0) -> None:
        change = Change(id_, None) if document is None else change_of(id_, json.dumps(document))
        with replica.file.transaction():
            replica.file.write([change], now_ms=now_ms)

    def exchange(self) -> int:
        """Send everything in both directions until nothing is left. Return the number of documents that changed."""
        changed = 0
        for _ in range(4):
            for source, target in ((self.a, self.b), (self.b, self.a)):
                changed += self.replicas.pull(target, source)
        return changed

    def seen(self, id_: str) -> list[object]:
        """Return what readers of both replicas see: a document, None, or ``conflict``."""
        found = []
        for replica in (self.a, self.b):
            stored = replica.file.read(id_)
            version = stored.resolution.version if stored else None
            text = version.body if version else None
            found.append("conflict" if stored and version is None else json.loads(text) if text else None)
        return found


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as closing:
        yield closing


def pair(stack: ExitStack, folder: Path, conflicts: Mapping[str, Any] | None = None, **resolvers: Any) -> Pair:
    made = Pair(folder, conflicts or {}, **resolvers)
    stack.callback(made.replicas.close)
    return made


def test_a_conflict_stays_until_somebody_writes(tmp_path: Path, stack: ExitStack) -> None:
    """Both versions are there on both nodes, and the write that resolves them is newer than both."""
    nodes = pair(stack, tmp_path)
    nodes.write(nodes.a, "users/1", {"Name": "Oren"})
    nodes.exchange()
    nodes.write(nodes.a, "users/1", {"Name": "John"}, 1)
    nodes.write(nodes.b, "users/1", {"Name": "Doe"}, 2)
    nodes.exchange()
    assert nodes.seen("users/1") == ["conflict", "conflict"]
    assert nodes.a.file.conflicted(limit=10) == nodes.b.file.conflicted(limit=10) == ["users/1"]
    assert nodes.a.file.counts() == nodes.b.file.counts() == {}
    nodes.write(nodes.b, "users/1", {"Name": "John Doe"}, 3)
    nodes.exchange()
    assert nodes.seen("users/1") == [{"Name": "John Doe"}] * 2
    assert nodes.a.file.conflicted(limit=10) == []
    revisions = [
        [(json.loads(each.version.body or "null"), each.reason) for each in node.file.revisions("users/1", limit=9)]
        for node in (nodes.a, nodes.b)
    ]
    assert revisions[0] == revisions[1]
    assert ({"Name": "John"}, "conflicted") in revisions[0]
    assert ({"Name": "Doe"}, "conflicted") in revisions[0]


def test_the_latest_version_wins_where_the_settings_say_so(tmp_path: Path, stack: ExitStack) -> None:
    nodes = pair(stack, tmp_path, {"default": "latest"})
    nodes.write(nodes.a, "users/1", {"Name": "John"}, 1)
    nodes.write(nodes.b, "users/1", {"Name": "Doe"}, 2)
    nodes.exchange()
    assert nodes.seen("users/1") == [{"Name": "Doe"}] * 2


def test_the_last_versions_that_lost_stay_readable_without_a_setting_for_revisions(
    tmp_path: Path, stack: ExitStack
) -> None:
    """And the files do not grow with every further conflict."""
    nodes = pair(stack, tmp_path, {"default": "latest"})
    conflicts = LOSERS_MAX // 2 + 5
    for number in range(conflicts):
        nodes.write(nodes.a, "carts/1", {"a": number}, 2 * number)
        nodes.write(nodes.b, "carts/1", {"b": number}, 2 * number + 1)
        nodes.exchange()
    nodes.write(nodes.a, "carts/1", {"a": "last"}, 2 * conflicts)
    nodes.exchange()
    expected = [{name: number} for number in reversed(range(conflicts)) for name in "ba"][:LOSERS_MAX]
    for node in (nodes.a, nodes.b):
        revisions = node.file.revisions("carts/1", limit=10 * LOSERS_MAX)
        assert [json.loads(each.version.body or "null") for each in revisions] == expected
        assert {each.reason for each in revisions} == {"conflicted"}


@pytest.mark.parametrize(("tag", "name"), [("A", "John"), ("B", "Doe")])
def test_the_version_of_an_authoritative_node_wins(tmp_path: Path, stack: ExitStack, tag: str, name: str) -> None:
    """Whichever was written last."""
    nodes = pair(stack, tmp_path, {"default": {"node": tag}})
    nodes.write(nodes.a, "users/1", {"Name": "John"}, 1)
    nodes.write(nodes.b, "users/1", {"Name": "Doe"}, 2)
    nodes.exchange()
    assert nodes.seen("users/1") == [{"Name": name}] * 2


def test_the_same_change_on_two_nodes_is_no_conflict(tmp_path: Path, stack: ExitStack) -> None:
    """Equal contents and deletions on both nodes are merged without a new version."""
    nodes = pair(stack, tmp_path)
    for node in (nodes.a, nodes.b):
        nodes.write(node, "users/1", {"Name": "Ada", "Born": 1815})
    nodes.exchange()
    assert nodes.seen("users/1") == [{"Name": "Ada", "Born": 1815}] * 2
    nodes.write(nodes.a, "users/2", {"Name": "Bea"})
    nodes.exchange()
    for node in (nodes.a, nodes.b):
        nodes.write(node, "users/2", None)
    nodes.exchange()
    assert nodes.seen("users/2") == [None, None]
    assert nodes.a.file.end, nodes.b.file.end
    ends = nodes.a.file.end, nodes.b.file.end
    assert nodes.exchange() == 0
    assert (nodes.a.file.end, nodes.b.file.end) == ends


def test_a_document_that_two_nodes_have_deleted_is_a_deleted_one(tmp_path: Path, stack: ExitStack) -> None:
    """It was counted as an open conflict, its id could not be used for a new one, and tasks did not hear of it."""
    nodes = pair(stack, tmp_path)
    nodes.write(nodes.a, "users/1", {"Name": "Ada"})
    nodes.exchange()
    for node in (nodes.a, nodes.b):
        nodes.write(node, "users/1", None)
    nodes.exchange()
    for node in (nodes.a, nodes.b):
        assert node.read("users/1") is None
        assert node.file.conflicted(limit=9, is_open=True) == []
        with node.query(DocumentQuery()) as answer:
            assert json.loads(b"".join(answer.pieces()))["conflicted"] == 0
        begin, limits = ReadDocuments.begin(), {"size": 9, "chars_max": 999, "time_s": 9}
        (sent,) = read_batch(node.file, DocumentQuery(), begin, wanted="deletions", **limits).documents
        assert json.loads(sent)["@metadata"]["@deleted"]
    with nodes.a.file.transaction():
        nodes.a.file.write([replace(change_of("users/1", '{"Name": "Bea"}'), is_new=True)], now_ms=1)
    nodes.exchange()
    assert nodes.seen("users/1") == [{"Name": "Bea"}] * 2


def test_a_deletion_that_wins_a_conflict_is_open_again_without_the_strategy(tmp_path: Path, stack: ExitStack) -> None:
    nodes = pair(stack, tmp_path, {"default": "latest"})
    nodes.write(nodes.a, "users/1", {"Name": "Ada"})
    nodes.exchange()
    nodes.write(nodes.a, "users/1", {"Name": "Bea"}, 1)
    nodes.write(nodes.b, "users/1", None, 2)
    nodes.exchange()
    assert nodes.seen("users/1") == [None, None]
    assert nodes.a.file.conflicted(limit=9, is_open=True) == []
    nodes.replicas.wait(nodes.a.use_settings(DocumentDatabaseSettings()))
    assert nodes.seen("users/1") == ["conflict", None]
    assert nodes.a.file.conflicted(limit=9, is_open=True) == ["users/1"]


def cart(*items: tuple[str, str, int]) -> dict[str, object]:
    listed = [{"ProductId": product, "Quantity": quantity, "Name": name} for product, name, quantity in items]
    return {"Name": "Oren Eini", "Items": listed}


MILK, BREAD, EGGS = ("products/2134-B", "Milk"), ("products/9231-C", "Bread"), ("products/8412-B", "Eggs")


def merge_carts(carts: Sequence[Mapping[str, Any]]) -> Mapping[str, Any]:
    """Merge carts like a shop would write it."""
    items: dict[str, dict[str, Any]] = {}
    for one in carts:
        for item in one["Items"]:
            known = items.setdefault(item["ProductId"], item)
            known["Quantity"] = max(known["Quantity"], item["Quantity"])
    return {**carts[0], "Items": list(items.values())}


@pytest.mark.parametrize("strategy", [{"union": "Items"}, {"function": "merge_carts"}])
def test_carts_are_merged_into_the_same_cart_on_every_node(
    tmp_path: Path, stack: ExitStack, strategy: Mapping[str, str]
) -> None:
    """And nothing is sent for it."""
    nodes = pair(stack, tmp_path, {"Carts": strategy}, merge_carts=merge_carts)
    nodes.write(nodes.a, "carts/1", cart((*MILK, 2), (*BREAD, 1)), 1)
    nodes.write(nodes.b, "carts/1", cart((*MILK, 1), (*EGGS, 2)), 2)
    nodes.exchange()
    assert nodes.seen("carts/1") == [cart((*MILK, 2), (*BREAD, 1), (*EGGS, 2))] * 2
    bodies = {node.file.read("carts/1").resolution.version.body for node in (nodes.a, nodes.b)}
    assert len(bodies) == 1
    assert nodes.exchange() == 0


def test_a_failing_function_leaves_the_conflict_open_and_says_why(tmp_path: Path, stack: ExitStack) -> None:
    """A function that works resolves the stored conflict later."""
    nodes = pair(stack, tmp_path, {"Carts": {"function": "broken"}}, broken=lambda documents: documents[9])
    nodes.write(nodes.a, "carts/1", cart((*MILK, 2)), 1)
    nodes.write(nodes.b, "carts/1", cart((*MILK, 1)), 2)
    nodes.exchange()
    assert nodes.seen("carts/1") == ["conflict", "conflict"]
    assert "IndexError" in nodes.a.file.read("carts/1").resolution.reason
    working = DocumentDatabaseSettings.of({"conflicts": {"Carts": "latest"}})
    for node in (nodes.a, nodes.b):
        node.file.strategies = working.strategy
        with node.file.transaction():
            assert node.file.resolve_again(["carts/1"]) == 1
        assert node.file.counts() == {"Carts": 1}
    nodes.exchange()
    assert nodes.seen("carts/1") == [cart((*MILK, 1))] * 2


def test_long_lists_are_merged_at_once() -> None:
    numbers = list(range(30_000))
    began_s = time.process_time()
    assert merged([*numbers, -1], [-2, *numbers[1:]], numbers) == [*numbers[1:], -1, -2]
    assert time.process_time() - began_s < 5


def test_the_suggested_merge_knows_true_from_one() -> None:
    before = {"Paid": 1, "Sent": 0, "Lines": [0]}
    assert merged(before, {**before, "Paid": True}, before)["Paid"] is True
    assert merged({**before, "Sent": False}, before, before)["Sent"] is False
    assert merged(before, {**before, "Lines": [False]})["Lines"][-1] is False
    assert merged({"Sent": False}, {}, before) == {"Sent": False}


def test_a_union_takes_the_larger_of_two_numbers_and_the_later_of_other_values(
    tmp_path: Path, stack: ExitStack
) -> None:
    nodes = pair(stack, tmp_path, {"Carts": {"union": "Items"}})
    item = {"ProductId": "milk", "Quantity": 3, "Gift": True, "Size": True, "Weight": 0}
    nodes.write(nodes.a, "carts/1", {"Items": [item]}, 1)
    nodes.write(nodes.b, "carts/1", {"Items": [{**item, "Quantity": 2, "Gift": False, "Size": 0, "Weight": False}]}, 2)
    nodes.exchange()
    text = json.dumps({"Items": [{"ProductId": "milk", "Quantity": 3, "Gift": False, "Size": 0, "Weight": False}]})
    assert [json.dumps(each) for each in nodes.seen("carts/1")] == [text] * 2


def test_a_union_with_something_else_than_a_list_stays_open(tmp_path: Path, stack: ExitStack) -> None:
    nodes = pair(stack, tmp_path, {"Carts": {"union": "Items"}})
    nodes.write(nodes.a, "carts/1", {"Items": "none"}, 1)
    nodes.write(nodes.b, "carts/1", cart((*MILK, 1)), 2)
    nodes.exchange()
    assert nodes.seen("carts/1") == ["conflict", "conflict"]
    assert "Items is not a list" in nodes.a.file.read("carts/1").resolution.reason


@pytest.mark.parametrize(
    ("union", "first", "last", "seen"),
    [
        (
            "O.Tags",
            {"O": {"Tags": ["a", "b"]}},
            {"O": {"Tags": ["b", "c"], "N": 1}},
            {"O": {"Tags": ["a", "b", "c"], "N": 1}},
        ),
        ("O.Tags", {"O": {"Tags": ["a"]}}, {"N": 1}, {"N": 1, "O": {"Tags": ["a"]}}),
        ("O.Tags", {"O": {"Tags": ["a"]}}, {"O": None}, {"O": {"Tags": ["a"]}}),
        ("O.Tags", {"O.Tags": ["a"]}, {"O.Tags": ["b"]}, {"O.Tags": ["a", "b"]}),
        ('"O.Tags"', {"O.Tags": ["a"]}, {"O.Tags": ["b"]}, {"O.Tags": ["a", "b"]}),
        ("O.Tags", {"O": {"N": 1}}, {"O": "text"}, "conflict"),
        ("Items", {"N": 1}, {"N": 2}, {"N": 2}),
        ("Items", {"N": 1, "Items": None}, {"N": 2}, {"N": 2}),
        ("Items", {"N": 1}, {"N": 2, "Items": None}, {"N": 2, "Items": None}),
        ("Items", {"Items": None}, {"Items": [1]}, {"Items": [1]}),
        ("Items", {"Items": []}, {"N": 2}, {"N": 2, "Items": []}),
        ("Items", {"Items": 0}, {"Items": [1]}, "conflict"),
        ("Items", {"Items": {"a": 1}}, {"Items": {"b": 1}}, "conflict"),
        ("Items", {"Items": [{"id": 1}]}, {"Items": [1, {"id": None}]}, {"Items": [{"id": 1}, 1, {"id": None}]}),
    ],
)
def test_a_union_merges_the_lists_that_versions_have_and_invents_none(
    tmp_path: Path, stack: ExitStack, union: str, first: object, last: object, seen: object
) -> None:
    nodes = pair(stack, tmp_path, {"default": {"union": union}})
    nodes.write(nodes.a, "carts/1", first, 1)
    nodes.write(nodes.b, "carts/1", last, 2)
    nodes.exchange()
    assert nodes.seen("carts/1") == [seen] * 2


def test_elements_of_a_union_without_the_field_that_identifies_them_all_stay(tmp_path: Path, stack: ExitStack) -> None:
    nodes = pair(stack, tmp_path, {"default": {"union": "Lines", "by": "Product.Code"}})
    milk, bread, note, gift = (
        {"Product": {"Code": 1}, "N": 2},
        {"Product": {"Code": 2}},
        {"Text": "soon"},
        {"Product": "?"},
    )
    nodes.write(nodes.a, "carts/1", {"Lines": [milk, note]}, 1)
    nodes.write(nodes.b, "carts/1", {"Lines": [{**milk, "N": 1}, gift, bread]}, 2)
    nodes.exchange()
    assert nodes.seen("carts/1") == [{"Lines": [milk, note, gift, bread]}] * 2


@pytest.mark.parametrize(
    "strategy",
    [
        {"union": ""},
        {"union": "O."},
        {"union": "Lines[].Tags"},
        {"union": "@metadata.Tags"},
        {"union": "Items", "by": ""},
        {"node": ""},
        {"node": "node1"},
    ],
)
def test_a_strategy_that_cannot_work_is_refused_and_a_stored_one_is_still_read(strategy: Mapping[str, str]) -> None:
    settings = {"conflicts": {"Carts": strategy}}
    with pytest.raises(DatabaseSettingsError, match=r"conflicts\.Carts: .* is not valid: write the (name|tag) of a"):
        DocumentDatabaseSettings.of(settings)
    assert DocumentDatabaseSettings.of(settings, is_stored=True).strategy("Carts")


def test_an_edit_against_a_deletion_is_a_conflict(tmp_path: Path, stack: ExitStack) -> None:
    nodes = pair(stack, tmp_path, {"Carts": {"union": "Items"}})
    for id_ in ("users/1", "carts/1"):
        nodes.write(nodes.a, id_, cart((*MILK, 1)))
    nodes.exchange()
    for id_ in ("users/1", "carts/1"):
        nodes.write(nodes.a, id_, None, 1)
        nodes.write(nodes.b, id_, cart((*EGGS, 2)), 2)
    nodes.exchange()
    assert nodes.seen("users/1") == ["conflict", "conflict"]
    assert nodes.seen("carts/1") == [cart((*EGGS, 2))] * 2
