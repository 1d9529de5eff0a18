"""A value of another tenant for which a level or a measure fails breaks no read of mine, in any kind of cube."""

import pytest

from app_framework.database import Database, Insert
from app_framework.olap import CubeQuery, Manager, QueryError
from app_framework.olap.planner.rewrites import REWRITES
from tests.olap.access.bad_values import CUBE, KINDS, RULES, check_filter, prepare, view_as

FILTERS = [
    {"area": 8},
    {"area": {"not": [1]}},
    {"zip": list(range(8000, 8030))},
    {"Area": {"path": [[8, code] for code in range(8000, 8030)]}},
    {"floor": {"from": 2}},
    {"year": 2025, "month": 3},
    {"date": {"relative": "last 100 years"}, "birth_year": 1990},
]
QUERIES = [
    {"measures": ["fees", "southern", "so_far", "share"], "levels": ["year", "month", "area"], "totals": "all"},
    {"measures": ["fees", "areas"], "levels": ["area"], "all-members": ["area"], "where": {"area": 8}},
    {"measures": ["fees"], "any": [{"area": 8}, {"birth_year": 1980}]},
    {"measures": ["fees"], "define": {"next": {"expression": "area + 1"}}, "where": {"next": 9}},
    {"measures": ["ytd", "closing"], "levels": ["date"], "where": {"area": 8, "year": 2025, "month": 3}},
    {"measures": ["at8", "best"], "levels": ["floor"]},
]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with prepare(tmp_path_factory.mktemp("clinics"), with_foreign=True).run() as context:
        yield context


@pytest.mark.promise
@pytest.mark.parametrize("cube", KINDS)
@pytest.mark.parametrize("rule", RULES)
def test_filters_and_members_are_computed_only_for_readable_rows(node, rule, cube):
    seen = view_as(node, rule)
    check_filter(seen, cube, {"area": 8, "floor": list(range(2, 40))})
    assert node.call(seen.members(cube, "area")) == (1, 8)


@pytest.mark.promise
@pytest.mark.parametrize("cube", KINDS)
def test_an_own_bad_value_is_an_error_that_quotes_no_value(node, cube):
    with pytest.raises(QueryError, match="a level cannot be computed: a value does not fit its type"):
        view_as(node, "column", "bay").query_sync(cube, CubeQuery(["visits"], where={"area": 8}))
    with pytest.raises(QueryError, match="SW1A"):
        node[Manager].unrestricted().query_sync(cube, CubeQuery(["visits"], ["area"]))


@pytest.mark.promise
def test_a_bad_value_that_arrives_after_an_aggregate_was_built_breaks_no_query(tmp_path):
    cube = {**CUBE, "aggregates": [["shop", "area"]]}
    with prepare(tmp_path, with_foreign=False, kinds=("plain",), cube=cube).run() as node:
        query = CubeQuery(["visits"], where={"area": 8})
        node[Manager].unrestricted().cube("plain").aggregates.settle()
        assert "aggregate" in node.call(node[Manager].unrestricted().explain("plain", query))["plan"]
        node[Database].commit([Insert("patients", [{"id": 3, "zip": "SW1A"}])])
        node[Database].commit([Insert("visits", [{"id": 3, "shop": "bay", "patient": 3}])])
        assert view_as(node, "column").query_sync("plain", query).rows == [(1,)]


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["auto", "always"])
def test_every_read_is_that_of_a_database_without_the_other_tenant(tmp_path_factory, mode):
    results = []
    for with_foreign in (False, True):
        rewrites = {"olap": {"rewrites": dict.fromkeys(REWRITES, mode)}}
        with prepare(tmp_path_factory.mktemp("clinics"), with_foreign=with_foreign, **rewrites).run() as node:
            found = []
            for seen in (view_as(node, "joined"), view_as(node, "computed")):
                for cube in ("plain", "whole"):
                    found += [seen.query_sync(cube, CubeQuery.parse(query)).rows for query in QUERIES]
                    for where in FILTERS if with_foreign else ():
                        check_filter(seen, cube, where)
            results.append(found)
    assert results[0] == results[1]
