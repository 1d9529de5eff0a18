"""A user's responses depend only on what that user may read.

Two nodes have the same model and the same readable rows, and differ in everything else. No test here knows an expected
value or a name: the requests are made from the descriptions that a user without rules gets.
"""

import json
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple
from urllib.parse import quote

import pytest

from app_framework.client import Client
from app_framework.olap.access import crowd
from tests.examples import sample
from tests.olap.access.couriers import SECRET, VIEWER_ZONE, call_tool, find_token, make_tables, run_cluster, run_node
from tests.olap.access.crowds import record_statements

pytestmark = pytest.mark.slow
WORLDS = (0, 1)
CUBES = ("platform", "shipping", "targets", "fuel", "offers", "tracking")
MEASURES_AT_ONCE = 8


class Names(NamedTuple):
    measures: list
    levels: list
    trees: list
    helpers: list  # the names in the definitions of measures


def describe(node, cube, user):
    _, described = node.send((f"/cubes/{cube}", None), user)
    hierarchies = [hierarchy for dimension in described.get("dimensions", ()) for hierarchy in dimension["hierarchies"]]
    measures = [measure["name"] for measure in described.get("measures", ())]
    sources = {measure["expression"] for measure in described.get("measures", ()) if measure["kind"] == "per"}
    return Names(
        measures,
        [level["name"] for hierarchy in hierarchies for level in hierarchy["levels"]],
        [hierarchy["name"] for hierarchy in hierarchies if hierarchy.get("tree")],
        sorted(sources - {*measures}),
    )


class Requests:
    """Makes the requests about one cube."""

    def __init__(self, node, cube):
        self.node = node
        self.cube = cube
        self.path = f"/cubes/{cube}"
        self.own = describe(node, cube, "ant")
        self.all = describe(node, cube, "host")
        self.plain = "shipped" if "shipped" in self.all.measures else self.all.measures[0]

    def query(self, measures, levels=(), route="query", **more):
        return f"{self.path}/{route}", {"measures": measures, "levels": [*levels], **more}

    def list_pages(self):
        yield self.path, None
        yield f"{self.path}/drillthrough", {}
        for page in ("", "/overview", "/columns", "/warnings"):
            yield f"/studio{self.path}{page}?format=json", None
        period = {"range": "all time", "compare": "previous", "trend": "auto"}
        yield f"/studio{self.path}/period", period
        yield f"/embed{self.path}/overview", None
        for measure in sorted({self.plain, *sorted({*self.all.measures} - {*self.own.measures})[:2]}):
            yield f"/embed{self.path}/period", {**period, "selection": {"measures": [measure]}}
        yield "/sql", {"sql": f"select * from {self.cube} limit 0"}

    def list_measures(self):
        shown = [level for level in ("driver", "year", "date") if level in self.own.levels]
        for start in range(0, len(self.own.measures), MEASURES_AT_ONCE):
            yield self.query(self.own.measures[start : start + MEASURES_AT_ONCE], shown, totals="all")
        for level in sorted({*self.own.levels} & {"season", "slogan", "speed", "promoted"}):
            for measure in self.own.measures if len(self.own.measures) <= MEASURES_AT_ONCE else ["so_far"]:
                yield self.query([measure], [level], **{"all-members": [level]})

    def list_hidden_names(self):
        for name in (name for name in (*self.all.measures, *self.all.helpers) if name not in self.own.measures):
            yield self.query([name], [level for level in ("driver",) if level in self.own.levels])
            yield self.query([name[:-1]])
            yield self.query(["x"], define={"x": {"formula": f'"{name}"'}})
            yield "/sql", {"sql": f'select sum("{name}") from {self.cube}'}
        for table, rows in make_tables(0).items():
            for column in rows[0] if table in ("parcels", "drivers", "quotas", "refills") else ():
                if column in ("fee", "wage", "rating", "stretch", "approver", "litres"):
                    name = f"drivers.{column}" if table == "drivers" else column
                    yield self.query(["x"], define={"x": {"max": name}})
                    yield f"{self.path}/drillthrough", {"columns": [name]}
        yield self.query(["x"], define={"x": {"count": "*"}})

    def list_levels(self):
        for level in self.all.levels:
            members = f"{self.path}/members?level={quote(level)}&limit=1000", None
            yield members
            yield self.query([self.plain], [level], totals="all", **{"all-members": [level]})
            # The response to a guess must not show whether the member exists.
            found = self.node.send(members, "host")[1].get("members", ())
            for guess in [member for member in found if SECRET in str(member)][:1]:
                yield self.query([self.plain], where={level: guess})

    def list_trees(self):
        for tree in self.all.trees:
            levels = [level for level in self.all.levels if level.startswith(tree.lower())]
            for node in ("Tolls", "Tolls (1)", "Tolls (111)", "Tols", f"{SECRET} bee 0 total"):
                yield self.query([self.plain], levels, where={tree: node})
            yield self.query([self.plain], where={levels[-1]: "Tolls"})
            for node in ("Tolls", "Tolls (1)"):
                yield self.query(["x"], define={"x": {"filter": self.plain, "where": {levels[-1]: node}}})
            yield self.query([self.plain], levels, where={tree: {"prefix": "Tolls ("}})
            yield self.query([self.plain], ["x"], define={"x": {"expression": f"length({levels[-1]})"}})
            yield self.query([self.plain], levels, "explain")
            yield (
                f"{self.path}/drillthrough",
                {"columns": [f"{tree}.{tree}.{level}" for level in levels], "where": {tree: "Tolls"}},
            )
            yield "/cubes/query", [{"cube": self.cube, "measures": [self.plain], "levels": [name]} for name in levels]
            yield "/sql", {"sql": f"select {levels[-1]}, sum({self.plain}) from {self.cube} group by 1 order by 1"}

    def list_tools(self):
        yield call_tool("describe_cube", cube=self.cube)
        for level in sorted({*self.all.levels} & {"ledger_2", "slogan", "station", "approval", "speed"}):
            yield call_tool("find_members", cube=self.cube, level=level)
            yield call_tool("query_cube", cube=self.cube, measures=[self.plain], levels=[level])
        for measure in (*self.all.helpers, *self.all.measures[:2]):
            yield call_tool("query_cube", cube=self.cube, measures=[measure])
        if "month" in self.own.levels:
            change = {"measure": self.plain, "from": {"month": 12}, "to": {"month": 1}}
            yield f"{self.path}/explain-change", change
            yield call_tool("explain_change", cube=self.cube, **change)


