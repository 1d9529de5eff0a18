"""The key in the address of a webhook is shown only to those who may change it."""

from __future__ import annotations

import asyncio

import pytest

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.olap.access.ruled_shop import as_user

KEY = "k3y0fTheHook"
PROPERTIES = {
    "server.port": 0,
    "documents.databases": {"Shop": {}},
    "security.users": {
        "ana": {"password": "ana-pass-1234", "roles": "writer"},
        "eve": {"password": "eve-pass-1234", "roles": "admin"},
    },
}


@pytest.mark.parametrize("rest", [f"/hooks/{KEY}", f"?token={KEY}"])
def test_others_see_only_scheme_and_host(tmp_path, rest):
    tasks = "/databases/Shop/tasks"
    runner = (
        ContextRunner([DocumentsAutoConfiguration, SecurityAutoConfiguration, WebAutoConfiguration])
        .directory(tmp_path)
        .properties(PROPERTIES)
    )
    with runner.run() as node, as_user(node, "eve") as eve, as_user(node, "ana") as ana:
        host = node.addresses["http"]  # it refuses the webhook with an error that repeats the path
        eve.put(f"{tasks}/billing", json={"webhook": {"url": host + rest}}).raise_for_status()
        eve.put("/databases/Shop/docs/orders/1", json={}).raise_for_status()
        asyncio.run(until(lambda: "it answers 401" in ana.get(tasks).text))
        assert eve.get(f"{tasks}/billing").json()["webhook"]["url"] == host + rest
        assert ana.get(f"{tasks}/billing").json()["webhook"]["url"] == host
        assert KEY not in ana.get(tasks).text + ana.get(f"/studio{tasks}").text
