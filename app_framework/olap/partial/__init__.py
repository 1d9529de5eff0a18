"""Partial queries: the cells that each node computes from its rows, and their merging to one result.

split_plan = split(plan_query(model, query))
result = await PartialExecutor(cube.model, database).answer(PartialQuery(split_plan.asked))
cells = await CellMerger(model, empty_database).cells(split_plan, [ApplicationPart(...)], query)

Start reading at `plan_splitter.py`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.olap.execution.slice_defaults import resolve_defaults as resolve_defaults
    from app_framework.olap.partial.arrangement import ApplicationPart as ApplicationPart
    from app_framework.olap.partial.cell_merger import CellMerger as CellMerger
    from app_framework.olap.partial.distinct import KnownDictionaries as KnownDictionaries
    from app_framework.olap.partial.executor import PartialExecutor as PartialExecutor
    from app_framework.olap.partial.plan_splitter import (
        ApplicationModel as ApplicationModel,
        Replication as Replication,
        Split as Split,
        distributable as distributable,
        project as project,
        split as split,
    )
    from app_framework.olap.partial.query import (
        PartialAnswer as PartialAnswer,
        PartialAnswerError as PartialAnswerError,
        PartialCell as PartialCell,
        PartialCuboid as PartialCuboid,
        PartialQuery as PartialQuery,
        PartialQueryError as PartialQueryError,
        Restriction as Restriction,
    )

lazy_exports(
    globals(),
    {
        "app_framework.olap.execution.slice_defaults": ["resolve_defaults"],
        "app_framework.olap.partial.arrangement": ["ApplicationPart"],
        "app_framework.olap.partial.cell_merger": ["CellMerger"],
        "app_framework.olap.partial.distinct": ["KnownDictionaries"],
        "app_framework.olap.partial.executor": ["PartialExecutor"],
        "app_framework.olap.partial.plan_splitter": [
            "ApplicationModel",
            "Replication",
            "Split",
            "distributable",
            "project",
            "split",
        ],
        "app_framework.olap.partial.query": [
            "PartialAnswer",
            "PartialAnswerError",
            "PartialCell",
            "PartialCuboid",
            "PartialQuery",
            "PartialQueryError",
            "Restriction",
        ],
    },
)
