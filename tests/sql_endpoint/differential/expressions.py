"""The grammar of expressions: templates for each type, as analysts and BI tools write them.

A template begins with its weight. `{int}` is an expression of that type, `{int!}` a constant or a parameter, `{a|b}`
one of the alternatives, and `{unit}` one of `WORDS`. `{any}` is the same type throughout a template.
"""

from __future__ import annotations

import random
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

from tests.sql_endpoint.differential.fragments import Fragment, sql
from tests.sql_endpoint.differential.rounding import round_operands

ZONES = ["UTC", "Europe/Vienna", "America/New_York", "Asia/Kolkata"]
WORDS = {
    "compare": "=|=|<>|!=|<|<=|>|>=",
    "small": "1|2|3|5|7|10|30",
    "digits": "0|1|2|2|3|-1",
    "unit": "year|quarter|month|month|week|day",
    "field": "year|year|quarter|month|month|week|day|dow|isodow|doy|isoyear|epoch|decade",
    "clock": "hour|hour|minute|second|epoch",
    "zone": "|".join([*ZONES, "Asia/Tokyo", "Europe/Vienna", "UTC", "+02", "UTC+5", "EST"]),
    "like": "'W%'|'%n'|'%e%'|'_r%'|'%'|'A_'|'w%'|'%\\_%'|'%o %'",
    "regex": "'^[A-G]'|'n$'|'[aeiou]'|'e.'|'\\d+'|'\\s+'|'(ie|er)'",
    "calendar": 'YYYY-MM|YYYY-MM-DD|YYYY|DD.MM.YYYY|Mon YYYY|YYYY-"Q"Q|IYYY-IW|Dy|FMMonth|Day|MM/DD/YY|YYYYMMDD',
    "day": "'2024-01-01'|'2024-02-29'|'2024-03-31'|'2023-12-15'|'2024-06-30'|'2024-10-27'",
    "moment": "'2024-01-01 00:00:00'|'2024-03-31 01:30:00'|'2024-02-15 12:00'|'2024-07-01T08:15:30.5'",
}

