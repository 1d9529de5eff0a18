"""Names as SQL that people read: in quotes only if they need them."""

from __future__ import annotations

import re

ROWS = "rows"
"""The name of the table with the rows of a cube."""


def named(name: str) -> str:
    """Return a name as SQL, in quotes only if it needs them.

    >>> named("month"), named("planes.seats"), named("order")
    ('month', '"planes.seats"', '"order"')
    """
    is_plain = re.fullmatch(r"[a-z_][a-z0-9_]*", name) and name not in WORDS
    return name if is_plain else '"' + name.replace('"', '""') + '"'


def plainly(sql: str) -> str:
    """Return SQL without the quotes that no name needs.

    >>> print(plainly('''"nullif"("units", 0) || '"units"' || "order"'''))
    nullif(units, 0) || '"units"' || "order"
    """

    def again(found: re.Match[str]) -> str:
        if found["name"] is None:
            return "CASE WHEN" if found[0] == "CASE  WHEN" else found[0]
        name = found["name"].replace('""', '"')
        return f"{name}(" if found["call"] and name.isidentifier() else named(name) + (found["call"] or "")

    return re.sub(r"""'(?:[^']|'')*'|CASE  WHEN|"(?P<name>(?:[^"]|"")+)"(?P<call>\()?""", again, sql)


def is_mentioned(sql: str, name: str) -> bool:
    """Return whether SQL mentions a column or an expression.

    >>> is_mentioned("year(day)", "day"), is_mentioned("day(sold) || 'day'", "day")
    (True, False)
    """
    return with_replaced(sql, name, "") != sql


def with_replaced(sql: str, old: str, new: str) -> str:
    """Return SQL with another column or expression in place of one. Strings, functions and longer names stay.

    >>> with_replaced("day(day) || 'day' || weekday", "day", "sold")
    "day(sold) || 'day' || weekday"
    """
    pattern = rf"""(?P<old>(?<!\w){re.escape(old)}(?![\w("]))|'[^']*'|"[^"]*\""""
    return re.sub(pattern, lambda match: new if match["old"] else match[0], sql)


def without_brackets(sql: str) -> str:
    """Return SQL without brackets around all of it.

    >>> without_brackets("((a + b))"), without_brackets("(a) + (b)")
    ('a + b', '(a) + (b)')
    """
    depth = 0
    in_string = False
    for position, character in enumerate(sql):
        in_string ^= character == "'"
        depth += 0 if in_string else (character == "(") - (character == ")")
        if depth == 0 and position < len(sql) - 1:
            return sql
    return without_brackets(sql[1:-1]) if sql.startswith("(") else sql


WORDS = frozenset(
    """
    all analyse analyze and anti any array as asc asof asymmetric at authorization between bigint binary bit
    boolean both by case cast char character check coalesce collate collation column columns concurrently
    constraint create cross dec decimal default deferrable desc describe distinct do else end except exists
    extract false fetch float for foreign freeze from full generated glob group grouping grouping_id having
    ilike in initially inner inout int integer intersect interval into is isnull join lambda lateral leading
    left like limit map national natural nchar none not notnull null nullif numeric offset on only or order out
    outer overlaps overlay pivot pivot_longer pivot_wider placing position positional precision primary qualify
    real references returning right row rows select semi setof show similar smallint some struct substring
    summarize symmetric table tablesample then time timestamp to trailing treat trim true try_cast tuple union
    unique unpack unpivot using values varchar variadic verbose when where window with xmlattributes xmlconcat
    xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlroot xmlserialize xmltable
    """.split()  # noqa: SIM905 - a list would have a line for each word
)
"""Words of SQL that are names only in quotes, as `duckdb_keywords` lists them, and the name of the table."""
