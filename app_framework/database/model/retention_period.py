"""The period for which rows or files are retained, such as ``last 90 days``."""

from __future__ import annotations

from app_framework._internal.text.relative_period import RelativePeriod


def parse_retention_period(text: str) -> RelativePeriod:
    """Return a period that reaches back from today.

    Raises:
        ValueError: the text describes another period, or none.
    """
    examples = "`last 90 days`, `rolling 12 months` or `this year`"
    try:
        period = RelativePeriod.parse(text)
    except ValueError:
        raise ValueError(f"must be a period such as {examples}") from None
    if period.as_of is not None:
        raise ValueError("must count from today, without `as of`: one mistyped year could delete everything")
    if period.is_fiscal or period.is_fixed or period.back[0] or period.last != 0 or period.cut == "before":
        raise ValueError(f"must be a calendar period that reaches back from today and includes it, such as {examples}")
    return period
