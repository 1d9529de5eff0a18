"""Verification of a cube in a test.

def test_answers_are_those_of_the_rows(manager: Manager) -> None:
    verify(manager.cube("sales"), seconds=10)
"""

from __future__ import annotations

import warnings
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, cast

from app_framework.olap.cube import Cube
from app_framework.olap.interfaces import Queryable
from app_framework.testing.cubes.results import Asking
from app_framework.verify import Report, verify as verified

if TYPE_CHECKING:
    from app_framework.olap import CellSet, CubeQuery, Drillthrough, RowSet


@dataclass(eq=False)
class WrongAnswerError(AssertionError):
    """Raised when a result differs from the rows of its cube."""

    report: Report  # the smallest query that differs, with both results and both statements

    def __str__(self) -> str:
        return str(self.report)


class _TestedCube:
    """A query cube of a test, whose network runs only while the test waits for a result."""

    def __init__(self, node: Asking) -> None:
        self._node = node

    def query_sync(self, query: CubeQuery) -> CellSet:
        return self._node.ask(query).cells

    def drillthrough_sync(self, drillthrough: Drillthrough) -> RowSet:
        return self._node.wait(self._node.cube.drillthrough(drillthrough))

    def explain_sync(self, query: CubeQuery) -> dict[str, object]:
        return self._node.wait(self._node.cube.explain(query))

    def _list_nodes_sync(self, tree: str, query: CubeQuery) -> object:
        return self._node.wait(cast("Any", self._node.cube)._started.list_nodes(tree, query))  # noqa: SLF001

    def __getattr__(self, name: str) -> Any:
        return getattr(self._node.cube, name)


def waiting(tested: Asking) -> Queryable:
    """Return the cube of a tester or a node, which can be asked without a running event loop."""
    return tested.cube if isinstance(tested.cube, Cube) else cast("Queryable", _TestedCube(tested))


def verify(
    cube: Queryable | Asking, *, seed: int = 1, seconds: float = 60.0, questions_max: int | None = None
) -> Report:
    """Compare random results of a cube with naive statements over its rows. Warn if none could be compared.

    Args:
        cube: the cube, or a tester or node that has one. It is queried on a copy of some of its rows. A query cube is
            compared with the rows of all nodes. Nothing is changed.
        seed: determines the queries. The same seed generates the same ones.
        seconds: the time for it.
        questions_max: the most queries; None for as many as the time allows.

    Raises:
        WrongAnswerError: a result differs.
    """
    report = verified(
        waiting(cube) if isinstance(cube, Asking) else cube, seed=seed, seconds=seconds, questions_max=questions_max
    )
    if report.difference is not None:
        raise WrongAnswerError(report)
    if not report.answers:
        warnings.warn(f"no answer was compared. {report}", stacklevel=2)
    return report
