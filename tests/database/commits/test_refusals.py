"""A commit or a change of a branch that is refused leaves the rows and the branches as they were."""

from dataclasses import replace

import pyarrow as pa
import pytest

from app_framework.database import Condition, Database, DatabaseLimits, Delete, Insert, Table
from app_framework.database.commits.request import CommitRequest
from app_framework.database.commits.request_keys import KeyReusedError, RequestKey
from app_framework.database.errors import (
    BranchConflictError,
    BranchExistsError,
    InvalidRowsError,
    ReadOnlyTableError,
    TooManyRejectedError,
    UnknownTableError,
    VersionGoneError,
)
from app_framework.database.model.model_constraint import FunctionalDependency, ModelConstraint
from tests.distribution.log.small_log import PLACEMENT

pytestmark = pytest.mark.promise
TABLES = [
    Table("cities", columns={"id": "bigint", "name": "text", "country": "text"}, key=["id"]),
    Table("orders", columns={"city": "text"}),
    replace(Table("plans", columns={"id": "bigint"}), whole_copy=PLACEMENT),
]
PARIS = {"id": 1, "name": "Paris", "country": "FR"}
ROME = {"id": 2, "name": "Rome", "country": "IT"}
ONE_COUNTRY = ModelConstraint(
    frozenset({"cities"}),
    "SELECT name FROM cities GROUP BY name HAVING count(DISTINCT country) > 1",
    "A city has one country.",
    FunctionalDependency("cities", lambda rows: f"SELECT DISTINCT name AS m, country AS k FROM {rows}"),
)


def open_database(**options):
    database = Database.open(tables=TABLES, inline=True, **options)
    database.commit([Insert("cities", [PARIS])])
    return database


def read_cities(database):
    return database.query("SELECT name, country FROM cities ORDER BY id")


def test_a_commit_with_one_bad_change_changes_nothing():
    good = Insert("cities", [ROME])
    with open_database() as database:
        version = database.version
        for change, error, reason in [
            (Insert("citys", [ROME]), UnknownTableError, "cities"),
            (Insert("plans", [{"id": 1}]), ReadOnlyTableError, "plans"),
            (Insert("cities", [{"id": "three"}]), InvalidRowsError, "three"),
            (Insert("cities", [{"name": "Oslo"}]), InvalidRowsError, "id"),
            (Insert("cities", pa.table({"id": [3], "nmae": ["Oslo"]})), InvalidRowsError, "nmae"),
        ]:
            with pytest.raises(error, match=reason):
                database.commit([good, change])
        with pytest.raises(ValueError, match="no folder for rejected rows"):
            database.commit([good], on_error="reject")
        assert (database.version, read_cities(database)) == (version, [("Paris", "FR")])
        assert database.commit([good]).version > version


def test_a_commit_rejects_only_so_many_rows(tmp_path):
    with open_database(rejects=tmp_path, limits=DatabaseLimits(rejected_rows_max=1)) as database:
        bad = {"id": "three"}
        with pytest.raises(TooManyRejectedError):
            database.commit([Insert("cities", [ROME, bad, bad])], on_error="reject")
        assert read_cities(database) == [("Paris", "FR")]
        assert database.commit([Insert("cities", [ROME, bad])], on_error="reject").rows == (1,)


def test_a_key_counts_once_and_for_one_body():
    def commit(row, digest):
        key = RequestKey.of("ana", "k", "orders", digest)
        request = CommitRequest([Insert("orders", [row])], "refuse", "master", None, new_version=False, key=key)
        return database.submit_job(lambda cursor: database.writer.commit(cursor, [request]), 60).result()[0]

    with open_database() as database:
        assert [commit({"city": "Paris"}, "a").repeated for _ in range(2)] == [False, True]
        with pytest.raises(KeyReusedError):
            commit({"city": "Rome"}, "b")
        assert database.query("SELECT city FROM orders") == [("Paris",)]


