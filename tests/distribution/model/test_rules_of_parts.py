"""A whole never shows more of a part than the part does, and the helper of a hidden measure is hidden with it."""

import json
import logging
from dataclasses import replace

import pytest

from app_framework import Application
from app_framework.distribution.copies.cube_copies import CubeCopies
from app_framework.errors import ServiceUnavailableError
from app_framework.olap import CubeQuery, Drillthrough, Manager, QueryError
from app_framework.security import Principal
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from tests.distribution.configured_node import ROOMS

FILES = {
    "rentals": "store,film,clerk,day,amount\none,a,ann,2025-01-05,1\none,b,ann,2025-03-05,2\ntwo,b,bob,2025-02-01,4\n",
    "films": "film,rating\na,G\nb,R\nc,X\n",
    "clerks": "clerk,pay,hours\nann,100,7\nbob,200,8\n",
    "plans": "store,film,state,goal,bonus\none,a,final,10,1\none,b,draft,20,2\ntwo,b,final,40,4\n",
    "repairs": "store,kind,amount\none,roof,1000\n",
    "days": "day,term\n"
    + "".join(f"2025-{month:02}-{day:02},{month}\n" for month in (1, 2, 3) for day in range(1, 29)),
}
KEYS = {"films": "film", "clerks": "clerk", "days": "day"}
PARTS = {
    "renting": {
        "base": "rentals",
        "calendars": ["days"],
        "dimensions": {"Clerk": ["clerk"], "Term": ["days.term", "days.day"], "Kind": {"levels": {"state": "film"}}},
        "measures": {
            "revenue": {"sum": "amount"},
            "turnover": {"sum": "amount + 0"},
            "payroll": {"sum": "clerks.pay", "each": "clerks"},
            "hours": {"sum": "clerks.hours", "each": "clerks"},
            "before": {"date_shift": "revenue", "level": "day", "by": {"term": 2}},
        },
    },
    "catalogue": {"base": "films", "measures": {"titles": {"count": "*"}}},
    "planning": {
        "base": "plans",
        "dimensions": {"State": ["state"]},
        "measures": {"goal": {"sum": "goal"}, "bonus": {"sum": "bonus"}},
    },
    "repairing": {
        "base": "repairs",
        "dimensions": {"Repair": ["kind"]},
        "measures": {"repairs": {"count": "*"}, "turnover": {"sum": "amount + 0"}},
    },
}
OWN_STORE = {"store": {"user": "store"}}
RULES = [
    {"cube": "video", "groups": ["staff", "planners"]},
    {"cube": "video", "groups": ["stores"], "where": OWN_STORE, "hide": ["payroll"]},
    {"cube": "catalogue", "groups": "*", "where": "all"},
    {"cube": "planning", "groups": ["staff"]},
    {"cube": "planning", "groups": ["stores", "planners"], "where": {"state": "final"}, "hide": ["bonus"]},
    {"cube": "repairing", "groups": ["staff"]},
]


def prepare(folder, rules=RULES, parts=PARTS):
    for name, text in FILES.items():
        (folder / f"{name}.csv").write_text(text)
    tables = {
        name: {"source": {"csv": f"{name}.csv"}} | ({"key": KEYS[name]} if name in KEYS else {}) for name in FILES
    }
    references = [f"rentals.{key} -> {table}.{key}" for table, key in KEYS.items()] + ["plans.film -> films.film"]
    dimensions = {"Film": ["films.rating", "films.film"], "Store": ["store"]}
    whole = {"dimensions": dimensions, "parts": parts, "measures": {"net": {"formula": "revenue - repairs"}}}
    whole["shared-measures"] = ["turnover"]
    settings = {
        "database": {"tables": tables, "references": references},
        "schemas": {"Video": {"cubes": {"video": whole}}},
        "security": {"users": {"u": {"password": "a long password", "roles": ["reader"]}}, "cube-rules": rules},
    }
    (folder / "application.yml").write_text(json.dumps(settings))
    return ContextRunner([*ROOMS, SecurityAutoConfiguration]).directory(folder)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with prepare(tmp_path_factory.mktemp("video")).run() as context:
        yield context


def log_in(group):
    return Principal.of("u", ["reader"], [group], {"store": ["one"]})


def open_cube(node, group, name="video"):
    return node[Manager].seen_by(log_in(group)).cubes[name]


def ask(cube, measures, levels=(), **more):
    return cube.query_sync(CubeQuery(measures, levels, **more)).rows


@pytest.mark.promise
def test_rows_pass_the_rules_of_both_the_whole_and_the_part(node):
    assert [ask(open_cube(node, group), ["goal"]) for group in ("staff", "planners", "stores")] == [
        [(70,)],
        [(50,)],
        [(10,)],
    ]


@pytest.mark.promise
def test_a_catalogue_with_a_rule_of_its_own_is_shared(node):
    video = open_cube(node, "stores")
    assert ask(video, ["revenue", "titles"], ["rating"]) == [("G", 1, 1), ("R", 2, 1), ("X", None, 1)]
    assert node.call(video.members("rating")) == ("G", "R", "X")