TEMPLATES = {
    "int": """
        5 ({int} {+|-} {int})
        3 ({int} * {int!})
        3 ({int} / {small})
        2 ({int} / nullif({int}, 0))
        2 ({int} % {small})
        1 mod({int}, {small})
        .3 ({int} {/|%} {int})
        1 (- {int})
        1 ({int} + {int} * {small} - {int} / {small})
        2 abs({int})
        2 {length|char_length}({text})
        1 position({text!} IN {text})
        1 strpos({text}, {text!})
        3 CAST({number} AS {integer|bigint|int})
        1 {number}::{int|int8}
        1 CAST({bool} AS integer)
        3 CAST(extract({year|quarter|month|week|day|dow} FROM {time}) AS integer)
        3 ({date} - {date})
        1 CAST(to_char({time}, 'YYYYMMDD') AS integer)
        .3 width_bucket({num}, 0, 100, 5)
    """,
    "num": """
        4 ({num} {+|-} {exact})
        4 ({exact} * {num!})
        2 ({num} * {exact})
        3 ({num} / nullif({exact}, 0))
        .3 ({num} / {exact})
        2 ({exact} / {2.0|3.0|100.0|0.5})
        2 (100.0 * {exact} / nullif({exact}, 0))
        1 ({num} % {small})
        1 (- {num})
        5 round({num}, {digits})
        2 round({number}::numeric, {digits})
        3 {round|floor|ceil|ceiling|trunc|abs|sign}({num})
        1 trunc({num}, {digits})
        1 (floor({num} / {small}) * {small})
        3 CAST({number} AS {numeric|decimal|numeric(18, 2)|decimal(20, 4)|numeric(18)})
        5 extract({field} FROM {time})
        2 extract({clock} FROM {stamp})
        1 extract({epoch|day|hour} FROM {interval})
        .3 power({num}, 2)
    """,
    "float": """
        3 ({float} {+|-|*} {number})
        3 ({float} / nullif({number}, 0))
        2 ({exact}::float / nullif({exact}, 0))
        4 CAST({number} AS {double precision|float|float8})
        .3 CAST({int} AS real)
        3 {round|floor|ceil|trunc|abs|sign}({float})
        1 {round|floor|ceil|sign}({int})
        1 sqrt(abs({float}))
        1 {ln|log}(abs({float}) + 1)
        1 power({float}, 2)
        .5 ({int} ^ 2)
        3 date_part('{field}', {time})
        1 date_part('{clock}', {stamp})
    """,
    "text": """
        4 {upper|lower}({text})
        .5 initcap({text})
        4 ({text} || {text})
        2 ({text} || ' - ' || {text})
        2 ({text} || {int})
        1 ('Q' || extract(quarter FROM {time}))
        2 concat({text}, {' '|'/'}, {printable})
        1 concat_ws(', ', {text}, {printable})
        2 {left|right}({text}, {1|2|3|-1})
        2 {substring|substr}({text}, {1|2|0}, {small})
        1 substring({text} FROM {1|2|3} FOR {small})
        1 substr({text}, {small})
        2 {trim|ltrim|rtrim|btrim}({text})
        .5 trim({BOTH|LEADING|TRAILING} {'W'|'n'|' '} FROM {text})
        2 replace({text}, {'e'|' '|'ie'}, {''|'_'|'ee'})
        2 {lpad|rpad}({text}, {small}, {'0'|' '|'ab'})
        1 lpad({int}::text, 2, '0')
        1 regexp_replace({text}, {regex}, {''|'-'|'', 'g'|'*', 'gi'})
        .3 substring({text} FROM {regex})
        1 split_part({text}, {' '|'-'|'e'}, {1|2})
        .3 {reverse|md5}({text})
        .3 translate({text}, 'aeü', 'AE')
        4 CAST({printable} AS {text|varchar})
        .5 CAST({text} AS varchar({small}))
        4 to_char({time}, '{calendar}')
        1 to_char({stamp}, '{HH24:MI|YYYY-MM-DD HH24:MI:SS|HH12 AM}')
        .2 to_char({exact}, '{FM999,999,990.00|999999990}')
        .2 format('%s (%s)', {text}, {int})
    """,
    "date": """
        4 CAST({stamp} AS date)
        1 {stamp}::date
        1 date({stamp})
        3 ({date} {+|-} {small})
        4 CAST(date_trunc('{unit}', {time}) AS date)
        1 ({date} - CAST(extract(dow FROM {date}) AS integer))
        1 CAST(date_trunc('month', {date}) + INTERVAL '1 month - 1 day' AS date)
        1 make_date(extract(year FROM {time})::int, extract(month FROM {time})::int, 1)
        .5 to_date(to_char({time}, 'YYYY-MM'), 'YYYY-MM')
    """,
    "ts": """
        4 date_trunc('{unit}', {ts})
        1 date_trunc('{hour|minute}', {ts})
        3 ({date} {+|-} {interval!})
        3 ({ts} {+|-} {interval!})
        3 CAST({time} AS timestamp)
        4 ({tstz} AT TIME ZONE '{zone}')
        .5 timezone('{zone}', {tstz})
        1 (date_trunc('week', {ts} + INTERVAL '1 day') - INTERVAL '1 day')
        1 ({date} + {small} * INTERVAL '1 {day|month|hour}')
        .2 date_bin('{15 minutes|7 days}', {ts}, TIMESTAMP '2023-01-02')
    """,
    "tstz": """
        5 date_trunc('{unit}', {date})
        4 date_trunc('{unit}', {tstz})
        1 date_trunc('hour', {tstz})
        3 ({tstz} {+|-} {interval!})
        2 CAST({time} AS {timestamptz|timestamp with time zone})
        2 ({ts} AT TIME ZONE '{zone}')
        1 to_timestamp(floor(extract(epoch FROM {stamp}) / 86400) * 86400)
    """,
    "interval": """
        3 ({ts} - {ts})
        3 ({tstz} - {tstz})
        1 ({ts} - {date})
        1 age({ts}, {ts})
        1 (({int} % 100) * INTERVAL '1 {day|hour|month}')
        1 ({interval} {+|-} {interval!})
        .3 make_interval(days => {small})
    """,
    "bool": """
        12 ({any} {compare} {any!})
        3 ({any} {compare} {any})
        1 ({any!} {compare} {any})
        3 ({number} {compare} {number!})
        2 ({time} {compare} {time!})
        3 ({time} {>=|<|>|<=} {day})
        1 ({time} {>=|<} {moment})
        1 ({number} {compare} {'2'|'10'})
        .5 ({num} {compare} '2.50')
        3 ({any} {|NOT }BETWEEN {any!} AND {any!})
        5 ({any} {||NOT }IN ({any!}, {any!}, {any!}))
        1 ({any} {|NOT }IN ({any!}, NULL))
        3 ({any} IS {|NOT }NULL)
        1 ({any} IS {|NOT }DISTINCT FROM {any!})
        1 ({text} {= ANY|<> ALL}({texts!}))
        1 ({int} {= ANY|<> ALL}({ints!}))
        3 ({text} {LIKE|LIKE|NOT LIKE|ILIKE|NOT ILIKE} {like})
        .5 ({text} LIKE '%' || {text!} || '%')
        1 ({text} {~|~*|!~} {regex})
        .3 starts_with({text}, {text!})
        .1 ({text} SIMILAR TO '(W|G)%')
        .5 (({text}, {int}) IN (({text!}, {int!}), ({text!}, {int!})))
        3 ({bool} AND {bool})
        4 ({bool} OR {bool})
        1 ({bool} OR {bool} AND NOT {bool})
        3 (NOT {bool})
        1 ({bool} IS {TRUE|NOT TRUE|FALSE|NOT FALSE})
        1 ({time} {<|>=} {CURRENT_DATE|now()|CURRENT_TIMESTAMP|LOCALTIMESTAMP} - INTERVAL '{30 days|2 years|900 days}')
        1 ({1 = 1|1=1|1 = 0|0 <> 0|true|NULL IS NULL})
    """,
}
"""The templates of each type."""

