"""Rounds inexact numbers before a statement groups, compares or truncates them.

In PostgreSQL, a sum of floats depends on the order of the rows, and `1 / 3.0 * 2` differs from `2 / 3.0` in the last
digit. Our quotients have 15 digits, as the reference says. `GROUP BY`, `UNION` or `ceil` would turn such a digit into
other rows. Integers, decimals and text are never touched.
"""

from __future__ import annotations

import re
from dataclasses import replace

from tests.sql_endpoint.differential.fragments import Fragment, sql

INEXACT = re.compile(r" / |\b(avg|stddev|stddev_pop|variance|power|sqrt|ln|log|percentile_cont)\(")
MAGNIFYING = re.compile(r" % |\b(round|trunc|floor|ceil|ceiling|sign|numeric|decimal)\(|_rank|cume_dist")
"""Operations whose result can jump when the last digit of an operand changes."""


def round_inexact(value: Fragment) -> Fragment:
    """Return an inexact number with six decimals, and any other value as it is."""
    if not value.is_inexact:
        return value
    # With 0.5, the exact results of ordinary amounts would lie just on the border.
    rounded = sql("(floor(CAST(", value, " AS float8) * 1000000 + 0.6180339887) / 1000000)", type="float")
    return rounded if value.type == "float" else sql("CAST(", rounded, " AS numeric)", type="num")


def round_operands(expression: Fragment) -> Fragment:
    """Return an expression whose inexact operands are rounded where necessary, and that knows if it is inexact."""
    text = "".join(each if isinstance(each, str) else "_" for each in expression.parts)
    is_number = expression.type in ("num", "float")
    is_magnifying = not is_number or bool(MAGNIFYING.search(text))
    parts: list[Fragment | str] = []
    for each in expression.parts:
        is_compared = bool(parts) and isinstance(parts[-1], str) and parts[-1].endswith("nullif(")
        parts.append(round_inexact(each) if isinstance(each, Fragment) and (is_magnifying or is_compared) else each)
    is_inexact = INEXACT.search(text) or (expression.type == "float" and "sum(" in text)
    is_inexact = is_inexact or any(isinstance(each, Fragment) and each.is_inexact for each in parts)
    return replace(expression, parts=tuple(parts), is_inexact=bool(is_inexact) and not is_magnifying)
