"""The aggregations as functions of DuckDB, from the table in the documentation of the measure language."""

from __future__ import annotations

from collections.abc import Mapping


class NotVerifiedError(Exception):
    """Raised for a measure or a level that has no naive statement. The message is the reason."""


AGGREGATIONS: Mapping[str, str] = {
    "count": "count({0})",
    "sum": "sum({0})",
    "avg": "avg({0})",
    "min": "min({0})",
    "max": "max({0})",
    "count_distinct": "count(DISTINCT {0})",
    "approx_count_distinct": "approx_count_distinct({0})",
    "median": "median({0})",
    "quantile": "quantile_cont({0}, {1})",
    "quantile_disc": "list_sort(list({0}), 'ASC', 'NULLS LAST')[greatest(1, ceil({1} * count({0})))::BIGINT]",
    "variance": "var_samp({0})",
    "stddev": "stddev_samp({0})",
    "product": "product({0})",
    "sum_product": "sum({0})",
    "square_sum": "sum({0})",
    "long": "sum(greatest({0}, 0)) FILTER ({0} IS NOT NULL)",
    "short": "sum(least({0}, 0)) FILTER ({0} IS NOT NULL)",
    "single_value": "CASE WHEN count(DISTINCT {0}) = 1 THEN min({0}) END",
    "first": "arg_min({0}, ROW({1}, {0})) FILTER ({0} IS NOT NULL AND {1} IS NOT NULL)",
    "last": "arg_max({0}, ROW({1}, {0})) FILTER ({0} IS NOT NULL AND {1} IS NOT NULL)",
}
"""The aggregations, with their argument in place of ``{0}``, and ``by`` or ``q`` in place of ``{1}``."""
OF_NUMBERS = frozenset({"avg", "median", "quantile", "variance", "stddev", "product"})
"""The aggregations whose function in DuckDB does not take booleans as numbers."""
COUNTS = ("count", "count_distinct", "approx_count_distinct")
"""The aggregations of which 0 is no value."""
AS_NUMBER = "coalesce({0}, NULL::INTEGER)"  # true counts as 1, and numbers keep their digits


def aggregated(name: object, of_kind: str, fraction: object = None) -> str:
    """Return an aggregation of the column `value` of a table, which has the values of a kind of measure."""
    if name not in AGGREGATIONS:
        raise NotVerifiedError(f"the aggregation {name!r} is not built in")
    may_be_boolean = name in OF_NUMBERS and of_kind not in ("sum", *COUNTS, *OF_NUMBERS)
    return AGGREGATIONS[str(name)].format(AS_NUMBER.format("value") if may_be_boolean else "value", fraction)
