"""Every kind of cube, output and field gives the local cube's rows and warnings, or a listed refusal."""

from __future__ import annotations

import inspect
import re
from collections import defaultdict
from dataclasses import fields
from itertools import cycle
from pathlib import Path

import pytest

import app_framework
from app_framework.client.async_cubes import AsyncCube, AsyncCubes
from app_framework.database.engine import duckdb
from app_framework.mcp.tools import TOOLS
from app_framework.olap import CubeQuery, Drillthrough, Queryable, node_cubes
from app_framework.olap.execution import arrow
from app_framework.olap.http import routes
from app_framework.olap.http.routes import ChangeBody, router
from app_framework.testing import GoldenFiles
from app_framework.verify.http.routes import router as proof_router
from tests.examples import sample
from tests.olap.matrix import every_key, refusals
from tests.olap.matrix.comparison import Comparison
from tests.olap.matrix.every_key_check import EveryKeyCheck
from tests.olap.matrix.kinds import KINDS, start_reference
from tests.olap.matrix.outputs import OUTPUTS
from tests.olap.matrix.questions import BY_COUNTRY, FIELDS, WITHOUT_MATCH, Question, cover_fields, isolate_fields
from tests.olap.matrix.shop import Shop

pytestmark = [
    pytest.mark.filterwarnings("ignore::app_framework.client.errors.AnswerWarning"),
    pytest.mark.filterwarnings("ignore:PySpark does not yet fully support:FutureWarning"),
]
SHOWS_REFUSALS = {"local": "any", "query_cube": "query cube", "postgresql": "engine"}
"""The kinds that get the examples of the listed refusals, each with its family."""


def check_kind(name, shop, questions, *, step=1, only=""):
    """Ask each query through all outputs, or through every `step`th one, so that the outputs take turns."""
    comparison = Comparison(KINDS[name].family)
    names = [name for name, output in OUTPUTS.items() if output.shape in FIELDS and re.search(only, name)]
    turns = cycle(names[at::step] for at in range(step))
    with KINDS[name].start(shop) as subject:
        if name in SHOWS_REFUSALS:
            comparison.check_listed_refusals(subject, SHOWS_REFUSALS[name])
        for question in questions:
            comparison.collect(subject, question, next(turns))
        if subject.has_documents:
            marked = Question(f"{shop.seed} marks", frozenset({"columns", "unavailable"}), BY_COUNTRY)
            comparison.collect(subject, marked, outputs := next(turns))  # caches keep the results without warnings
            subject.put_shops([{"id": "shops/4", "country": "SE", "floors": "many"}])
            comparison.collect(subject, marked, outputs, mark="left.out")
            subject.fall_behind()
            comparison.collect(subject, marked, outputs, mark="behind")
    with start_reference(shop) as reference:
        comparison.compare(reference.load())
    if comparison.faults:
        pytest.fail("\n".join(comparison.faults), pytrace=False)
    assert sum(bool(found.rows) for _, _, found in comparison.answers) > len(questions) * len(names) / step / 2


@pytest.mark.slow
@pytest.mark.parametrize(
    "kind", [pytest.param(name, marks=each.marks) for name, each in KINDS.items() if each.marks is not None]
)
def test_each_output_has_the_rows_of_the_local_cube(kind, tmp_path):
    check_kind(kind, Shop(tmp_path, 0), cover_fields(0), step=3)


@pytest.mark.slow
@pytest.mark.parametrize("kind", sample(1, ["restricted", "placed", "local", "branch_level", "copy_of_another_node"]))
def test_large_results_have_the_same_rows_hints_and_warnings(kind, tmp_path, monkeypatch):
    for module in (duckdb, arrow, routes, node_cubes):
        monkeypatch.setattr(module, "PYTHON_ROWS_MAX", 1)
    check_kind(kind, Shop(tmp_path, 0), cover_fields(0), only=r"large=arrow|text/csv$|AsyncCube.(query|drillthrough)$")


@pytest.mark.acceptance
@pytest.mark.parametrize("kind", KINDS)
def test_all_outputs_with_all_fields(kind, tmp_path):
    check_kind(kind, Shop(tmp_path, 1), [*cover_fields(1), WITHOUT_MATCH])


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(2, 5))
@pytest.mark.parametrize("kind", [name for name in KINDS if name != "spark"])
def test_fields_alone_and_in_new_groups(kind, seed, tmp_path):
    check_kind(kind, Shop(tmp_path, seed), [*cover_fields(seed), *isolate_fields(seed, 4)])


