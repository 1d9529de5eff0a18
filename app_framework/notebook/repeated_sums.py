"""Warnings about aggregations of joined tables, which count each value once for every row that refers to it."""

from __future__ import annotations

from collections.abc import Iterator

from app_framework.inference.definitions import Definitions
from app_framework.olap.builder.advice import find_repeated_path, is_repeated
from app_framework.olap.builder.row_formulas import split_formulas
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel


def describe_repeated_sums(model: CubeModel, definitions: Definitions) -> Iterator[str]:
    """Yield a warning for each aggregation in some definitions whose columns all lie behind one reference."""
    for name, part in split_formulas(definitions).items():
        measure = model.measures.get(name)
        if not isinstance(measure, AggregateMeasure):
            continue
        path = find_repeated_path(measure)
        reference = model.joins.joins[path].reference
        if reference is not None and is_repeated(model, path):
            inner_name = f"{part.owner}_each"
            keys = [".".join((*path, key)) for key in reference.target_columns]
            hint = {
                inner_name: f"max({measure.text})",
                "total": {"per": keys, "of": inner_name, "aggregate": measure.kind},
            }
            yield (
                f"{part.owner}: {measure.kind}({measure.text}) counts a row of {reference.target} once for each row of"
                f" {model.joins.base.name} that refers to it. To count it once, use `per`"
                + (f": define(**{hint})" if measure.aggregation.in_row_formulas else ".")
            )
