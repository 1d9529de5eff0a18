"""Sessions as units of work, against a real node."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path

import httpx
import pytest
from pydantic import BaseModel

from app_framework.client import ConcurrencyError, DocumentExistsError, DocumentStore, ProblemError
from app_framework.client.documents.errors import DocumentTypeError, SessionError
from tests.documents.http.document_nodes import DocumentNode, document_nodes

pytestmark = pytest.mark.slow


@dataclass
class User:
    name: str
    age: int = 0
    id: str | None = None


class Company(BaseModel):
    name: str
    id: str | None = None


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentNode]:
    with document_nodes(tmp_path_factory.mktemp("node"), "a") as nodes:
        yield nodes["a"]


@pytest.fixture
def store(node: DocumentNode, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[DocumentStore]:
    """A store with an empty database."""
    name = request.node.name.partition("[")[0][-60:].strip("_")
    node.http.post("/databases", json={"name": name}).raise_for_status()
    with DocumentStore(node.url, name, cache_folder=tmp_path) as found:
        yield found


def read(store: DocumentStore, node: DocumentNode, id_: str) -> httpx.Response:
    return node.http.get(f"/databases/{store.database}/docs/{id_}")


def test_changes_of_several_documents_are_saved_together(store: DocumentStore, node: DocumentNode) -> None:
    with store.session() as session:
        ada, acme = User("Ada"), Company(name="ACME")
        ids = session.store(ada), session.store(acme), session.store({"x": 1}, "misc/1")
        assert read(store, node, ids[0]).status_code == 404, "nothing is written before"
        assert (session.save_changes(), session.save_changes()) == (3, 0)
    assert ids == (ada.id, acme.id, "misc/1")
    with store.session() as session:
        found, company = session.load(ids[0], User), session.load(ids[1], Company)
        assert (found, company) == (ada, acme)
        assert found is not None
        found.age = 36
        session.delete(company)
        session.patch("misc/1", {"y": 2})
        assert session.save_changes() == 3
        assert session.load(ids[1]) is None
    assert read(store, node, ids[0]).json()["age"] == 36
    assert read(store, node, ids[0]).json()["@metadata"]["@collection"] == "Users"
    assert read(store, node, ids[1]).status_code == 404
    misc = read(store, node, "misc/1").json()
    assert (misc["x"], misc["y"]) == (1, 2)


def test_a_document_is_one_object_in_a_session(store: DocumentStore) -> None:
    with store.session() as session:
        session.store({"n": 1}, "users/1")
        session.save_changes()
    with store.session() as session:
        first = session.load("users/1")
        assert first is not None
        first["n"] = 2
        assert session.load("users/1") is first
        assert session.query("Users")[0] is first, "a query does not undo changes"
        assert session.load_many(["users/1", "users/9"]) == {"users/1": first}
        with pytest.raises(SessionError, match="as dict; load it as User in another session"):
            session.load("users/1", User)


def test_numbers_keep_their_digits(store: DocumentStore, node: DocumentNode) -> None:
    """Those that users do not touch, and decimals that they write."""
    text = '{"price": 1.10, "big": 123456789012345678901234567890, "exact": 0.12345678901234567890}'
    node.http.put(f"/databases/{store.database}/docs/x/1", content=text).raise_for_status()
    with store.session() as session:
        found = session.load("x/1")
        assert found is not None
        assert found["price"] == Decimal("1.10")
        found["new"] = Decimal("2.50")
        session.save_changes()
    expected = '{"price":1.10,"big":123456789012345678901234567890,"exact":0.12345678901234567890,"new":2.50,'
    assert read(store, node, "x/1").text.startswith(expected)


def test_a_session_replaces_no_change_of_others_unless_it_is_told_to(store: DocumentStore) -> None:
    with store.session() as session:
        session.store({"n": 0}, "users/1")
        session.save_changes()
    with (
        store.session() as careful,
        store.session() as second,
        store.session(optimistic_concurrency=False) as careless,
    ):
        ours, theirs, others = careful.load("users/1"), second.load("users/1"), careless.load("users/1")
        assert ours is not None
        assert theirs is not None
        assert others is not None
        ours["n"], theirs["n"], others["n"] = 1, 2, 3
        careful.store({"n": 1}, "users/2")
        second.save_changes()
        with pytest.raises(ConcurrencyError) as caught:
            careful.save_changes()
        assert (caught.value.id, caught.value.found) == ("users/1", second.change_vector_of(theirs))
        assert second.load("users/2") is None, "nothing of the transaction was written"
        careless.save_changes()
        theirs["n"] = 4
        with pytest.raises(ConcurrencyError):
            second.save_changes()
    with store.session() as session:
        assert session.load("users/1") == {"n": 3}
        session.clear()
        session.store({"n": 5}, "users/1")
        with pytest.raises(ConcurrencyError, match=r"exists already, .*; load it before"):
            session.save_changes()
        session.delete("users/1")
        session.store({"n": 5}, "users/1")
        assert session.save_changes() == 1


def test_a_session_can_be_saved_again_and_again(store: DocumentStore) -> None:
    """Each time only what has changed since, with the vectors of the time before."""
    with store.session(optimistic_concurrency=True) as session:
        user = User("Ada")
        session.store(user)
        vectors = []
        for age in range(3):
            user.age = age + 1
            assert session.has_changes
            assert session.save_changes() == 1
            vectors.append(session.change_vector_of(user))
        assert len(set(vectors)) == 3
        session.delete(user)
        assert session.save_changes() == 1
        assert session.load(user.id or "") is None


def test_metadata_of_your_own_is_saved(store: DocumentStore, node: DocumentNode) -> None:
    with store.session() as session:
        user = User("Ada")
        session.store(user, "users/1", collection="People")
        session.metadata_of(user)["team"] = "engines"
        session.save_changes()
    with store.session() as session:
        found = session.load("users/1", User)
        metadata = session.metadata_of(found)
        assert (metadata["team"], metadata["@collection"], metadata["@id"]) == ("engines", "People", "users/1")
        del metadata["team"]
        assert session.save_changes() == 1
    assert "team" not in read(store, node, "users/1").json()["@metadata"]


def test_a_dictionary_of_a_response_can_be_stored(store: DocumentStore, node: DocumentNode) -> None:
    """With the id, the collection and the change vector in its metadata."""
    node.http.put(f"/databases/{store.database}/docs/users/1", json={"n": 1, "@metadata": {"@collection": "People"}})
    document = read(store, node, "users/1").json()
    document["n"] = 2
    with store.session() as session:
        assert session.store(document) == "users/1"
        session.save_changes()
    found = read(store, node, "users/1").json()
    assert (found["n"], found["@metadata"]["@collection"]) == (2, "People")
    with store.session() as session:
        session.store(document, "users/copy")
        session.save_changes()
        session.clear()
        session.store(document)
        with pytest.raises(ConcurrencyError, match="was changed since it was read"):
            session.save_changes()


def test_errors_are_explained_before_anything_is_sent(store: DocumentStore) -> None:
    with store.session() as session:
        with pytest.raises(SessionError, match=r'needs an id or a collection: session.store\(user, collection="Users"'):
            session.store({"n": 1})
        with pytest.raises(DocumentTypeError, match="is not JSON serializable"):
            session.store({"n": object()}, "x/1")
        with pytest.raises(SessionError, match="has not loaded or stored this dict"):
            session.metadata_of({})
        user = {"n": 1.0}
        session.store(user, "x/1")
        user["n"] = float("nan")
        with pytest.raises(DocumentTypeError, match="document 'x/1' cannot be stored"):
            session.save_changes()
    with pytest.raises(SessionError, match="name a database"):
        DocumentStore("http://localhost:1").session()


def test_coroutines_have_the_same_sessions(store: DocumentStore) -> None:
    async def work() -> None:
        async with store, store.session() as session:
            ada = User("Ada")
            session.store(ada)
            await session.save_changes()
            session.clear()
            assert await session.load(ada.id or "", User) == ada
            assert await session.load_many([ada.id or "", "x/1"], User) == {ada.id: ada}
            assert await session.query(User, where={"name": "Ada"}) == [ada]
            with store.session() as plain:  # a cell of a notebook has a running event loop, too
                assert plain.load(ada.id or "", User) == ada

    asyncio.run(work())


def test_queries_filter_order_and_continue(store: DocumentStore) -> None:
    with store.session() as session:
        for age in range(10):
            session.store(User(f"u{age}", age))
        session.save_changes()
    with store.session() as session:
        page = session.query(User, where={"age": {"from": 3}}, order="-age", limit=3)
        assert [user.age for user in page] == [9, 8, 7]
        page = session.query(User, where={"age": {"from": 3}}, order="-age", limit=3, cursor=page.cursor)
        assert [user.age for user in page] == [6, 5, 4]
        page[0].age = 60
        assert session.save_changes() == 1
        assert session.query("Users", fields=["age"], where={"age": 60}) == [{"age": 60}]
        with pytest.raises(SessionError, match=r"no argument 'wher'\. Did you mean: where"):
            session.query(User, wher={})  # type: ignore[call-overload]
        with pytest.raises(ProblemError, match="ag"):
            session.query(User, where={"age": {"form": 3}})


def test_projected_documents_lead_to_their_ids(store: DocumentStore) -> None:
    """For links, for patches, and to delete what a query found."""
    with store.session() as session:
        for age in range(3):
            session.store({"Name": f"u{age}", "Age": age}, f"users/{age}")
        session.save_changes()
    with store.session() as session:
        youngest, _, oldest = session.query("Users", fields=["Name"], order="Age")
        assert (youngest, session.id_of(youngest)) == ({"Name": "u0"}, "users/0")
        assert session.metadata_of(youngest)["@collection"] == "Users"
        assert session.query("Users", fields=["@id"], where={"Age": 1}) == [{"@id": "users/1"}]
        session.patch(session.id_of(youngest), {"Age": 30})
        session.delete(oldest)
        assert session.save_changes() == 2
        assert [user["Age"] for user in session.query("Users", order="Age")] == [1, 30]

    async def work() -> None:
        async with store, store.session() as session:
            (found,) = await session.query("Users", fields=["Name", "@id"], where={"Age": 30})
            assert (found["@id"], session.id_of(found)) == ("users/0", "users/0")

    asyncio.run(work())


def test_a_found_document_is_deleted_only_if_nobody_has_changed_it(store: DocumentStore) -> None:
    with store.session() as session:
        session.store({"Name": "Ada"}, "users/1")
        session.save_changes()
    with store.session(optimistic_concurrency=True) as session:
        (found,) = session.query("Users", fields=["Name"])
        with store.session() as other:
            other.patch("users/1", {"Name": "Bo"})
            other.save_changes()
        session.delete(found)
        with pytest.raises(ConcurrencyError):
            session.save_changes()


def test_a_created_document_must_not_exist(store: DocumentStore) -> None:
    with store.session() as session:
        session.store({"n": 1}, "users/1", expected="")
        session.save_changes()
    with store.session() as session:
        session.store({"n": 2}, "users/1", expected="")
        with pytest.raises((ConcurrencyError, DocumentExistsError)):
            session.save_changes()


def test_a_database_that_does_not_exist_is_named(node: DocumentNode, tmp_path: Path) -> None:
    with DocumentStore(node.url, "Spde", cache_folder=tmp_path) as store, store.session() as session:
        with pytest.raises(ProblemError, match="There is no database 'Spde'") as caught:
            session.load("users/1")
        assert caught.value.code == "NOT_FOUND"


def test_every_id_leads_to_its_own_document(store: DocumentStore) -> None:
    """Also one that looks like a path with detours."""
    ids = ["b", "a/../b", "./b", "a/..", "a//b", "Zoë/1 2?x=%41#&+", "a%2Fb", "...", "a/b;c", 'q"\\', "/b"]
    with store.session() as session:
        for id_ in ids:
            session.store({"n": id_}, id_)
        session.save_changes()
    with store.session() as session:
        assert session.load_many(ids) == {id_: {"n": id_} for id_ in ids}


def test_a_condition_of_a_deletion_ends_with_it(store: DocumentStore) -> None:
    """The document was created again in the same session, so the condition says nothing about the new one."""
    with store.session() as session:
        session.store({"n": 1}, "numbers/1")
        session.save_changes()
        vector = session.change_vector_of(session.load("numbers/1"))
        session.delete("numbers/1", expected=vector)
        session.store({"n": 2}, "numbers/1")
        session.save_changes()
        session.delete("numbers/1")
        assert session.save_changes() == 1
        assert session.load("numbers/1") is None