@pytest.mark.promise
@pytest.mark.parametrize("measure", ["repairs", "net", "turnover", "bonus", "payroll", "payroll of each clerks"])
def test_the_measures_of_a_closed_part_and_the_hidden_ones_of_an_open_part_are_unknown(node, measure):
    assert ask(open_cube(node, "staff"), [measure]) != [(None,)]
    for query in ({"measures": [measure]}, {"measures": ["x"], "define": {"x": {"formula": f'"{measure}"'}}}):
        with pytest.raises(QueryError, match="no measure"):
            ask(open_cube(node, "stores"), **query)


@pytest.mark.promise
def test_a_closed_part_has_no_name_no_rows_and_no_columns(node):
    video = open_cube(node, "planners")
    assert not [name for name in ("repair", "roof") if name in json.dumps(video.discovery()).lower()]
    assert ask(video, ["x"], define={"x": {"count": "*"}}) == [(3 + 3 + 2,)]
    with pytest.raises(QueryError) as refusal:
        video.drillthrough_sync(Drillthrough(columns=["kind"]))
    assert "roof" not in str(refusal.value)


@pytest.mark.promise
@pytest.mark.parametrize("cube", ["video", "renting"])
def test_a_helper_is_not_listed_but_answers_to_whoever_may_read_its_owner(node, cube):
    readable = open_cube(node, "stores", cube)
    assert ask(readable, ["hours of each clerks"], ["clerk"]) == [("ann", 7)]
    assert not [measure for measure in readable.discovery()["measures"] if " of each " in measure["name"]]
    for query in (
        {"measures": ["hours of each"]},
        {"measures": ["x"], "define": {"x": {"formula": '"hours of each"'}}},
    ):
        with pytest.raises(QueryError) as refusal:
            ask(readable, **query)
        assert "each clerks" not in str(refusal.value)
    with pytest.raises(QueryError):
        readable.drillthrough_sync(Drillthrough(columns=["clerks.pay"]))


@pytest.mark.promise
def test_the_explanation_of_the_rules_has_those_of_the_parts(node):
    parts = node[Manager].explain_rules("video", log_in("stores"))["parts"]
    assert {part["cube"]: part["rows"] for part in parts} == {
        "catalogue": [{}],
        "planning": [{"store": ["one"], "state": "final"}],
        "repairing": None,
    }


@pytest.mark.slow
def test_a_rule_on_time_leaves_the_declared_calendar_of_a_part_whole(tmp_path, caplog):
    rules = [{"cube": "video", "groups": ["stores"], "where": {"term": [1, 3]}}, *RULES[2:]]
    with caplog.at_level(logging.WARNING), prepare(tmp_path, rules).run() as node:
        video = open_cube(node, "stores")
        assert ask(video, ["revenue", "before"], ["term"], all_members=["term"]) == [(1, 1, None), (3, 2, 1)]
    (warning,) = [message for message in caplog.messages if "has no rule" in message]
    assert "{cube: repairing, groups: ['stores']}" in warning


@pytest.mark.promise
def test_a_measure_with_each_cannot_be_hidden_while_its_column_is_readable(tmp_path):
    measures = {**PARTS["renting"]["measures"], "mean_pay": {"avg": "clerks.pay", "each": "clerks"}}
    parts = {**PARTS, "renting": {**PARTS["renting"], "measures": measures}}
    failure = prepare(tmp_path, parts=parts).fails()
    assert "can be computed from the column 'pay'" in " ".join(failure.description.split())


@pytest.mark.slow
def test_only_queries_without_rules_of_parts_go_to_a_copy_with_other_ones(distribution, tmp_path, monkeypatch):
    prepare(tmp_path)
    monkeypatch.chdir(tmp_path)
    facts = [part["base"] for part in PARTS.values() if part["base"] != "films"]
    copies = {f"distribution.placement.{table}": {"nodes": ["a"], "copies": "all"} for table in facts}
    read_status = CubeCopies.read_status
    _, forwarding = distribution.cluster(Application("video"), 2, properties=copies)

    def ask_for_goal(group):
        return forwarding.run(forwarding[Manager].seen_by(log_in(group)).query("video", CubeQuery(["goal"]))).rows

    assert ask_for_goal("stores") == [(10,)]
    changed = {"rules_with_parts": "other", "exact_model": "other"}
    monkeypatch.setattr(CubeCopies, "read_status", lambda copies: replace(read_status(copies), **changed))
    distribution.advance("10s")
    assert ask_for_goal("staff") == [(70,)]
    with pytest.raises(ServiceUnavailableError, match="another model and other"):
        ask_for_goal("stores")


@pytest.mark.slow
def test_the_balance_of_a_count_ends_with_the_readable_rows_of_its_part(tmp_path):
    late = {"filter": "late_films", "where": {"term": [1, 2, 3]}}
    counts = {
        "late_films": {"count": "case when amount = 4 or amount = 1 then film end"},
        "in_terms": late,
        "last_count": {"closing": "in_terms", "level": "day"},
    }
    renting = PARTS["renting"] | {"measures": PARTS["renting"]["measures"] | counts}
    rules = [*RULES, {"cube": "video", "groups": ["two"], "where": {"store": "two"}, "hide": ["payroll"]}]
    with prepare(tmp_path, rules, PARTS | {"renting": renting}).run() as context:
        found = [ask(open_cube(context, group), ["last_count"]) for group in ("staff", "stores", "two")]
    assert found == [[(0,)], [(0,)], [(1,)]]
