"""Functions that resolve conflicts: nodes with different code leave a conflict open, and do not disagree."""

from __future__ import annotations

import functools
import importlib.util
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import DocumentConflictError
from app_framework.documents.health import health_of
from app_framework.documents.replication.resolver_versions import code_version
from app_framework.documents.settings import ConflictResolver
from app_framework.documents.storage.document import change_of
from app_framework.testing.virtual_time import until
from tests.documents.nodes import Nodes, body, virtually

FIRST = ConflictResolver("pick", lambda documents: documents[0])
LAST = ConflictResolver("pick", lambda documents: documents[-1])
SETTINGS = {"conflicts": {"default": {"function": "pick"}}}


async def make_conflict(nodes: Nodes, a: DocumentDatabases, b: DocumentDatabases) -> None:
    await a.create("Spade", nodes=["a", "b"], settings=SETTINGS)
    await until(lambda: "Spade" in b)
    nodes.network.split("a", "b")
    await a["Spade"].write([change_of("users/1", b'{"V":1}')], replicas=0)
    await b["Spade"].write([change_of("users/1", b'{"V":2}')], replicas=0)
    nodes.network.heal()
    await until(lambda: all(len(each["Spade"].read("users/1").versions) == 2 for each in (a, b)), timeout_s=60)  # type: ignore[union-attr]


@virtually
async def test_a_conflict_stays_open_until_all_nodes_have_the_same_function(nodes: Nodes) -> None:
    async with nodes.node("a", resolvers=[FIRST]) as a:
        async with nodes.node("b", resolvers=[LAST]) as b:
            await make_conflict(nodes, a, b)
            for each in (a, b):
                with pytest.raises(DocumentConflictError) as error:
                    each["Spade"].load("users/1")
                assert len(error.value.versions) == 2
                assert "different versions of the function 'pick': a has" in str(error.value.reason)
                assert ", b has " in str(health_of(each).details["reason"])
                assert each["Spade"].file.counts() == {}  # queries and followers leave it out
        async with nodes.node("b", resolvers=[FIRST]) as b:
            await until(lambda: "Spade" in b and [each["Spade"].file.counts() for each in (a, b)] == [{"Users": 1}] * 2)
            assert (body(a), body(b)) == ('{"V":1}', '{"V":1}')
            assert "reason" not in health_of(a).details


@virtually
async def test_a_function_without_a_known_version_resolves_as_before(nodes: Nodes) -> None:
    """One without source text has none."""
    unknown = ConflictResolver("pick", eval("lambda documents: documents[0]"))
    async with nodes.node("a", resolvers=[FIRST]) as a, nodes.node("b", resolvers=[unknown]) as b:
        await make_conflict(nodes, a, b)
        assert (body(a), body(b)) == ('{"V":1}', '{"V":1}')


@pytest.mark.slow
@virtually
async def test_a_version_of_its_own_replaces_that_of_the_source(nodes: Nodes) -> None:
    one, other = (ConflictResolver("pick", each.function, version="1") for each in (FIRST, FIRST))
    third = ConflictResolver("pick", FIRST.function, version="2")
    async with nodes.node("a", resolvers=[one]) as a:
        async with nodes.node("b", resolvers=[other]) as b:
            await make_conflict(nodes, a, b)
            assert body(a) == body(b)
        async with nodes.node("b", resolvers=[third]):
            await until(lambda: a["Spade"].file.counts() == {})
            with pytest.raises(DocumentConflictError):
                body(a)


SOURCE = """
import json

LIMIT = 3
UNUSED = 3
class Cart:
    def total(self): return rounded(1)[:LIMIT]
def rounded(n): return round(n, 2)
def unused(): return 1
def merge(documents):
    return json.loads(json.dumps([Cart().total() for _ in documents]))
"""


def merge_of(folder: Path, source: str) -> Callable[..., Any]:
    folder.mkdir()
    path = folder / "carts.py"
    path.write_text(source)
    spec = importlib.util.spec_from_file_location("carts", path)
    assert spec is not None
    assert spec.loader is not None
    module = sys.modules["carts"] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module.merge  # type: ignore[no-any-return]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "after", "is_same"),
    [
        ("for _ in documents", "for _ in documents[1:]", False),
        ("round(n, 2)", "round(n, 1)", False),
        ("rounded(1)", "rounded(2)", False),
        ("return 1", "return 2", True),
        ("LIMIT = 3", "LIMIT = 4", False),
        ("UNUSED = 3", "UNUSED = 4", True),
    ],
)
def test_the_version_is_that_of_a_function_and_of_all_that_it_uses(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, before: str, after: str, is_same: bool
) -> None:
    monkeypatch.setitem(sys.modules, "carts", pytest)  # it is removed at the end
    versions = [
        code_version(merge_of(tmp_path / name, text))
        for name, text in (("one", SOURCE), ("other", SOURCE.replace(before, after)))
    ]
    assert all(versions)
    assert (versions[0] == versions[1]) == is_same


def taking(place: int) -> Callable[..., Any]:
    return lambda documents: documents[place]


def take(place: int, documents: list[Any]) -> Any:
    return documents[place]


@pytest.mark.parametrize("make", [taking, lambda place: functools.partial(take, place)])
def test_functions_that_are_made_with_other_values_have_other_versions(make: Callable[[int], Any]) -> None:
    assert code_version(make(0)) == code_version(make(0)) != code_version(make(-1))