KINDS = [name.removeprefix("list_") for name in vars(Requests) if name.startswith("list_")]


def list_requests(node, kind, cubes=CUBES):
    about_cubes = [request for cube in cubes for request in getattr(Requests(node, cube), f"list_{kind}")()]
    if kind != "pages":
        return about_cubes
    paths = ("/cubes", "/studio/cubes?format=json", "/actuator/health")
    columns = "/sql", {"sql": "select * from information_schema.columns order by 3, 4"}
    return [*((path, None) for path in paths), columns, call_tool("list_cubes"), *about_cubes]


def assert_same(requests, responses, other_responses):
    faults = []
    for request, response, other in zip(requests, responses, other_responses, strict=True):
        has_secret = SECRET in json.dumps(response) and SECRET not in json.dumps(request)
        if response != other or response[0] >= 500 or has_secret:
            faults.append(f"{request}\n  {str(response)[:700]}\n  {str(other)[:700]}")
    assert not faults, f"{len(faults)} of {len(requests)} responses:\n" + "\n".join(faults[:8])
    assert any(status == 200 for status, _ in responses), "refusals alone prove nothing"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    folder = tmp_path_factory.mktemp("worlds")
    with run_node(folder / "0", 0) as one, run_node(folder / "1", 1) as other:
        yield one, other


def test_a_user_without_rules_can_tell_the_worlds_apart(nodes):
    for measure in ("shipped", "wages", "litres", "quota"):
        one, other = (node.send(("/cubes/platform/query", {"measures": [measure]}), "host") for node in nodes)
        assert one[0] == other[0] == 200
        assert one != other


@pytest.mark.parametrize("kind", sample(3, sorted(KINDS, key=lambda kind: kind not in ("pages", "measures", "tools"))))
def test_a_firm_cannot_tell_the_worlds_apart(nodes, kind, monkeypatch):
    monkeypatch.setattr("app_framework.mcp.tools.EXAMPLES_S", 600)  # a busy machine would leave out some examples
    requests = list_requests(nodes[0], kind)
    assert_same(requests, *([node.send(request) for request in requests] for node in nodes))


@pytest.mark.parametrize("kind", sample(3, ["hidden_names", "levels", "trees", "pages", "measures"]))
def test_a_viewer_cannot_tell_the_worlds_apart(nodes, kind):
    requests = [request for request in list_requests(nodes[0], kind) if request[0].startswith(("/cubes", "/embed"))]
    assert_same(requests, *([node.send(request, "viewer") for request in requests] for node in nodes))


@pytest.mark.parametrize("step", sample(1, [7, 1]))
def test_a_viewer_cannot_tell_being_alone_from_being_in_a_crowd(nodes, monkeypatch, step):
    """In one world it is alone. In the other, a small, a large, a failing and an empty firm send the same requests."""
    monkeypatch.setattr(crowd, "ROWS_MAX", 20)
    monkeypatch.setattr(crowd.Crowd, "_has_company", lambda *_: True)
    monkeypatch.setattr(crowd.Crowd, "_is_apart", lambda *_: False)  # the failing firm always takes part
    calm, crowded = nodes
    parcel = {**make_tables(1)["parcels"][-1], "sent": "2025-01-02", "promoted": "2025-01-01", "run": 20250101}
    parcels = [{**parcel, "firm": firm, "unit": unit} for firm, unit in (("small", "kg"), ("failing", SECRET))]
    assert crowded.send(("/database/tables/parcels/rows", parcels), "host")[0] == 200
    firms = ["ant", "small", "bee", "failing", "empty"]
    zone = f"+0{step}:00"  # no other test has left cached results for it
    for node in nodes:
        for firm in firms:
            node.add_viewer(f"owner of {firm}", firm, zone)
    requests = list_requests_of_crowds(calm, step)

    def send_together(request):
        return [*pool.map(lambda firm: crowded.send(request, f"owner of {firm}"), firms)]

    with ThreadPoolExecutor(len(firms)) as pool, record_statements() as statements:
        for cube in ("shipping", "tracking"):  # until the rows of both cubes are counted
            served = len(statements.served)
            for number in range(200):
                send_together((f"/cubes/{cube}/query", {"measures": ["shipped"], "limit": number + 1}))
                if len(statements.served) > served:
                    break
        together = [*map(send_together, requests)]
    assert_same(requests, [calm.send(request, "owner of ant") for request in requests], [own for own, *_ in together])
    assert [status for status, _ in together[0]] == [200, 200, 200, 400, 200]
    assert len(statements.served) > len(requests) // 4
    assert statements.failures
    assert not any(failure.exc_info for failure in statements.failures)


