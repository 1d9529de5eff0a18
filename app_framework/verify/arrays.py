"""Arrays in naive statements, from the section "Arrays" of the documentation of the measure language."""

from __future__ import annotations

from dataclasses import replace

from app_framework._internal.tabular.quoting import quote
from app_framework.database.expressions.functions import TEMPLATES, Templates
from app_framework.olap.model.aggregation import ARRAY_KINDS
from app_framework.olap.model.definition import MeasureDefinition

BY_ELEMENT = ("sum", "avg")
"""The aggregations that combine the elements at each position. The others take arrays as they are."""

_SORTED = 'list_sort(list_filter("array", lambda "#element": "#element" IS NOT NULL))'
_HAS_NAN = f"isnan(CAST({_SORTED}[-1] AS DOUBLE))"  # NaN is sorted last
_COUNT = 'list_count("array")'
_RANK = f'CAST("q" AS DOUBLE) * ({_COUNT} - 1)'
_BELOW, _ABOVE = (f"CAST({_SORTED}[CAST({way}({_RANK}) AS BIGINT) + 1] AS DOUBLE)" for way in ("floor", "ceil"))
_LOWEST = f'CAST(CASE WHEN "n" < 1 THEN ceil(round("n" * {_COUNT}, 9)) ELSE "n" END AS BIGINT)'

NAIVE_TEMPLATES: Templates = {
    **TEMPLATES,
    "array_min": (("array",), f"{_SORTED}[CASE WHEN {_HAS_NAN} THEN -1 ELSE 1 END]"),
    "array_max": (("array",), f"{_SORTED}[-1]"),
    "array_quantile": (
        ("array", "q"),
        f"""CASE WHEN {_HAS_NAN} THEN CAST('nan' AS DOUBLE) WHEN {_BELOW} = {_ABOVE} THEN {_BELOW}
            ELSE {_BELOW} * (ceil({_RANK}) - {_RANK}) + {_ABOVE} * ({_RANK} - floor({_RANK})) END""",
    ),
    "array_lowest": (
        ("array", "n"),
        f"""list_slice(CASE WHEN {_HAS_NAN} THEN list_resize([{_SORTED}[-1]], {_COUNT}, {_SORTED}[-1])
            WHEN {_COUNT} > 0 THEN {_SORTED} END, 1, {_LOWEST})""",
    ),
}
"""The functions of formulas. Those that choose among elements are written again, by sorting and counting."""


def write_as_formula(measure: MeasureDefinition) -> MeasureDefinition:
    """Return a measure such as ``array_quantile`` as the formula that it stands for, and any other as it is."""
    if measure.kind not in ARRAY_KINDS:
        return measure
    arguments = [quote(measure.argument)]
    if option := ARRAY_KINDS[measure.kind]:
        value = str(measure.options[option])
        arguments.append(quote(value) if option == "by" else value)
    return replace(measure, kind="formula", argument=f"{measure.kind}({', '.join(arguments)})", options={})


def write_by_element(aggregation: str, arrays: str) -> str:
    """Write the sum or the mean at each position, given a query with the column `value`."""
    # With a further first element, empty arrays give an empty result, and no array gives null.
    items = "unnest(list_prepend(NULL, value)) AS item, unnest(range(len(value) + 1)) AS place"
    return (
        "SELECT list(element ORDER BY place)[2:]\n"
        f"FROM (SELECT place, {aggregation}(item) AS element\n"
        f"FROM (SELECT {items}\nFROM ({arrays}) WHERE value IS NOT NULL)\nGROUP BY place)"
    )
