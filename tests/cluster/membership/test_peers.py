"""What nodes tell each other over HTTP."""

import pytest

from app_framework.cluster.errors import NotLeaderError, WrongSecretError
from app_framework.cluster.membership.peers import check_signature, signed
from app_framework.security.secret import ClusterSecret
from tests.cluster.membership.scenario import run
from tests.cluster.nodes import World


def test_a_signature_holds_in_any_order_of_the_keys_but_not_for_other_values():
    secret = ClusterSecret("the secret of this cluster")
    body = signed({"node": "b", "cluster": "shop"}, secret, "join")
    check_signature(dict(reversed([*body.items()])), secret, "join", "b")
    with pytest.raises(WrongSecretError):
        check_signature({**body, "node": "c"}, secret, "join", "c")


def test_a_greeting_tells_its_url_only_to_the_member_with_that_folder(tmp_path):
    async def scenario(nodes: World) -> None:
        a = await nodes.start("a")
        b = await nodes.start("b", "a")
        await nodes.until(lambda: nodes.agree(2))
        bodies = [signed({"node": "b", "uid": uid}, None, "hello") for uid in (b.identity.uid, "another")]
        greetings = [await a.peer_call("hello", body) for body in bodies]
        assert [greeting["caller_url"] for greeting in greetings] == [nodes.url("b"), ""]

    run(tmp_path, scenario)


def test_a_node_joins_at_the_leader_that_its_peer_names(tmp_path, monkeypatch):
    async def scenario(nodes: World) -> None:
        await nodes.start("a")
        b = await nodes.start("b", "a")
        await nodes.until(lambda: nodes.agree(2))
        respond = b.peer_call

        async def name_leader(operation, body):
            if operation == "join":
                raise NotLeaderError(nodes.url("a"))
            return await respond(operation, body)

        monkeypatch.setattr(b, "peer_call", name_leader)
        await nodes.start("c", "b")
        await nodes.until(lambda: nodes.agree(3))

    run(tmp_path, scenario)
