"""Values repeat beside the members of the rows that a query reads: under its rule, on its branch, in its version."""

import pytest

from app_framework.distribution.errors import DataNodeUnavailableError
from app_framework.olap import CubeQuery
from app_framework.security.cube_rules import ReadablePart

OWN_VISIT = {"clinic": "alp", "plan": "own", "ward": "east", "doctor": "Ann", "fee": 40}
FOREIGN_VISIT = {"clinic": "bay", "plan": "foreign", "ward": "east", "doctor": "Bob", "fee": 900}
PAYMENTS = [{"clinic": "alp", "amount": 30}, {"clinic": "bay", "amount": 800}]
DIMENSIONS = {"Clinic": ["clinic"], "Plan": {"levels": ["plan"], "slicing": True}, "Doctor": ["ward", "doctor"]}
OF_ALP = ReadablePart(({"clinic": "alp"},))


class Clinics:
    """A query cube over visits, which have plans and doctors, and payments, which have neither."""

    def __init__(self, distribution, replication):
        self.visits = distribution.data_node(
            "visits",
            {"visits": [OWN_VISIT, FOREIGN_VISIT]},
            application="visits",
            derive=False,
            dimensions=DIMENSIONS,
            measures={"billed": {"sum": "fee"}},
        )
        distribution.data_node(
            "payments",
            {"payments": PAYMENTS},
            application="payments",
            derive=False,
            dimensions={"Clinic": ["clinic"]},
            measures={"paid": {"sum": "amount"}},
        )
        self.node = distribution.query_node("clinics", {"visits": [], "payments": []}, replication=replication)
        self.whole = self.node.cube
        self.of_alp = self.whole.readable(OF_ALP)

    def read(self, cube, levels=(), **more):
        return self.node.wait(cube.query(CubeQuery(["paid"], levels, **more))).rows


@pytest.mark.promise
def test_values_repeat_only_beside_readable_members(distribution):
    clinics = Clinics(distribution, "always")
    assert clinics.read(clinics.whole, ["plan"]) == [("foreign", 830), ("own", 830)]
    assert clinics.read(clinics.of_alp, ["plan"]) == [("own", 30)]
    assert clinics.read(clinics.of_alp, ["ward", "doctor"]) == [("east", "Ann", 30)]
    assert clinics.read(clinics.of_alp, ["doctor"], where={"doctor": "Bob"}) == []


@pytest.mark.promise
def test_unrepeated_values_stand_at_the_first_readable_member(distribution):
    clinics = Clinics(distribution, "never")
    assert clinics.read(clinics.whole, ["plan"]) == [("foreign", 830)]
    assert clinics.read(clinics.of_alp, ["plan"]) == [("own", 30)]
    assert clinics.read(clinics.of_alp) == [(30,)]
    assert clinics.read(clinics.of_alp, where={"plan": "own"}) == [(30,)]


@pytest.mark.promise
def test_the_view_of_a_restricted_user_refuses_to_list_published_members(distribution):
    clinics = Clinics(distribution, "on-slicer")
    view = clinics.of_alp._runner.registry.view
    cube = view.topology.applications["visits"].cubes[0]
    for read in (
        lambda: view.topology.members("Plan.Plan.plan"),
        lambda: view.topology.first("Plan.Plan.plan"),
        lambda: view.topology.paths("Plan.Plan"),
        lambda: view.newest.read_paths(cube, "Plan.Plan"),
    ):
        with pytest.raises(RuntimeError, match="published members ignore the rules"):
            read()


@pytest.mark.slow
@pytest.mark.parametrize("replication", ["on-slicer", "never"])
def test_members_are_those_of_the_branch_and_the_version(distribution, replication):
    clinics = Clinics(distribution, replication)
    earlier = {"version": {"visits": clinics.visits.version}}
    clinics.visits.create_branch("trial")
    new_visit = OWN_VISIT | {"plan": "a new one"}

    def read_all(**more):
        requests = [([], {}), (["plan"], {}), ([], {"plan": "a new one"}), ([], {"plan": "own"})]
        cubes = (clinics.whole, clinics.of_alp)
        return [clinics.read(cube, levels, where=where, **more) for cube in cubes for levels, where in requests]

    before = read_all()
    clinics.visits.insert("visits", [new_visit], branch="trial")
    on_branch = read_all(branch="trial")
    assert read_all() == before
    clinics.visits.insert("visits", [new_visit])
    assert read_all() == on_branch != before
    assert read_all(**earlier) == before


def test_members_are_those_of_the_time_zone(distribution):
    distribution.data_node(
        "visits",
        {"visits": [{"began": "2024-12-31 21:00:00+00"}]},
        application="visits",
        columns={"visits": {"began": "timestamptz"}},
        derive=False,
        dimensions={"Time": {"date": "began", "levels": ["year"]}},
        measures={"visited": {"count": "*"}},
    )
    distribution.data_node("payments", {"payments": PAYMENTS}, application="payments")
    node = distribution.query_node("clinics", {"visits": [], "payments": []}, replication="always")
    for zone, year in [(None, 2024), ("Asia/Tokyo", 2025)]:
        query = CubeQuery(["visited", "amount.sum"], ["year"], time_zone=zone)
        assert node.wait(node.cube.query(query)).rows == [(year, 1, 830)]


def test_readable_members_of_a_dead_node_are_not_guessed(distribution):
    clinics = Clinics(distribution, "on-slicer")
    distribution.kill(clinics.visits)
    assert clinics.read(clinics.whole, ["plan"], unavailable="partial") == [("foreign", 830), ("own", 830)]
    assert clinics.read(clinics.of_alp, where={"plan": "own"}) == [(30,)]
    with pytest.raises(DataNodeUnavailableError) as refused:
        clinics.read(clinics.of_alp, ["plan"], unavailable="partial")
    assert refused.value.missing == ({"node": "visits", "members": {}},)