OF_EVERY_TYPE = """
    3 coalesce({same}, {same!})
    1 coalesce({same}, {same})
    1 nullif({same}, {same!})
    1 {greatest|least}({same}, {same})
    3 CASE WHEN {bool} THEN {same} ELSE {same} END
    1 CASE WHEN {bool} THEN {same} END
    1 CASE WHEN {bool} THEN {same!} WHEN {bool} THEN {same!} ELSE {same!} END
    .5 CASE {text} WHEN {text!} THEN {same} WHEN {text!} THEN {same!} END
"""
MIXED_NUMBERS = """
    1 coalesce({same}, 0)
    1 {greatest|least|coalesce}({int}, {same})
    1 CASE WHEN {bool} THEN {same} ELSE {int} END
"""

LITERALS = {
    "int": "0|1|2|3|4|7|10|12|100|(-1)|(-3)|2024",
    "num": "0.5|1.0|2.5|2.50|9.95|0.1|1.19|100.0|(-1.5)|0.001|1e2",
    "float": "0.5::float8|CAST(2 AS double precision)|2.5::float|CAST(-1.25 AS float8)",
    "text": "'AT'|'NO'|'CH'|'Wien'|'Oslo'|'Zürich'|'New York'|'tea'|''|'n'|'N/A'|'O''Hare'",
    "bool": "true|false",
    "date": "DATE {day}|DATE {day}|{day}::date|CAST({day} AS date)|CURRENT_DATE|(CURRENT_DATE - 900)"
    "|to_date({day}, 'YYYY-MM-DD')",
    "ts": "TIMESTAMP {moment}|{moment}::timestamp|CAST({day} AS timestamp)",
    "tstz": "TIMESTAMPTZ {moment}|TIMESTAMPTZ '2024-03-31 00:30:00+00'|'2024-05-01T00:00:00Z'::timestamptz"
    "|TIMESTAMP WITH TIME ZONE '2024-01-15 00:00:00.000 +01:00'|date_trunc('year', now())"
    "|to_timestamp('2024-02-01 00:00:00.000000', 'YYYY-MM-DD HH24:MI:SS.US')",
    "interval": "INTERVAL '1 day'|INTERVAL '7 days'|INTERVAL '1 month'|INTERVAL '3 months'|INTERVAL '1 year'"
    "|INTERVAL '36 hours'|INTERVAL '90 minutes'|INTERVAL '1' DAY|'2 weeks'::interval|INTERVAL '-1 day'",
    "texts": "ARRAY['AT', 'Wien']|ARRAY['NO', NULL]|ARRAY['tea']",
    "ints": "ARRAY[1, 2, 3]|ARRAY[0, NULL]",
}
PARAMETERS: dict[str, list[object]] = {
    "int": [0, 2, 5, -1, 100_000],
    "num": [Decimal("2.4"), Decimal("2.50"), Decimal("1.19"), Decimal(10), Decimal("-0.005")],
    "float": [0.5, 2.0, 2.4],
    "text": ["AT", "Wien", "tea", "", "O'Hare", None],
    "bool": [True, False],
    "date": [date(2024, 1, 1), date(2024, 2, 29), date(2024, 7, 15)],
    "ts": [datetime(2024, 2, 1), datetime(2024, 3, 31, 1, 30)],  # noqa: DTZ001
    "tstz": [datetime(2024, 2, 1, tzinfo=UTC), datetime(2024, 10, 27, 0, 30, tzinfo=UTC)],
    "interval": [timedelta(days=7), timedelta(hours=36), timedelta(minutes=-90)],
    "texts": [["AT", "NO"], ["Wien"], ["tea", None], []],
    "ints": [[1, 2, 3], [7]],
}

