"""The list of a cube's reads is complete for every kind of cube, so that the proxies intercept them all."""

from __future__ import annotations

import inspect

import pytest

from app_framework.distribution.copies.cube import CopiedCube
from app_framework.distribution.copies.remote_cube import RemoteCube
from app_framework.distribution.placement import cube as _placed  # noqa: F401 - it defines a kind of cube
from app_framework.olap.access import restricted_cube as _restricted  # noqa: F401
from app_framework.olap.access.reads import READS
from app_framework.olap.interfaces import Queryable
from app_framework.olap.scenarios import side_by_side as _side_by_side  # noqa: F401

OTHER_METHODS = {
    *("discovery", "describe", "is_of", "of", "readable", "advise", "list_branches"),  # they read no rows of a branch
    *("open", "close", "rejoin", "start_distribution", "stop_distribution", "listen"),
    *("insert", "delete", "accept"),
    # Steps of a read, which only the product calls, on a cube that is restricted already.
    *("prepare", "plan_off_loop", "find_crowd_plan", "reading", "explain_reading", "build_cells", "annotated"),
    # The state beside the rows, for caches and batches.
    *("read_condition", "read_lasting_condition", "has_same_rows", "catch_up", "find_own_rows", "find_tables"),
    *("find_rows_max", "with_timeout", "reads_here", "open_batch", "run_from_thread"),
    *("federated_model", "connect", "list_used_columns", "list_warnings"),
}


def list_kinds(base=Queryable):
    own = [each for each in base.__subclasses__() if each.__module__.startswith("app_framework.")]
    return [kind for each in own for kind in (each, *list_kinds(each))]


def list_methods(kind):
    return {name for name, _ in inspect.getmembers(kind, callable) if name in READS or not name.startswith("_")}


KINDS = [Queryable, RemoteCube, CopiedCube, *list_kinds()]


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.__name__)
def test_each_public_method_is_a_listed_read_or_known_to_be_none(kind):
    assert list_methods(kind) - OTHER_METHODS <= READS.keys()


def test_the_list_has_only_methods_that_exist():
    assert {name for kind in KINDS for name in list_methods(kind)} == READS.keys() | OTHER_METHODS


def test_a_node_without_a_copy_has_every_read():
    assert list_methods(RemoteCube) - OTHER_METHODS == READS.keys()
