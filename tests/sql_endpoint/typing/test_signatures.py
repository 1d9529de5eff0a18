"""Every row of the table of signatures has the value and the type that PostgreSQL gives."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import pytest

from app_framework.sql_endpoint.typing.signatures import Signature, signatures
from tests.examples import sample
from tests.sql_endpoint.differential.comparison import EQUAL, INVALID, Comparison
from tests.sql_endpoint.differential.fragments import Statement, sql

VALUES = {
    "int2": ["7", "-3", "2"],
    "int4": ["5", "2", "-1"],
    "int8": ["9", "-4", "3"],
    "numeric": ["2.5", "0.75", "-12.345"],
    "float4": ["1.5", "0.25", "-2.5"],
    "float8": ["2.5", "0.5", "-3.5"],
    "text": ["'Zürich west'", "'e'", "' a_B '"],
    "bool": ["true", "false", "true"],
    "date": ["'2024-02-29'", "'2021-01-03'", "'2000-12-31'"],
    "time": ["'10:11:12.5'", "'00:00'", "'23:59:59'"],
    "timestamp": ["'2024-03-31 01:30:15.25'", "'2021-01-03'", "'2000-12-31 23:59:59'"],
    "timestamptz": ["'2024-03-31 12:30:15.25+00'", "'2024-03-30 00:00+00'", "'2000-12-31 23:59:59+00'"],
    "interval": ["'1 year 3 months 5 days 04:05:06.75'", "'36 hours'", "'-2 days'"],
    "int4[]": ["ARRAY[5, 2]", "ARRAY[2, NULL]", "ARRAY[-1]"],
}
STANDS_FOR = {"exact": "numeric", "T": "int4", "T[]": "int4[]", "any": "bool", "string": "float8"}

CONSTANTS: dict[tuple[str, int], Sequence[str]] = {
    ("format", 0): ["'%s and 5%%'", "'%L'"],
    ("timezone", 0): ["'Asia/Tokyo'", "'+05:30'", "'CET'", "'utc-2'"],
    ("to_char", 1): [
        *("""'YYYY-"Q"Q MON Month dy FMDay D W WW IYYY-IW'""", "'HH12:MI:SS.MS am DDD'"),
        *("'FM9,990.09'", "'999D99'", "'000'", "'FM9.99'", "'9'", "'FM$990.0%'", "'S999 \"kg\"'"),
    ],
    ("date_trunc", 2): ["'Asia/Kolkata'", "'America/New_York'"],
    ("to_date", 0): ["'29.02.2024'"],
    ("to_date", 1): ["'DD.MM.YYYY'"],
    ("to_timestamp", 0): ["'2024-07-01 13:05'"],
    ("to_timestamp", 1): ["'YYYY-MM-DD HH24:MI'"],
    ("substring", 1): ["'[aeiou].'", "'(w)e'"],
    **{(f"regexp_{name}", 1): ["'[aeiou].'", "'(w)(e)'", "'z'"] for name in ("like", "substr", "match", "count")},
    ("regexp_replace", 1): ["'[a-e]'", r"'t\y|(\w) '"],
    ("regexp_replace", 2): [r"'<\&>'"],
    ("similar_to", 1): ["'%(w|x)es_'", "'.'"],
    **{(name, 1): ["'%E%'", r"'%\_%'"] for name in ("~~", "~~*", "!~~", "!~~*", "like_escape", "ilike_escape")},
    **{(name, 2): ["'!'"] for name in ("like_escape", "ilike_escape")},
    **{(name, 1): ["', '"] for name in ("string_agg", "array_to_string")},
}
"""The texts that must be constants or have a form, by function and place."""

NUMBERS: dict[tuple[str, int], Sequence[str]] = {
    **{(name, 0): ["0.25::float8"] for name in ("percentile_cont", "percentile_disc")},
    **{(name, 1): ["1", "-1"] for name in ("round", "trunc")},
    **{(name, 1): ["1"] for name in ("nth_value", "generate_subscripts", "<<", ">>")},
    **{("make_timestamp", place): [str(value)] for place, value in enumerate((2024, 2, 29, 1, 30, 7.5))},
    **{("make_timestamptz", place): [str(value)] for place, value in enumerate((2024, 3, 31, 2, 30, 7.5))},
    ("<<", 0): ["5::int4"],
    ("ntile", 0): ["2"],
    ("make_date", 0): ["2024"],
    ("make_time", 2): ["7.5"],
}
"""The same for numbers."""

SYNTAX = {
    "extract": "extract({0} FROM {1})",
    "position": "position({1} IN {0})",
    "like_escape": "{0} LIKE {1} ESCAPE {2}",
    "ilike_escape": "{0} ILIKE {1} ESCAPE {2}",
    "similar_to": "{0} SIMILAR TO {1}",
    "::text": "CAST({0} AS text)",
    "current_date": "CURRENT_DATE",
    **{f"to_{unit}s": f"INTERVAL '3' {unit}" for unit in ("year", "month", "day", "hour", "minute", "second")},
    **{name: f"pg_catalog.{name}() IS NULL" for name in ("random", "gen_random_uuid")},
    **{
        f"{name}_timestamp": f"date_trunc('year', {name}_timestamp())" for name in ("transaction", "statement", "clock")
    },
    "now": "date_trunc('year', now())",
    "current_timestamp": "date_trunc('year', CURRENT_TIMESTAMP(0))",
    "localtimestamp": "date_trunc('year', LOCALTIMESTAMP)",
    "pg_typeof": "pg_typeof({0})::text",
    "localtime": "LOCALTIME IS NULL",
    "json_build_object": "json_build_object('a', {0}, 1, 1.50, 'c', 'x\"y')::text",
}
NOT_COMPARED = {("any_value", "T"), ("age", "xid")}
"""PostgreSQL has the first since version 16, and the second depends on the transactions of a server."""


@pytest.fixture(scope="module")
def comparison() -> Iterator[Comparison]:
    with Comparison.start() as found:
        yield found


def arguments(row: Signature, turn: int) -> list[list[str]]:
    """Return the choices for each argument: columns of `v`, in another order for each turn, or constants."""
    found = []
    for place, parameter in enumerate(row.parameters_for(len(row.parameters)) or ()):
        constants = (CONSTANTS if parameter == "text" else NUMBERS).get((row.name, place))
        if parameter.startswith("'"):
            constants = [f"'{each}'" for each in parameter.strip("'").split("|")]
        elif row.parameters == ("interval", "text") and constants:
            constants = ["'DD HH24:MI:SS'", "'FMDD \"days\"'"]
        elif row.name == "to_char" and constants:
            constants = constants[:2] if row.parameters[0].startswith("time") else constants[2:]
        kind = STANDS_FOR.get(parameter, parameter)
        found.append(list(constants or [f"CAST({VALUES[kind][(turn + place) % 3]} AS {kind})"]))
    return found


def statement(row: Signature, turn: int) -> str:
    """Return a statement that calls a row with columns, so that no rule for constants applies, and with nulls."""
    choices = arguments(row, turn)
    varying = [place for place, each in enumerate(choices) if each[0].startswith("CAST(")]
    rows = [[arguments(row, turn + n)[place][0] for place in varying] for n in range(1 if row.kind == "scalar" else 3)]
    rows += [["NULL" if n == null else value for n, value in enumerate(rows[0])] for null in range(len(varying))]
    listed = ", ".join(f"({', '.join([str(number), *values])})" for number, values in enumerate(rows))
    source = f"(VALUES {listed}) v ({', '.join(['n', *(f'a{place}' for place in varying)])})"
    count = max(map(len, choices), default=1)
    given = [[f"a{p}" if p in varying else each[n % len(each)] for p, each in enumerate(choices)] for n in range(count)]
    items = ", ".join(f"{call(row, each)} AS c{number}" for number, each in enumerate(given))
    return f"SELECT {'n, ' if row.kind in ('scalar', 'window') else ''}{items} FROM {source}"


def call(row: Signature, given: Sequence[str]) -> str:
    if row.name in SYNTAX:
        return SYNTAX[row.name].format(*given)
    if not row.name[0].isalpha():
        return f"({f' {row.name} '.join(['', *given] if len(given) == 1 else given)})"
    if row.kind == "ordered":
        return f"{row.name}({', '.join(given[:-1])}) WITHIN GROUP (ORDER BY {given[-1]})"
    if row.name == "overlay":
        return f"overlay({given[0]} PLACING {given[1]} FROM {' FOR '.join(given[2:])})"
    inner = ", ".join(given) or ("*" if row.name == "count" else "")
    order = " ORDER BY n" if row.name in ("array_agg", "string_agg") else ""
    return f"{row.name}({inner}{order}){' OVER (ORDER BY n)' if row.kind == 'window' else ''}"


ROWS = [row for rows in signatures().values() for row in rows if (row.name, *row.parameters) not in NOT_COMPARED]


@pytest.mark.slow
@pytest.mark.parametrize("part", sample(1, range(6)))
def test_each_row_has_the_values_and_the_type_of_postgres(comparison: Comparison, part: int) -> None:
    """PostgreSQL refuses some values, such as the root of a negative number, but at least one turn has to pass."""
    faults = []
    for row in ROWS[part::6]:
        texts = [statement(row, turn) for turn in range(3)]
        outcomes = [comparison.compare(Statement(sql(text), "Europe/Vienna")) for text in dict.fromkeys(texts)]
        valid = [each for each in outcomes if each.kind != INVALID] or outcomes
        faults += [f"{each.kind}: {each.statement}: {each.detail}" for each in valid if each.kind != EQUAL][:1]
    assert not faults, "\n".join(faults)
