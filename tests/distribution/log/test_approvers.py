"""A following scenario is approved only with the rights of its changes, and its conflicts show no closed rows."""

import pytest

from tests.distribution.log.committing import app
from tests.distribution.log.planning import configure, run_node, save

pytestmark = pytest.mark.slow
PASSWORD = "a password for tests"
ROLES = {"ada": "admin", "pia": "writer", "rob": "reader"}


def secure(settings):
    """Let only administrators delete from `plans`, and read `events`."""
    users = {name: {"password": PASSWORD, "roles": [role]} for name, role in ROLES.items()}
    rules = [
        {"path": "/database/tables/plans/delete", "role": "admin"},
        {"path": "/database/tables/events/rows", "methods": ["GET"], "role": "admin"},
    ]
    return settings | {"security": {"users": users, "access-rules": rules}}


def check_rights(http):
    def post(user, path, body=None):
        return http.post(f"/database/{path}", json=body, auth=(user, PASSWORD), timeout=90)

    def approve(user, branch):
        return post(user, f"branches/{branch}/fast-forward")

    for table in ("plans", "events"):
        post("ada", f"tables/{table}/rows", [{"id": 1, "tag": "confidential"}]).raise_for_status()
        post("pia", "branches", {"name": table, "follow": True}).raise_for_status()
        post("ada", f"tables/{table}/delete?branch={table}", {"where": {}}).raise_for_status()
    assert [approve(user, "plans").status_code for user in ("rob", "pia", "ada")] == [403, 403, 200]

    post("ada", "tables/events/delete", {"where": {}}).raise_for_status()
    assert "= (1, confidential, null)" in approve("ada", "events").json()["detail"]
    refused = approve("pia", "events")
    assert (refused.status_code, "confidential" in refused.text) == (409, False)
    assert "in table 'events', whose rows you may not read" in refused.text


def test_on_one_node(tmp_path):
    settings = configure()
    del settings["distribution"]
    with run_node(tmp_path, secure(settings)) as (_, http):
        check_rights(http)


def test_on_a_node_that_does_not_append(distribution, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    save(tmp_path, secure(configure()))
    check_rights(distribution.cluster(app)[2].client)
