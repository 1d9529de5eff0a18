"""The rewrite `utc-dates`: in UTC, the parts of a time with a zone are computed from its microseconds. It is pure.

The engine consults the calendar of the session's zone for each row, also in UTC. That takes several times as long as
the same function of a time without a zone. The two differ for infinite times, which have no microseconds, and in the
numbers of the years before 1. Such rows keep the original expression.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection
from dataclasses import dataclass

from app_framework._internal.tabular.quoting import quote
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

    def write(call: ZonedCall) -> str:
        fast = call.write_over(f"make_timestamp(epoch_us({call.column}))")
        if call.returns_zoned:
            fast = f"make_timestamptz(epoch_us({fast}))"
        return f"CASE WHEN {call.column} {_ORDINARY} THEN {fast} ELSE {call.sql} END"

    return rewrite_zoned_calls(sql, zoned, write)


@dataclass(frozen=True, slots=True)
class ZonedCall:
    """A call that computes a part of a column with a time zone."""

    sql: str
    column: str  # as quoted SQL
    place: tuple[int, int]  # the span of the column in `sql`
    returns_zoned: bool

    @property
    def truncates(self) -> bool:
        """Whether it rounds the time down, be it only as a first step."""
        return "trunc(" in self.sql[: self.place[0]].lower()

    def write_over(self, time: str) -> str:
        """Return the same call with another argument in the place of the column."""
        return f"{self.sql[: self.place[0]]}{time}{self.sql[self.place[1] :]}"


def rewrite_zoned_calls(sql: str, zoned: Collection[str], write: Callable[[ZonedCall], str]) -> str:
    """Return an expression in which `write` has replaced each call for a part of one of the columns `zoned`."""

    def rewrite(token: re.Match[str]) -> str:
        call = token[0]
        argument = _ARGUMENT.search(call) if token["plain"] or token["zoned"] else None
        if argument is None:
            return call
        column = ".".join(name if name.startswith('"') else quote(name) for name in argument.groups())
        if column not in zoned:
            return call
        return write(ZonedCall(call, column, argument.span(), returns_zoned=bool(token["zoned"])))

    return _TOKEN.sub(rewrite, sql) if zoned else sql
