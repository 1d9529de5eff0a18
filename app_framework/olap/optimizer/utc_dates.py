"""The rewrite `utc-dates`: in UTC, the parts of a time with a zone are computed from its microseconds. It is pure.

The engine consults the calendar of the session's zone for each row, also in UTC. That takes several times as long as
the same function of a time without a zone. The two differ for infinite times, which have no microseconds, and in the
numbers of the years before 1. Such rows keep the original expression.
"""

from __future__ import annotations

import re

from app_framework.database.model.quoting import quote
from app_framework.olap.model.dimension import JoinTree

_PARTS = (
    "year|quarter|month|monthname|isoyear|week|weekofyear|yearweek|isodow|dayofweek|dayname|day|dayofmonth|dayofyear"
    "|hour|minute|second|last_day"
)
_UNITS = "'(?:year|quarter|month|week|day|hour|minute|second)'"
_QUOTED = r"""'(?:[^']|'')*'|"(?:[^"]|"")*\""""
_NAME = r'(?:\w+|"(?:[^"]|"")*")'
_COLUMN = rf"{_NAME}\.{_NAME}"
_TRUNCATED = rf"date_?trunc\({_UNITS}, {_COLUMN}\)"
_TIME = rf"(?:{_COLUMN}|{_TRUNCATED})"
_WITHOUT_ZONE = (
    rf'(?:{_PARTS}|"(?:{_PARTS})")\({_TIME}\)',
    rf"(?:main\.)?date_?part\({_UNITS}, {_TIME}\)",
    rf'CAST\({_TIME} AS "?(?:DATE|TIMESTAMP)"?\)',
)
# Texts and names are matched as a whole, so that nothing inside them is taken for a call.
_TOKEN = re.compile(rf"(?P<plain>{'|'.join(_WITHOUT_ZONE)})|(?P<zoned>{_TRUNCATED})|{_QUOTED}|[\w.]+", re.IGNORECASE)
_ARGUMENT = re.compile(rf"(?<=[( ])({_NAME})\.({_NAME})")
_ORDINARY = "BETWEEN TIMESTAMPTZ '0002-01-01 00:00+00' AND TIMESTAMPTZ '9999-01-01 00:00+00'"


def list_zoned_columns(tree: JoinTree) -> frozenset[str]:
    """Return the columns of some tables that have times with a zone, as quoted SQL."""
    return frozenset(
        f"{quote(join.alias)}.{quote(column.name)}"
        for join in tree.joins.values()
        for column in join.table.columns.values()
        if column.type.family == "zoned"
    )


def write_in_utc(sql: str, zoned: frozenset[str]) -> str:
    """Return an expression with the same value in UTC, which computes the parts of the columns `zoned` faster."""

    def rewrite(token: re.Match[str]) -> str:
        call = token[0]
        argument = _ARGUMENT.search(call) if token["plain"] or token["zoned"] else None
        if argument is None:
            return call
        column = ".".join(name if name.startswith('"') else quote(name) for name in argument.groups())
        if column not in zoned:
            return call
        fast = f"{call[: argument.start()]}make_timestamp(epoch_us({column})){call[argument.end() :]}"
        if token["zoned"]:
            fast = f"make_timestamptz(epoch_us({fast}))"
        return f"CASE WHEN {column} {_ORDINARY} THEN {fast} ELSE {call} END"

    return _TOKEN.sub(rewrite, sql) if zoned else sql
