"""Refuses to move along periods that are stored as texts, if the alphabet does not sort them by time. It is pure."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from app_framework._internal.tabular.quoting import literal, quote
from app_framework.olap.planner.cuboids import Key

_MONTH = (
    "jan(uary?)?|feb(ruary?)?|mar(ch)?|mär(z)?|apr(il)?|ma[iy]|jun[ei]?|jul[iy]?|aug(ust)?|sep(t|tember)?"
    "|o[ck]t(ober)?|nov(ember)?|de[cz](ember)?"
)
_PERIODS = "|".join([
    rf"((fy)?[0-9]+[ ./-]*)?({_MONTH})[ .,/'0-9-]*",  # Jan, 2024 March
    r"(mon|tues?|wed(nes)?|thu(rs)?|fri|sat(ur)?|sun)(day)?",
    r"([hmpqw]|[ck]w ?|week )?([0-9]{1,2}[ ./-]){1,2}[0-9]{4}",  # 03/2024, W7 2024
    r"[hq][1-4][ ./'-]*(fy ?)?[0-9]{2,4}",  # Q1 24
    r"[0-9]{4}([ ./-]|[ ./-]?[mpw])[0-9]",  # 2024-9, which comes after 2024-10
])  # fmt: skip
# W9 or FY24 P9. The alphabet sorts them as long as all have the same number of digits.
_NUMBERED = r"((fy ?[0-9]{2}|(fy ?)?(19|20)[0-9]{2})([ ./-]|[ ./-]?([mpw]|[ck]w|week) ?)|([ck]?w|week) ?)[0-9]{1,2}"


def write_checked_order(key: Key, cells: str) -> str:
    """Write the same cells, or an error if most members of a key are such periods. Some people are called June."""
    name = quote(key.name)
    text = f"level {key.level.name!r} has periods that the alphabet does not sort by time; give it an `order`"
    is_period, is_numbered = (f"regexp_full_match(trim({name}), {literal(one)}, 'i')" for one in (_PERIODS, _NUMBERED))
    is_unpadded = f"count(DISTINCT length({name})) FILTER ({is_numbered}) > 1"
    numbered = f"CASE WHEN {is_unpadded} THEN count(*) FILTER ({is_numbered}) END"
    periods = f"greatest(count(*) FILTER ({is_period}), {numbered})"
    is_unsorted = f"SELECT {periods} > greatest(1, count({name}) / 2) FROM (SELECT DISTINCT {name} FROM {cells})"
    return f"SELECT * FROM {cells} WHERE CASE WHEN ({is_unsorted}) THEN error({literal(text)}) ELSE true END"