FAMILIES = {
    "number": ["int", "int", "num", "num", "float"],
    "exact": ["int", "num"],
    "time": ["date", "date", "ts", "tstz"],
    "stamp": ["ts", "tstz"],
    "printable": ["int", "int", "text", "date", "num", "bool", "ts"],
    "any": [*["text"] * 6, *["int"] * 4, *["num"] * 3, *["date"] * 3, "float", "ts", "tstz"],
    "shown": [*["text"] * 6, *["int"] * 4, *["num"] * 4, *["date"] * 2, "float", "ts", "tstz", "bool", "interval"],
}
"""Names for several types, each as often as it is used."""

Rules = list[tuple[float, str]]
PLACE = re.compile(r"\{([^{}]*)\}")


def read_rules(text: str) -> Rules:
    lines = [line.strip().partition(" ") for line in text.strip().splitlines()]
    return [(float(weight), template) for weight, _, template in lines]


RULES = {
    name: read_rules(text)
    + (read_rules(OF_EVERY_TYPE) if name != "bool" else [])
    + (read_rules(MIXED_NUMBERS) if name in ("num", "float") else [])
    for name, text in TEMPLATES.items()
}


@dataclass
class Scope:
    """The values that an expression can use at its place: functions that make columns or aggregates, by type."""

    leaves: dict[str, list[Callable[[], Fragment]]] = field(default_factory=dict)

    @classmethod
    def of(cls, columns: list[Fragment]) -> Scope:
        scope = cls()
        for column in columns:
            scope.add(column.type, lambda column=column: column)
        return scope

    def add(self, kind: str, make: Callable[..., Fragment]) -> None:
        self.leaves.setdefault(kind, []).append(make)

    def has(self, name: str) -> bool:
        return any(kind in self.leaves for kind in FAMILIES.get(name, [name]))


class Expressions:
    """Draws expressions."""

    def __init__(self, draw: random.Random) -> None:
        self.draw = draw
        self.parameter_share = draw.choice([0, 0, 0, 0.6])

    def chance(self, share: float) -> bool:
        return self.draw.random() < share

    def pick(self, rules: Rules) -> str:
        return self.draw.choices([template for _, template in rules], [weight for weight, _ in rules])[0]

    def choose_type(self, name: str, scope: Scope) -> str:
        """Return one type of a family, preferably one that the scope has values of."""
        kinds = FAMILIES.get(name, [name])
        return self.draw.choice([kind for kind in kinds if kind in scope.leaves] or kinds)

    def expression(self, name: str, scope: Scope, depth: int) -> Fragment:
        """Return an expression of a type or family. It is a constant only if the scope has nothing to make it of."""
        kind = self.choose_type(name, scope)
        leaves = scope.leaves.get(kind)
        if leaves and (depth <= 0 or self.chance(0.1 if kind == "bool" else 0.3)):
            return self.draw.choice(leaves)()
        usable = [rule for rule in RULES[kind] if scope.has(_first_operand(rule[1], kind))]
        if not usable or depth < 0:
            return self.constant(kind)
        return self.fill(self.pick(usable), kind, scope, depth - 1)

    def constant(self, kind: str) -> Fragment:
        if self.chance(self.parameter_share):
            return Fragment(type=kind, rule=f"${kind}", role="parameter", value=self.draw.choice(PARAMETERS[kind]))
        literal = self.draw.choice(LITERALS[kind].split("|"))
        return sql(PLACE.sub(lambda place: self.draw.choice(WORDS[place[1]].split("|")), literal), type=kind)

    def fill(self, template: str, kind: str, scope: Scope, depth: int, **given: Fragment) -> Fragment:
        """Return an expression from a template. `given` has the fragments for places that the caller defines."""
        fixed = {"same": kind, "any": self.choose_type("any", scope)}
        parts: list[Fragment | str] = []
        for number, piece in enumerate(PLACE.split(template)):
            name = fixed.get(piece.rstrip("!"), piece.rstrip("!"))
            if number % 2 == 0:
                parts.append(piece)
            elif piece in given:
                parts.append(given[piece])
            elif name not in LITERALS and name not in FAMILIES:
                parts.append(self.draw.choice(_alternatives(WORDS.get(piece, piece))))
            elif piece.endswith("!"):
                parts.append(self.constant(self.draw.choice(FAMILIES.get(name, [name]))))
            else:
                parts.append(self.expression(name, scope, max(depth, 1) if name == "bool" and depth >= 0 else depth))
        return round_operands(sql(*parts, type=kind, rule=template))


def _alternatives(text: str) -> list[str]:
    return re.split(r"\|(?![^()]*\))", text)


def _first_operand(template: str, kind: str) -> str:
    names = [name.replace("same", kind) for name in PLACE.findall(template)]
    return next((name for name in names if name in TEMPLATES or name in FAMILIES), "any")
