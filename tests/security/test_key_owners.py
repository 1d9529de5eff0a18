"""An idempotency key belongs to its user on every way to write, and counts once across an upgrade."""

import json
from dataclasses import replace

import pytest
from fastapi import APIRouter

from app_framework import Application, Autowired
from app_framework._internal.current_user import NoUser, identify_user
from app_framework.client import AsyncTables
from app_framework.database.commits.request_keys import RequestKey
from app_framework.distribution.protocol.table_write import Caller, TableWrite, read_message, write_message
from app_framework.security import Principal
from app_framework.tables.operations import work_of
from app_framework.tables.requests import TableRequest
from app_framework.testing import Client, ContextRunner
from tests.security.rights_model import Planning, configure, log_in, router

ANA = Principal.of("ana", ["writer"])
seats = APIRouter()


@seats.post("/seats/{seat}")
async def claim(seat: str, tables: Autowired[AsyncTables]) -> None:
    await tables["seats"].execute([{"do": "insert", "key": seat, "value": "taken"}], idempotency_key="claim")


@pytest.mark.promise
def test_a_user_differs_from_a_token_of_the_same_name_and_from_nobody():
    users = [ANA, replace(ANA, account="token ana"), replace(ANA, name="token ana"), replace(ANA, name="nobody"), None]
    assert len({identify_user(user) for user in users}) == len(users)
    assert identify_user(NoUser.APPLICATION) == identify_user(None)


@pytest.mark.promise
def test_a_key_has_the_name_under_which_the_previous_release_stores_its_outcome():
    assert RequestKey.of("ana", "k", "Plans", "").name == "e4a4534a5758f18d75de38e010c83c55/c404dc69"
    keys = [("ana", "k", "plans"), ("ben", "k", "plans"), ("ana", "l", "plans"), ("ana", "k", "notes")]
    assert len({RequestKey.of(*key, "").name for key in keys}) == len(keys)


@pytest.mark.promise
def test_the_user_of_a_handler_arrives_with_its_write():
    write = TableWrite("plans", "master", "json", b"[]", caller=Caller.of(ANA, is_direct=False), request_id="k")
    write = replace(write, key_owner=identify_user(ANA))
    assert read_message(TableWrite, write_message(write)) == write
    assert write.identify().id == RequestKey.of(identify_user(ANA), "k", "plans", "").id


@pytest.mark.promise
def test_a_write_that_the_previous_release_forwards_is_that_of_the_user_and_not_of_its_client():
    caller = {"name": "portal", "present_name": "ana"}
    header = {"table": "plans", "branch": "master", "format": "json", "caller": caller}
    assert read_message(TableWrite, [json.dumps(header).encode()]).caller.author.principal.name == "ana"


class Partition(dict):
    def count(self, owner, now_ms=0):
        """Run a request with a fixed key, and return whether it has changed the entry."""
        rows, _, _ = work_of([{"do": "add", "key": "n", "value": "1"}], now_ms, "k", owner)(self, 0)
        self.update({row.key: row for row in rows})
        return bool(rows)


@pytest.mark.promise
@pytest.mark.parametrize(
    ("owners", "counted"),
    [
        (["ana", "ben", "ana", "ben", "cy"], [True, True, False, False, True]),
        (["", "ana"], [True, False]),  # release 0.8 has stored it
    ],
)
def test_a_keyed_table_counts_the_key_of_each_user_once(owners, counted):
    partition = Partition()
    assert [partition.count(owner) for owner in owners] == counted


@pytest.mark.promise
def test_a_keyed_table_knows_the_second_user_when_the_first_one_has_expired():
    partition = Partition()
    assert [partition.count("ana"), partition.count("ben", 200_000)] == [True, True]
    assert [partition.count("ben", 400_000), partition.count("ana", 400_000)] == [False, True]


@pytest.mark.promise
def test_the_message_to_the_owner_of_a_partition_has_only_the_fields_of_the_previous_release():
    request = TableRequest("seats", 3, [], "k", "ana")
    assert len(json.loads(request.to_bytes())) == 4
    assert TableRequest.from_bytes(request.to_bytes(), request.headers) == request


def configure_bookings(nodes=""):
    settings = configure(None, nodes)
    settings["database"]["tables"]["open"].pop("key")
    settings["security"]["users"] = {"writer": {"password": "a long password", "roles": ["writer"]}}
    return settings | {"tables": {"seats": {"partitions": 1}}}


def check_keys(clients):
    senders = [{"headers": log_in("writer")}, {"headers": log_in("planner")}, {"auth": ("writer", "a long password")}]

    def post(http, path, sender, key="", **options):
        headers = {**sender.get("headers", {}), "Idempotency-Key": key, "Content-Type": "application/json"}
        return http.post(path, **{**sender, **options, "headers": headers}).status_code

    def count(number):
        query = {"measures": ["n"], "where": {"id": number}}
        return clients[0].post("/cubes/open/query", json=query, headers=log_in("root")).json()["rows"][0][0]

    def insert(http, way, sender, number):
        if way.startswith("/own"):
            body = {"action": "insert", "cube": "open", "table": "open", "branch": "master", "number": number}
            return post(http, way, sender, json={**body, "key": f"key-{number}"})
        return post(http, f"{way}/tables/open/rows", sender, f"key-{number}", content=f'[{{"id":{number}}}]')

    ways = ["/database", "/cubes/open", "/own/handler", "/own/component"]
    for number, way in enumerate(ways):
        assert {insert(http, way, sender, number) for http in clients * 2 for sender in senders} == {200}
        assert count(number) == len(senders), way
    assert ({insert(clients[-1], way, senders[0], 7) for way in ways}, count(7)) == ({200}, 1)
    assert ({insert(clients[-1], "/own/unrestricted", sender, 8) for sender in senders}, count(8)) == ({200}, 1)
    for http in clients * 2:
        claims = [post(http, "/tables/seats/entries/7", sender, "claim-7", json={"value": 1}) for sender in senders]
        assert (claims, [post(http, "/seats/8", sender) for sender in senders]) == ([201, 409, 409], [200, 409, 409])


@pytest.mark.slow
def test_users_of_one_node_do_not_share_keys(tmp_path):
    settings = {**configure_bookings(), "server.port": 0, "app.data-dir": str(tmp_path)}
    application = Application("plans", sources=[router, seats, Planning])
    with ContextRunner.of(application).properties(settings).run() as context, Client(context) as http:
        check_keys([http])


@pytest.mark.slow
def test_users_of_three_nodes_do_not_share_keys(distribution):
    application = Application("plans", sources=[router, seats, Planning])
    check_keys([node.client for node in distribution.cluster(application, properties=configure_bookings("abc"))])
