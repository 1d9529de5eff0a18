"""Signed sums in a plan: the node whose sign a cell has. It is pure.

The rows are added with their signs towards the total of the tree. A cell then takes the sign of its node: the finest
one that it shows or, if it shows none, the only one that its filters select.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.calculation import Signed
from app_framework.olap.model.cube_model import FormulaMeasure, Measure
from app_framework.olap.model.dimension import AnyOf, AnyPath, Condition, Predicate, Subtrees
from app_framework.olap.planner.cuboids import GROUPING, Cuboid
from app_framework.olap.query import In


def write_signed(
    measure: Measure, signed: Signed, cuboid: Cuboid, groupings: Iterable[int], conditions: Sequence[Condition]
) -> FormulaMeasure:
    """Return a signed sum as a formula over its aggregates.

    Args:
        measure: the signed sum.
        signed: its calculation.
        cuboid: the cells.
        groupings: the groupings at which it is needed.
        conditions: all conditions on the rows of the cells.
    """
    selected = [*_list_depths(signed, conditions)]
    cases = []
    for grouping in sorted(groupings):
        shown = [key.level.ordinal + 1 for tree in signed.alike if (key := cuboid.finest(tree, grouping))]
        if depths := shown or selected:
            depth = "NULL" if None in depths else max(node_depth or 0 for node_depth in depths)
            cases.append(f"WHEN {grouping} THEN {depth}")
    net = quote(signed.of)
    sql = net
    uses = (signed.of,)
    if not cases:
        return FormulaMeasure(measure.name, "sum", measure.text, measure.type, measure.partial, sql=sql, uses=uses)
    bit = f"({quote(signed.bits)} >> CASE {quote(GROUPING)} {' '.join(cases)} ELSE 0 END) & 1"
    sql = measure.type.write_cast(f"CASE {bit} WHEN 0 THEN {net} WHEN 1 THEN 0 - {net} END")
    return FormulaMeasure(measure.name, "sum", measure.text, measure.type, measure.partial, sql=sql, uses=signed.uses)


def _list_depths(signed: Signed, conditions: Iterable[Condition]) -> Iterator[int | None]:
    """Yield the depth of the node of each condition that selects one. It is None until the node is looked up."""
    levels = {level.full_name for tree in signed.alike for level in tree.levels}
    for condition in conditions:
        if isinstance(condition, Subtrees):
            if condition.levels[0].full_name in levels and (node := _find_only(condition.filter)) is not None:
                yield dict(signed.depths).get((condition.hierarchy, node))
        elif isinstance(condition, AnyOf) and len(condition.alternatives) == 1:
            yield from _list_depths(signed, condition.alternatives[0])
        elif isinstance(condition, Predicate):
            if condition.level.full_name in levels and _find_only(condition.filter) is not None:
                yield condition.level.ordinal + 1
        elif (
            isinstance(condition, AnyPath) and condition.levels[0].full_name in levels and len({*condition.paths}) == 1
        ):
            yield len(condition.paths[0])


def _find_only(filter_: object) -> object:
    return filter_.members[0] if isinstance(filter_, In) and len({*filter_.members}) == 1 else None
