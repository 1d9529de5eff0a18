"""In a cluster, an approval applies the state that was reviewed, and leaves the rows that it cannot apply."""

import pytest

from tests.distribution.log.committing import app
from tests.distribution.log.planning import configure, configure_notes, read_total, save, send, shorten_logs, write

pytestmark = pytest.mark.slow
DRAFT = {"branch": "draft"}


@pytest.fixture
def start(distribution, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def start(settings, *, follow=True):
        save(tmp_path, settings)
        nodes = distribution.cluster(app)
        nodes[0].client.post("/database/branches", json={"name": "draft", "follow": follow}).raise_for_status()
        write(nodes[0].client, [{"id": 1, "amount": 1}], params=DRAFT)
        return nodes

    return start


def read_token(node):
    return node.client.get("/database/branches").json()["branches"][1]["token"]


def approve(node, **body):
    return node.client.post("/database/branches/draft/fast-forward", json=body, timeout=300)


def test_a_token_means_the_same_on_all_nodes_and_a_version_only_where_it_was_reported(start):
    a, b, c = nodes = start(configure_notes("ab", ["plans"]))
    (earlier,) = {*map(read_token, nodes)}
    write(b.client, [{"id": 1, "amount": 20}], params=DRAFT)
    (token,) = {*map(read_token, nodes)}
    assert [approve(node, token=earlier).status_code for node in nodes] == [409] * 3
    unreported = send(a.client, [{"id": 2, "amount": 300}]).json()["versions"]["b"]
    refused = approve(b, version=unreported)
    assert (refused.status_code, f"`token`, which is now {token!r}" in refused.text) == (409, True)
    assert approve(c, token=token).is_success
    assert read_total(a.client) == 320

    write(a.client, [{"id": 3, "amount": 4000}], params=DRAFT)
    read_total(b.client, branch="draft")
    write(a.client, [{"id": 2, "amount": 0}])
    reported = b.client.post("/cubes/plans/query", json={"measures": ["total"], **DRAFT}).json()["versions"]["b"]
    assert approve(b, version=reported).is_success

    write(a.client, [{"id": 4}], params=DRAFT)
    write(c.client, [{"id": 1}], "notes", params=DRAFT)
    assert "'notes', which has no log" in approve(a, token=read_token(a)).text


@pytest.mark.parametrize(
    ("follow", "entries"),
    [
        (True, 500),
        (False, 4),
        pytest.param(True, 4, marks=pytest.mark.acceptance),
        pytest.param(False, 500, marks=pytest.mark.acceptance),
    ],
)
def test_local_rows_of_a_node_that_is_cut_off_stay_in_the_scenario(start, distribution, monkeypatch, follow, entries):
    shorten_logs(monkeypatch, entries)
    a, b, c = nodes = start(configure_notes(tables=["plans"]), follow=follow)
    distribution.split([a, b], [c])
    c.client.post("/database/tables/notes/rows", json=[{"id": 1, "amount": 7}], params=DRAFT).raise_for_status()
    c.client.post("/database/tables/notes/rows", json=[{"id": 1, "amount": 50}]).raise_for_status()
    distribution.advance("20s")
    assert approve(a).is_success
    for amount in range(5):  # a short log then lacks the approval
        write(a.client, [{"id": 2, "amount": 100 * amount}], params=DRAFT)
    distribution.heal()
    distribution.advance("20s")
    assert [read_total(c.client, "notes", branch=name) for name in ("master", "draft")] == [50, 7]
    assert {(read_total(node.client), read_total(node.client, branch="draft")) for node in nodes} == {(1, 401)}
    assert [approve(node).status_code for node in nodes] == [409] * 3


@pytest.mark.acceptance
def test_a_logged_table_that_no_node_declares_refuses_the_approval(start, distribution, tmp_path):
    a, *_ = start(configure())
    write(a.client, [{"amount": 20}], "events", params=DRAFT)
    token = read_token(a)
    for tables, status in ((["plans"], 409), (["plans", "events"], 200)):
        save(tmp_path, configure(tables=tables))
        distribution.stop()
        distribution.start()
        assert approve(a, token=token).status_code == status
    assert (read_total(a.client), read_total(a.client, "events")) == (1, 20)
