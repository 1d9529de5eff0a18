"""Branches of a cluster whose application also has tables without a log, and reads after the loss of a node."""

import pytest

from app_framework.database import Database, Insert
from app_framework.database.errors import ReadOnlyTableError
from tests.distribution.log.committing import app
from tests.distribution.log.planning import configure, read_total, save, send, write

pytestmark = pytest.mark.slow


@pytest.fixture
def start(distribution, tmp_path, monkeypatch):
    """Start nodes with the logged table `plans`, and with `rates`, which has no placement."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "rates.csv").write_text("id,tag,amount\n1,x,1\n")

    def start(nodes="abc", *, has_file=True):
        settings = configure(nodes, ["plans", "rates"])
        del settings["distribution"]["placement"]["rates"]
        if has_file:
            settings["database"]["tables"]["rates"]["source"] = {"csv": "rates.csv"}
        save(tmp_path, settings)
        return distribution.cluster(app)

    return start


def create(node, name, **options):
    response = node.client.post("/cubes/plans/branches", json={"name": name, **options}, timeout=90)
    assert response.is_success, response.text
    return response.json()["logged"]


def compare(node, cube="plans", **options):
    query = {"measures": ["total"], "levels": ["@branch"], **options}
    return node.client.post(f"/cubes/{cube}/query", json=query).json()


def replace_node(distribution, node, other):
    distribution.wipe(node)
    distribution.until(lambda: other.client.post("/api/cluster/deregister", json={"node": node.name}).is_success)
    distribution.start(node)
    distribution.until(lambda: node.name in compare(node, unavailable="partial").get("versions", ()), "30s")
    distribution.advance("2s")


def test_a_rebuilt_scenario_is_marked_only_where_it_lacks_rows_of_a_table_without_a_log(start, distribution):
    a, b, c = nodes = start()
    assert create(a, "offer")
    write(b.client, [{"id": 2, "amount": 20}], "rates", params={"branch": "offer"})
    write(c.client, [{"id": 1, "amount": 300}], params={"branch": "offer"})
    assert [read_total(node.client, "rates", branch="offer") for node in nodes] == [21] * 3
    replace_node(distribution, c, a)
    assert [read_total(node.client, "rates", branch="offer") for node in nodes] == [21, 21, (1, "lost")]
    assert [read_total(node.client, branch="offer") for node in nodes] == [300] * 3
    assert "'rates', which has no log" in c.client.post("/database/branches/offer/fast-forward", json={}).text
    assert "outdated on c" in a.client.get("/api/cluster").text
    c.client.delete("/cubes/plans/branches/offer").raise_for_status()
    distribution.until(lambda: a.client.get("/api/cluster").json()["health"] == "healthy", "10s")


def test_a_write_to_a_scenario_that_would_stay_on_one_node_is_refused(distribution, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "rates.csv").write_text("id,tag,amount\n1,x,1\n")
    settings = configure(tables=["plans", "rates", "events"])
    settings["database"]["tables"]["rates"]["source"] = {"csv": "rates.csv"}
    del settings["distribution"]["placement"]["events"]
    save(tmp_path, settings)
    a, b, _ = nodes = distribution.cluster(app)
    assert (create(a, "close"), create(a, "offer", follow=True)) == (False, True)
    row = [{"id": 2, "amount": 20}]
    for table, branch, total in (("rates", "offer", 21), ("plans", "close", 20)):
        for action, body in (("rows", row), ("delete", {"where": {"id": 2}})):
            refused = b.client.post(f"/database/tables/{table}/{action}?branch={branch}", json=body)
            route = refused.json()["detail"].partition(" POST ")[2].removesuffix(".")
            assert (refused.status_code, route) == (409, f"/cubes/{table}/tables/{table}/{action}?branch={branch}")
            assert b.client.post(route, json=body).json()["rows"] == 1
            assert b.client.post(route, content=b"{").json()["errors"][0]["field"] == "body"
        with pytest.raises(ReadOnlyTableError, match="only this node"):
            b[Database].submit_commit([Insert(table, row)], branch=branch)
        write(b.client, row, table, params={"branch": branch})
        assert [read_total(node.client, table, branch=branch) for node in nodes] == [total] * 3
    create(a, "visits", follow=True)
    write(b.client, row, "events", params={"branch": "visits"})
    assert "never be replicated" in a.client.post("/database/branches/visits/fast-forward", json={}).text


def test_a_following_scenario_is_approved_beside_a_table_that_no_log_could_freeze(start):
    def approve(name, **body):
        return c.client.post(f"/database/branches/{name}/fast-forward", json=body)

    a, b, c = nodes = start(has_file=False)
    create(a, "offer", follow=True)
    reviewed = send(b.client, [{"id": 1, "amount": 1}], params={"branch": "offer"}).json()["versions"]["c"]
    write(a.client, [{"id": 2, "amount": 20}])
    assert approve("offer", version=reviewed).json()["follow"]
    assert approve("offer", version=reviewed).status_code == 409
    write(b.client, [{"id": 2, "amount": 300}], params={"branch": "offer"})
    write(a.client, [{"id": 1, "amount": 4000}, {"id": 2, "amount": 0}])
    assert "with (id) = (2)." in approve("offer").json()["detail"]
    assert [read_total(node.client, branch="offer") for node in nodes] == [4300] * 3


def test_a_node_without_a_scenario_that_is_not_logged_forwards_or_refuses(start, distribution):
    a, b, c = start(has_file=False)
    write(a.client, [{"id": 1, "amount": 1}])
    assert (create(a, "close"), create(a, "offer", follow=True)) == (False, True)
    write(b.client, [{"id": 2, "amount": 20}], params={"branch": "close"})
    replace_node(distribution, c, a)
    assert read_total(c.client, branch="close") == 21
    assert (compare(a)["partial"], compare(c)["status"]) == (False, 503)
    assert compare(c, unavailable="partial")["missing"][0]["members"] == {"@branch": ["close"]}
    assert c.client.post("/database/branches", json={"name": "CLOSE", "follow": True}).status_code == 409


def test_a_node_without_the_rows_has_the_scenarios_and_writes_outlive_the_nodes_that_confirmed_them(
    start, distribution
):
    a, b, c = start("ab")
    assert create(c, "offer", follow=True)
    assert [row[0] for row in compare(c, "rates")["rows"]] == ["master", "offer"]
    distribution.kill(b)
    versions = send(c.client, [{"id": 1, "amount": 1}]).json()["versions"]
    assert [*versions] == ["a"]
    distribution.start(b)
    distribution.kill(a)
    assert [read_total(node.client, **{"min-version": versions}) for node in (c, b)] == [1, 1]


@pytest.mark.acceptance
def test_a_branch_of_a_returning_node_is_never_taken_for_a_logged_one(start, distribution):
    a, b, c = start()
    write(a.client, [{"id": 1, "amount": 1}])
    own = {"name": "offer", "version": compare(c)["versions"]["c"]}
    distribution.split([a, b], [c])
    c.client.post("/database/branches", json=own).raise_for_status()
    distribution.kill(c)  # before it has told the others
    distribution.heal()
    assert create(a, "offer", follow=True)
    write(b.client, [{"id": 2, "amount": 20}], params={"branch": "offer"})
    distribution.start(c)
    distribution.until(lambda: "delete that branch on this node" in a.client.get("/api/cluster").text, "10s")
    assert read_total(c.client, branch="offer") == 21
    assert c.client.delete("/database/branches/offer").json()["logged"] is False
    distribution.until(lambda: "c" in compare(c)["versions"], "10s")
    assert compare(c)["rows"] == [["master", 1], ["offer", 21]]


@pytest.mark.acceptance
def test_a_following_scenario_beside_a_sharded_table_needs_no_stopped_node(distribution, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "rates.csv").write_text("id,tag,amount\n" + "".join(f"{at},x,1\n" for at in range(30)))
    settings = configure("abc", ["plans", "events", "rates"])
    settings["database"]["tables"]["rates"]["source"] = {"csv": "rates.csv"}
    settings["distribution"]["placement"]["rates"]["copies"] = 2
    settings["distribution"]["placement"]["events"]["nodes"] = ["a"]  # the others store it for the sake of `plans`
    save(tmp_path, settings)
    a, b, c = nodes = distribution.cluster(app)
    assert not create(a, "close")
    distribution.kill(a)
    assert b.client.post("/cubes/rates/branches", json={"name": "offer", "follow": True}, timeout=90).json()["logged"]
    write(c.client, [{"amount": 5}], "events", params={"branch": "offer"})
    assert (read_total(b.client, "rates", branch="offer"), read_total(b.client, "events", branch="offer")) == (30, 5)
    distribution.start(a)
    write(a.client, [{"id": at, "amount": 2} for at in range(30)], "rates", params={"branch": "offer"})
    assert [read_total(node.client, "rates", branch="offer") for node in nodes] == [60] * 3
    replace_node(distribution, c, a)
    assert [read_total(node.client, "rates", branch="offer") for node in nodes] == [60] * 3


@pytest.mark.acceptance
def test_keep_deletes_old_rows_while_the_preferred_node_is_down(distribution, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    settings = configure(tables=["plans"])
    settings["database"]["tables"]["plans"]["columns"]["day"] = "date"
    settings["database"]["tables"]["plans"]["keep"] = {"day": "last 3 days"}
    save(tmp_path, settings)
    a, b, c = nodes = distribution.cluster(app)
    write(a.client, [{"id": 1, "amount": 1, "day": "1999-01-01"}, {"id": 2, "amount": 20, "day": "2999-01-01"}])
    distribution.kill(a)
    distribution.advance("61m")
    assert [read_total(node.client) for node in (b, c)] == [20, 20]
    distribution.start(a)
    assert [read_total(node.client) for node in nodes] == [20] * 3
