"""Every kind of measure beside every kind of calculation, level and filter is right, refused, or has a hint.

The kinds are those that the code declares. A new aggregation joins by itself; for a new calculation, filter or key of a
level, the first test fails until `crossed_features.py` has a sample of it.
"""

import json

import httpx
import pytest

from app_framework._internal.additivity import adds_up
from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.olap import query as queries
from app_framework.olap.model import descriptions
from app_framework.olap.model.aggregation import ARRAY_KINDS
from app_framework.olap.model.language import FORMS, LOOKUP, PYTHON
from app_framework.testing import ContextRunner
from tests.distribution.model import crossed_features as features
from tests.distribution.model.crossed_features import (
    ALONG_LEVELS,
    ALONG_TIME,
    FILTERS,
    LACKED,
    LACKED_IN_FILTERS,
    LEVELS,
    MEASURES,
    OF_TIME,
    Business,
    Cell,
)
from tests.examples import sample
from tests.studio.shop import AUTO

CUBES = ["plain", "whole"]
FEW = ["sum_plain", "count_distinct_plain", "sum_each", "avg_each", "per_seat", "editing", "peaks", "target", "plans"]
"""One measure of each family, for the crossings with three features."""
CALCULATIONS = [*(f"{kind} by a level" for kind in ALONG_LEVELS), *(f"{kind} by month" for kind in ALONG_TIME)]


def test_every_declared_kind_has_a_sample():
    # Arrays have no naive SQL here, and the two others read no cells.
    assert {*FORMS} - {*ARRAY_KINDS, LOOKUP, PYTHON} == {*ALONG_LEVELS, *ALONG_TIME}
    assert {*queries._KEYS} <= {*FILTERS}
    model = json.dumps([features.DIMENSIONS, features.OF_EVENTS, features.OF_MEASURES])
    assert [
        key for key in {**descriptions.HIERARCHY, **descriptions.TREE, **descriptions.LEVEL} if f'"{key}":' not in model
    ] == []


