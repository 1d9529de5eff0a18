"""The metadata moves from SQLite to the voters while the cluster is in use."""

from __future__ import annotations

import asyncio

from app_framework.cluster.membership.store_migration import StoreMigration
from tests.cluster.membership.scenario import run


def test_a_command_during_the_move_waits_for_the_new_store(tmp_path, monkeypatch):
    copy_entries, copying = StoreMigration._copied, asyncio.Event()

    async def copy_slowly(*arguments):
        copying.set()
        await asyncio.sleep(0.5)  # only advances the virtual clock
        await copy_entries(*arguments)

    monkeypatch.setattr(StoreMigration, "_copied", copy_slowly)

    async def scenario(nodes):
        leader = await nodes.start("a")
        await nodes.start("watcher", "a", wants="watcher")
        await nodes.start("b", "a")
        third = asyncio.ensure_future(nodes.start("c", "a"))
        await copying.wait()
        await leader.deregister("watcher")
        view = (await third).view()
        assert (leader.view().place, [node.id for node in leader.view().nodes]) == ("memory", ["a", "b", "c"])
        assert view.leader_id == "a"

    run(tmp_path, scenario)


def test_the_registry_has_the_route_of_each_new_voting_server(tmp_path):
    """The next server connects to these routes."""

    async def scenario(nodes):
        await nodes.trio()
        servers = [server for server in nodes.agents["a"].session.registry.servers if server.node != "a"]
        assert [server.route for server in servers] == [f"{server.node}/{server.name}" for server in servers]
        assert {server.node for server in servers} == {"b", "c"}

    run(tmp_path, scenario)
