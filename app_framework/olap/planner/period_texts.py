"""Refuses to move along periods that are stored as texts, if the alphabet does not sort them by time. It is pure."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from app_framework.database.model.quoting import literal, quote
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


def write_checked_order(key: Key, cells: str) -> str:
    """Write the same cells, or an error if most members of a key are such periods. Some people are called June."""
    name = quote(key.name)
    text = f"level {key.level.name!r} has periods that the alphabet does not sort by time; give it an `order`"
    periods = f"count(*) FILTER (regexp_full_match(trim({name}), {literal(_PERIODS)}, 'i'))"
    is_unsorted = f"SELECT {periods} > greatest(1, count({name}) / 2) FROM (SELECT DISTINCT {name} FROM {cells})"
    return f"SELECT * FROM {cells} WHERE CASE WHEN ({is_unsorted}) THEN error({literal(text)}) ELSE true END"