@pytest.fixture(scope="module")
def plain_results():
    """The results of the plain cubes with every key, by cube and user. All kinds get the same requests."""
    return defaultdict(dict)


@pytest.mark.slow
@pytest.mark.parametrize("kind", sample(2, [*every_key.KINDS]))
def test_the_model_with_every_key_is_like_the_plain_one_or_refused(kind, plain_results, tmp_path, request):
    check = EveryKeyCheck(kind, tmp_path, plain_results)
    check.run()
    if check.faults:
        pytest.fail("\n".join(check.faults), pytrace=False)
    compare_file(request, refusals.FILE, refusals.write_file(kind, check.refusals))


def test_the_manual_lists_the_refusals_of_fields_and_of_every_key(request):
    compare_file(request, refusals.REFERENCE, refusals.write_reference())


def compare_file(request, path, text):
    GoldenFiles(path.parent, rewrite=request.config.getoption("--rewrite"))(path.name, text)


@pytest.mark.slow
def test_every_class_of_cube_has_a_kind():
    """The source is searched, because some classes cannot be imported without the libraries of their starter."""
    package, pattern = Path(app_framework.__file__).parent, re.compile(r"\nclass (\w+)\(([^)]+)\)")
    files = [
        each for each in package.rglob("[!_]*.py") if each.parent.name not in ("http", "notebook")
    ]  # other `Cube`s
    classes = [each for file in files for each in pattern.findall(file.read_text(encoding="utf-8"))]
    found = {*(abstract := {"Queryable", "CubeReader", "CellEngine"})}
    while new := {name for name, bases in classes if not found.isdisjoint(bases.split(", "))} - found:
        found |= new
    assert found - abstract == {name for kind in KINDS.values() for name in kind.classes}


WITHOUT_ROWS = r"""(?x)
    .*(branch|discovery|unrestricted).* | .*(explain|verify) | GET\ /cubes(/{cube}(/rules)?)?
    | MCP\ (list_cubes|describe_cube)
    | Manager\.(check|check_drillthrough|listen|readable|tables|untouched|versions)
    | Manager\.(read_.*condition|find_.*|has_same_rows|catch_up|with_timeout|reads_here|run_from_thread)
    | AsyncCube\.(measures|levels|insert|delete|check_measures|attach_source)
"""
SAME_AS = {
    "WS /cubes/{cube}/stream": "AsyncCube.follow",
    "AsyncCube.ask": "AsyncCube.query_xlsx",
    "AsyncCube.export": "AsyncCube.query_arrow",
    "Manager.query_in_bulk": "AsyncCube.query",
    "Manager.open_batch": "AsyncCubes.query_all",
}


@pytest.mark.slow
def test_every_route_tool_and_method_with_rows_is_an_output():
    routes = [*router.routes, *proof_router.routes]
    offered = {f"{method} {route.path}" for route in routes for method in getattr(route, "methods", ["WS"])}
    offered |= {"POST /sql", *(f"MCP {tool['name']}" for tool in TOOLS)}
    for name, owner in (("Manager", Queryable), ("AsyncCube", AsyncCube), ("AsyncCubes", AsyncCubes)):
        offered |= {f"{name}.{each}" for each, value in vars(owner).items() if callable(value) and each[0] != "_"}
    with_rows = {SAME_AS.get(each, each) for each in offered if not re.fullmatch(WITHOUT_ROWS, each)}
    assert with_rows == {name.partition(" as ")[0] for name in OUTPUTS}


@pytest.mark.slow
def test_every_field_is_asked():
    offered = {
        "cells": [each.name for each in fields(CubeQuery)],
        "rows": [each.name for each in fields(Drillthrough) if each.init],
        "members": [*inspect.signature(AsyncCube.members).parameters][1:],
        "change": [each.alias or name for name, each in ChangeBody.model_fields.items()],
    }
    for shape in FIELDS:
        asked = {name for question in cover_fields(0) for name in question.write(shape)}
        assert asked == {name.replace("_", "-") for name in offered[shape]}