def list_requests_of_crowds(node, step):
    """Return requests with each measure and each level on its own, because one calculation keeps a query alone."""
    shipping = Requests(node, "shipping")
    grams = {"grams": {"expression": "CAST(replace(replace(unit, 'kg', '1'), 't', '2') AS INTEGER)"}}
    requests = [shipping.query(["shipped"], ["grams"], define=grams)]
    measures = [name for name in shipping.own.measures if name not in shipping.own.helpers]
    order = [{"by": "shipped", "descending": True}]
    requests += [shipping.query([name], ["depot", "month"], totals="all") for name in measures]
    for about in (shipping, Requests(node, "tracking")):
        requests += [
            about.query(["shipped"], [name], totals="grand", order=order, limit=3) for name in about.own.levels
        ]
        requests += [request for request in about.list_pages() if request[0].startswith("/embed")]
    return [*requests[::step], ("/cubes/query", [{"cube": "shipping", **body} for _, body in requests[1:9]])]


def test_a_viewer_gets_the_numbers_of_a_reader_with_the_same_rule(nodes):
    for cube in ("shipping", "targets", "tracking"):
        for request in Requests(nodes[0], cube).list_measures():
            assert nodes[0].send(request, "viewer") == nodes[0].send(
                (request[0], request[1] | {"time-zone": VIEWER_ZONE})
            )


def test_every_listed_measure_was_computed(nodes):
    """Otherwise the worlds might agree only on an error."""
    for cube in ("platform", "shipping"):
        requests = [request for request in Requests(nodes[0], cube).list_measures() if "totals" in request[1]]
        assert [response for response in map(nodes[0].send, requests) if response[0] != 200] == []


def test_no_description_has_a_name_that_the_firm_cannot_query(nodes):
    for cube in ("platform", "shipping", "targets", "tracking"):
        requests = Requests(nodes[0], cube)
        hidden = {*requests.all.measures, *requests.all.levels} - {*requests.own.measures, *requests.own.levels}
        texts = json.dumps([nodes[0].send(request) for request in [*requests.list_pages(), ("/cubes", None)]])
        assert [name for name in (*hidden, *requests.all.helpers, "fuel") if json.dumps(name) in texts] == []


@pytest.mark.parametrize("cube", sample(1, ["platform", "tracking"]))
def test_streams_show_the_same_while_other_firms_write(nodes, cube):
    own = {**make_tables(0)["parcels"][0], "sent": "2025-01-02", "promoted": "2025-01-01", "run": 20250101}
    results = []
    for world, node in enumerate(nodes):
        foreign = {**own, "firm": "bee", "ledger": 101 + 10 * world, "pieces": 5 + world}
        query = {"measures": ["shipped"], "levels": ["ledger_2", "slogan"], "all_members": ["slogan"]}
        with Client(node.url, token=find_token("ant")) as client, client.cubes[cube].follow(**query) as stream:
            first = next(stream).rows
            for row in (foreign, own):
                assert node.send(("/database/tables/parcels/rows", [row]), "host")[1].get("rows") == 1
            results.append((first, next(stream).rows))
    assert results[0] == results[1]
    assert results[0][0] != results[0][1]


def test_a_node_that_forwards_to_copies_shows_no_more(tmp_path):
    with run_cluster(tmp_path / "0", 0) as node:
        # Each forwarded request is slow in one process, and all of them carry the user's rights in the same way.
        requests = [request for kind in KINDS[1:] for request in list_requests(node, kind, ["platform"])][::4]
        requests += [*Requests(node, "tracking").list_trees()][::2]
        requests += [("/cubes/platform/query", {"measures": [name]}) for name in ("quota", "litres", "offered")]
        requests = [request for request in requests if not request[0].startswith(("/sql", "/embed"))]
        sent = [(request, "ant") for request in requests]
        sent += [(request, "viewer") for request in requests[::3] if request[0].startswith("/cubes")]
        sent += [(("/cubes/tracking/drillthrough", {}), "viewer")]
        responses = [node.send(*request) for request in sent]
        assert responses[-1][1]["rows"]
    with run_cluster(tmp_path / "1", 1) as node:
        assert_same(sent, responses, [node.send(*request) for request in sent])