def test_a_constraint_still_knows_the_rows_that_a_rollback_has_brought_back():
    def move_paris(replay):
        replay.apply("master", Delete("cities", Condition("id = 1")))
        replay.apply("master", Insert("cities", [american]))

    american = {"id": 3, "name": "Paris", "country": "US"}
    with open_database() as database:
        database.writer.constraints.exchange(set(), {ONE_COUNTRY})
        database.submit_job(
            lambda cursor: database.writer.replay(cursor, ["cities"], move_paris, is_trial=True), 60
        ).result()
        with pytest.raises(InvalidRowsError, match="A city has one country"):
            database.commit([Insert("cities", [american])])
        database.commit([Insert("cities", [ROME])])
        assert read_cities(database) == [("Paris", "FR"), ("Rome", "IT")]


def test_a_branch_needs_a_free_name_a_retained_version_and_room():
    with open_database(limits=DatabaseLimits(branches_max=2)) as database:
        database.create_branch("draft").result()
        for name, options, error, reason in [
            ("a/b", {}, BranchConflictError, "a name has up to 64"),
            ("Draft", {}, BranchExistsError, "Draft"),
            ("MASTER", {}, BranchExistsError, "MASTER"),
            ("old", {"base": 1}, VersionGoneError, "1"),
            ("both", {"base": database.version, "follow": True}, BranchConflictError, "choose one"),
        ]:
            with pytest.raises(error, match=reason):
                database.create_branch(name, **options).result()
        database.create_branch("second", database.version).result()
        with pytest.raises(BranchConflictError, match="max-branches"):
            database.create_branch("third").result()
        assert database.branches.keys() == {"draft", "second"}


def test_a_fast_forward_applies_only_what_was_reviewed_and_overwrites_nothing():
    with open_database() as database:
        seen = database.create_branch("draft").result().version
        database.create_branch("rival").result()
        database.commit([Insert("cities", [ROME | {"country": "US"}])], branch="rival")
        reviewed = database.commit([Insert("cities", [ROME])], branch="draft").version
        with pytest.raises(BranchConflictError, match=f"not at {seen}"):
            database.fast_forward("draft", seen).result()
        assert read_cities(database) == [("Paris", "FR")]
        database.fast_forward("draft", reviewed).result()
        with pytest.raises(BranchConflictError, match="master was changed since"):
            database.fast_forward("rival").result()
        assert read_cities(database) == [("Paris", "FR"), ("Rome", "IT")]


def test_a_branch_of_one_node_cannot_change_a_table_that_others_have_too():
    with open_database() as database:
        database.create_branch("draft").result()
        database.commit([Insert("plans", [{"id": 1}])], branch="draft")
        with pytest.raises(BranchConflictError, match="it is not logged"):
            database.fast_forward("draft").result()
        assert database.query("SELECT id FROM plans") == []


def test_a_following_branch_cannot_add_a_target_that_master_could_add_too():
    with open_database(references=["orders.city -> cities.name"]) as database:
        database.create_branch("draft", follow=True).result()
        assert database.commit([Insert("orders", [{"city": "Paris"}])], branch="draft").rows == (1,)
        with pytest.raises(BranchConflictError, match="could add a second row"):
            database.commit([Insert("cities", [ROME])], branch="draft")


def test_each_user_has_keys_of_their_own():
    names = [RequestKey.of(user, key, "orders", "").name for user in ("ana", "ben", "nobody") for key in ("k", "l")]
    assert len(set(names)) == len(names)
    assert RequestKey.of("ana", "k", "orders", "").name == names[0]


@pytest.mark.parametrize(
    ("kind", "sent", "stored"),
    [
        ("time", pa.time64("ns"), "00:00:00.000001"),
        ("timestamp", pa.timestamp("ns"), "1970-01-01 00:00:00.000001"),
        ("timestamptz", pa.timestamp("ns", "Europe/Berlin"), "1970-01-01 00:00:00.000001+00"),
    ],
)
def test_a_frame_in_nanoseconds_is_refused_only_if_digits_would_be_lost(kind, sent, stored):
    with Database.open(tables=[Table("cells", columns={"value": kind})], inline=True) as database:
        database.commit([Insert("cells", pa.table({"value": pa.array([1_000], sent)}))])
        with pytest.raises(InvalidRowsError, match=r"row 2, column 'value': .*\.000001001.* cannot be stored"):
            database.commit([Insert("cells", pa.table({"value": pa.array([2_000, 1_001], sent)}))])
        assert database.query("SELECT CAST(value AS VARCHAR) FROM cells") == [(stored,)]
