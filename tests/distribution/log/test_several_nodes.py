"""A written table with `copies: all` through failures and rolling changes of its nodes."""

import httpx
import pytest

from app_framework import Application
from app_framework.client import Client
from app_framework.client.errors import AnswerLostError
from tests.distribution.log.planning import configure, read_total, run_node, save, send, shorten_logs, write

pytestmark = pytest.mark.slow


@pytest.fixture
def start(distribution, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def start(settings, nodes=3):
        save(tmp_path, settings)
        return distribution.cluster(Application("plans"), nodes)

    return start


@pytest.fixture
def restart(distribution, tmp_path):
    def restart(settings, *nodes):
        save(tmp_path, settings)
        for node in nodes:
            distribution.stop(node)
            distribution.start(node)

    return restart


def read_totals(nodes, *arguments):
    return [read_total(each.client, *arguments) for each in nodes]


def test_writes_need_only_a_majority_and_reads_not_even_that(start, distribution):
    a, b, c = nodes = start(configure(tables=["events"]))
    assert [*send(c.client, [{"amount": 1}], "events", "first").json()["versions"]] == ["a", "b", "c"]
    distribution.kill(a)
    began_s = distribution.now
    assert write(b.client, [{"amount": 1}], "events", "first") == write(c.client, [{"amount": 20}], "events") == 1
    assert distribution.now - began_s < 10
    distribution.kill(b)
    refused = send(c.client, [{"amount": 300}], "events", "last").json()
    assert (refused["status"], refused["code"], "may count" in refused["detail"]) == (503, "MAYBE_WRITTEN", True)
    assert read_total(c.client, "events") == (21, "behind")
    distribution.start(a, b)
    write(a.client, [{"amount": 300}], "events", "last")
    assert read_totals(nodes, "events") == [321] * 3


def test_a_new_column_survives_the_compactions_of_nodes_without_it(start, restart, distribution, monkeypatch):
    shorten_logs(monkeypatch, entries=2)
    settings = configure(tables=["plans"])
    a, b, c = nodes = start(settings)
    settings["database"]["tables"]["plans"]["columns"]["extra"] = "int"
    settings["schemas"]["Plans"]["cubes"]["plans"]["measures"]["extras"] = {"sum": "extra"}
    restart(settings, c)
    assert send(b.client, [{"id": 1, "extra": 1}]).json()["code"] == "INVALID_ROWS"
    write(c.client, [{"id": 1, "amount": 1, "extra": 5}, {"id": 2, "extra": -1}])
    assert write(c.client, {"where": {"extra": -1}}) == 1
    for _ in range(3):
        write(a.client, [{"id": 3, "amount": 20}])
    restart(settings, a)
    assert (read_totals(nodes), read_totals([a, c], "plans", "extras")) == ([21] * 3, [5, 5])


def test_a_node_with_a_stricter_model_stays_behind_until_the_rows_fit(start, restart, distribution):
    settings = configure("ab", ["plans"])
    a, b, c = start(settings)
    write(c.client, [{"id": 1, "tag": "x", "amount": 1}])
    sorted_level = [{"level": {"column": "amount", "order": {"by": "tag"}}}]
    settings["schemas"]["Plans"]["cubes"]["plans"]["dimensions"]["Size"] = sorted_level
    restart(settings, b)
    assert [*send(a.client, [{"id": 2, "tag": "y", "amount": 1}]).json()["versions"]] == ["a"]
    assert "behind" in b.client.get("/actuator/health").json()["components"]["database"]["details"]
    distribution.advance(1)
    assert [*send(b.client, [{"id": 2, "tag": "y", "amount": 20}]).json()["versions"]] == ["a", "b"]
    assert read_totals([a, b, c]) == [21] * 3
    distribution.kill(c)  # it has no rows, but a copy of the log
    write(a.client, [{"id": 3, "tag": "z", "amount": 300}])
    assert "The log of table 'plans' has 2 of 3 copies." in a.client.get("/api/cluster").text


def test_existing_rows_begin_the_log_and_a_node_with_others_keeps_them(start, restart, distribution):
    before = configure()
    del before["distribution"]["placement"]["plans"]
    local = {**before, "distribution": {**before["distribution"], "local-tables": ["plans"]}}
    a, b, c = nodes = start(local)
    for node in nodes:
        write(node.client, [{"id": 1, "amount": 1}])
    c.client.post("/database/tables/plans/rows", json=[{"id": 9, "amount": 9000}]).raise_for_status()
    restart(before, b)
    restart(configure(), a)
    write(a.client, [{"id": 2, "amount": 20}])
    assert send(b.client, [{"id": 4, "amount": 4000}]).status_code == 409
    assert read_total(b.client) == (1, "differs")
    restart(configure(), b, c)
    write(c.client, [{"id": 3, "amount": 300}])
    distribution.until(lambda: read_totals(nodes) == [321] * 3, "10s")
    assert "Node 'c' cannot follow table 'plans': it has rows that" in a.client.get("/api/cluster").text
    restart(local, c)
    assert c.client.post("/database/tables/plans/delete", json={"where": {}}).json()["rows"] == 2
    restart(configure(), c)
    distribution.until(lambda: a.client.get("/api/cluster").json()["health"] == "healthy", "10s")
    assert [*c.client.post("/cubes/plans/query", json={"measures": ["n"]}).json()["versions"]] == ["c"]


@pytest.mark.acceptance
def test_a_type_changes_node_by_node_and_a_placement_returns_without_an_outage(start, restart, distribution, tmp_path):
    settings = configure(tables=["plans"])
    a, b, c = nodes = start(settings)
    write(a.client, [{"id": 1, "tag": "x", "amount": 1}, {"id": 2, "tag": "7", "amount": 20}])
    settings["database"]["tables"]["plans"]["columns"]["tag"] = "int"
    settings["database"]["discard"] = "plans.tag"
    for at, node in enumerate((b, a, c)):
        restart(settings, node)
        write(node.client, [{"id": 3 + at, "tag": 7, "amount": 100}])
        distribution.advance("2s")
        assert read_totals(nodes) == [121 + 100 * at] * 3
    assert read_total(a.client, where={"tag": 7}) == 320
    del settings["database"]["discard"]
    save(tmp_path, settings | {"distribution": {"local-tables": ["plans"]}})
    distribution.stop()
    distribution.start()
    write(b.client, {"where": {"id": 1}})
    save(tmp_path, settings)
    distribution.stop()
    distribution.start()
    distribution.until(lambda: read_totals(nodes) == [320] * 3, "10s")


@pytest.mark.parametrize("has_log", [True, False])
def test_the_client_retries_a_write_without_a_response_only_if_it_counts_once(tmp_path, has_log):
    settings = configure("a", ["events"])
    if not has_log:
        del settings["distribution"]
    lost = []
    with run_node(tmp_path, settings) as (_, http):

        def lose_first_answer(request):
            answer = http.request(
                request.method, request.url.raw_path.decode(), content=request.read(), headers=request.headers
            )
            if request.method == "POST" and not lost:
                lost.append(answer)
                raise httpx.ReadError("the connection was reset")
            return httpx.Response(answer.status_code, content=answer.content)

        with Client(str(http.base_url), transport=httpx.MockTransport(lose_first_answer)) as client:
            if has_log:
                assert client.cubes["events"].insert("events", [{"amount": 1}]).rows == 1
            else:
                with pytest.raises(AnswerLostError):
                    client.cubes["events"].insert("events", [{"amount": 1}])
        assert (lost[0].status_code, read_total(http, "events")) == (200, 1)