class Node:
    """Compares the responses of a node with the naive values."""

    def __init__(self, client, business):
        self._client = client
        self._business = business
        self.described = {cube: client.get(f"/cubes/{cube}").json() for cube in CUBES}

    def list_levels(self, cube):
        hierarchies = (one for dimension in self.described[cube]["dimensions"] for one in dimension["hierarchies"])
        return {level["name"]: level for hierarchy in hierarchies for level in hierarchy["levels"]}

    def ask(self, cube, measures, levels, **more):
        define = features.DEFINED_LEVELS | more.pop("define", {})
        query = {"measures": measures, "levels": levels, "define": define, **more}
        response = self._client.post(f"/cubes/{cube}/query", json=query)
        assert response.status_code in (200, 400), (query, response.text)
        return response.json()

    def compare(self, cube, names, levels, filter_="", calculation=""):
        """Return the measures that are right in all cells. Fail if another one is neither refused nor explained."""
        names = [name for name in names if cube == "whole" or MEASURES[name].table == "events"]
        more, passes = (FILTERS | OF_TIME).get(filter_, ({}, None))
        kind, _, way = calculation.partition(" by ")
        options, compute = {"a level": ALONG_LEVELS, "month": ALONG_TIME}.get(way, {}).get(kind, ({}, None))
        level = levels[-1]
        shown = ["month", *levels] if way == "month" else levels
        columns = {f"{kind} of {name}" if kind else name: name for name in names}
        define = {column: self._define(cube, kind, name, options, level) for column, name in columns.items() if kind}
        totals = "none" if kind or "version" in levels else "all"
        answer = self.ask(
            cube, [*columns], [*["year"] * ("month" in shown), *shown], define=define, totals=totals, **more
        )
        if "rows" not in answer:
            halves = [names[: len(names) // 2], names[len(names) // 2 :]] if len(names) > 1 else []
            return [name for half in halves for name in self.compare(cube, half, levels, filter_, calculation)]
        lacked = {LACKED.get(one) for one in (*shown, *["date"] * (way == "month"))} | {LACKED_IN_FILTERS.get(filter_)}
        right = []
        for column, name in columns.items():
            hints = " ".join(hint for hint in answer.get("hints", ()) if repr(column) in hint)
            cells = self._read_cells(answer, column, shown)
            if MEASURES[name].table == "budget" and kind in ("total", "parent_value") and level in LACKED:
                continue  # they roll up the level that the budget lacks
            if MEASURES[name].table == "budget" and lacked - {None}:
                assert any(f"no level {one!r}" in hints for one in lacked), (column, answer.get("hints"))
                assert {value for members, value in cells if len(members) == len(shown)} <= {None}, column
            else:
                assert "has no level" not in hints, column
                for members, value in cells:
                    cell = Cell(self._business, name, members, passes)
                    if cell.rows:  # other cells are there for other measures
                        expected = compute(cell, level) if compute else cell.value
                        assert _is_same(value, expected, name), (column, members, value, expected)
                whole = Cell(self._business, name, {}, passes)
                if level != "version" and not (filter_ == "not" and level in ("label", "family")):
                    assert {*whole.split(level)} <= {members.get(level) for members, _ in cells}, column
                right.append(name)
        return right

    def _define(self, cube, kind, name, options, level):
        hierarchy = self.list_levels(cube).get(level, {"full_name": f"{level}.{level}."})["full_name"].split(".")[1]
        written = json.loads(json.dumps(options).replace("{level}", level).replace("{hierarchy}", hierarchy))
        return {FORMS[kind].measure: name, **written}

    @staticmethod
    def _read_cells(answer, column, shown):
        names = [one["name"] for one in answer["columns"]]
        rows = (dict(zip(names, row, strict=True)) for row in answer["rows"])
        return [({level: row[level] for level in shown if row[level] is not None}, row[column]) for row in rows]


def _is_same(value, expected, name):
    if features.is_count(name):  # whether nothing counts as 0 has tests of its own
        value, expected = value or 0, expected or 0
    return value == expected or (None not in (value, expected) and float(value) == pytest.approx(float(expected)))


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("crossed")
    business = Business(1)
    (folder / "application.yml").write_text(json.dumps(business.configure(folder) | {"server": {"port": 0}}))
    runner = ContextRunner([*AUTO, MessagingAutoConfiguration, DistributionAutoConfiguration]).directory(folder)
    with runner.run() as context, httpx.Client(base_url=context.addresses["http"], timeout=60) as client:
        yield Node(client, business)
    business.close()


@pytest.mark.slow
@pytest.mark.parametrize("cube", CUBES)
@pytest.mark.parametrize("level", LEVELS)
def test_measures_by_levels(node, cube, level):
    assert "sum_each" in node.compare(cube, MEASURES, [level])


@pytest.mark.slow
@pytest.mark.parametrize("cube", CUBES)
@pytest.mark.parametrize("filter_", FILTERS | OF_TIME)
def test_measures_under_filters(node, cube, filter_):
    right = node.compare(cube, MEASURES, ["country"], filter_)
    assert "sum_each" in right
    assert ("target" in right) == (cube == "whole" and filter_ not in LACKED_IN_FILTERS)


@pytest.mark.slow
@pytest.mark.parametrize("cube", CUBES)
@pytest.mark.parametrize("calculation", CALCULATIONS)
@pytest.mark.parametrize("measures", sample(1, ["some", "all"]))
def test_calculations_of_measures(node, cube, calculation, measures):
    # The time to plan a query grows faster than the number of its measures along time.
    groups = [FEW] if measures == "some" else [[*MEASURES][start::6] for start in range(6)]
    right = [name for names in groups for name in node.compare(cube, names, ["kind"], calculation=calculation)]
    assert {*right} >= {name for name in FEW if MEASURES[name].table == "events"} - {"peaks"}


@pytest.mark.slow
@pytest.mark.parametrize("cube", CUBES)
@pytest.mark.parametrize("calculation", sample(1, sorted(CALCULATIONS, key=lambda name: "cumulative" not in name)))
def test_calculations_by_levels_and_under_filters(node, cube, calculation):
    others = [level for level in LEVELS if "by a level" in calculation or level not in ("month", "date")]
    if calculation.startswith(("filter", "at")):
        others.remove("country")
    if calculation.startswith(("per", "max_", "min_")):
        others = [level for level in others if level not in ("month", "date")]
    by_level = [node.compare(cube, FEW, [level], calculation=calculation) for level in others]
    # A measure looks past a filter on the level along which it moves, so the filters are on other levels.
    shown = {
        filter_: "kind" if "account" in more.get("where", ()) else "account" for filter_, (more, _) in FILTERS.items()
    }
    refused = [
        filter_ for filter_, level in shown.items() if not node.compare(cube, FEW, [level], filter_, calculation)
    ]
    assert sum(map(bool, by_level)) > len(others) / 2
    assert refused == ["any"] * (calculation == "at by a level"), "only `any` ties the level of `at` to another one"


@pytest.mark.slow
@pytest.mark.parametrize("cube", CUBES)
def test_cells_add_up_wherever_the_description_says_so(node, cube):
    measures = {measure["name"]: measure for measure in node.described[cube]["measures"]}
    promised = set()
    for name, level in node.list_levels(cube).items():
        if additive := [measure for measure in measures if adds_up(measures[measure], level)]:
            answer = node.ask(cube, additive, [name], totals="grand")
            rows = [row[1:] for row, grouping in zip(answer["rows"], answer["grouping"], strict=True) if not grouping]
            [total] = [row[1:] for row, grouping in zip(answer["rows"], answer["grouping"], strict=True) if grouping]
            assert [sum(value or 0 for value in column) for column in zip(*rows, strict=True)] == total, name
            promised |= {(measure, name) for measure in additive}
    assert promised >= {("sum_each", "country"), ("sum_each", "unit_2"), ("doubled", "date"), ("editing", "size")}
