"""The grammar of statements over the tables `sales` and `targets`.

Every statement has one right result: a `LIMIT` follows an order by all columns, and a window that counts rows is
ordered by all keys. Measures of single rows are not selected, because a cube shows them as null. The grammar follows
what people write, not what the endpoint can do, so a few statements ask what no cube can answer.
"""

from __future__ import annotations

import itertools
import random
from dataclasses import dataclass, field, replace

from tests.sql_endpoint.differential.expressions import ZONES, Expressions, Scope, read_rules
from tests.sql_endpoint.differential.fragments import Fragment, Statement, listed, optional, replace_fragments, sql
from tests.sql_endpoint.differential.rounding import round_inexact

LEVELS = {
    "country": "text", "city": "text", "product": "text", "qty": "int", "price": "num", "discount": "float",
    "day": "date", "placed": "ts", "paid": "tstz", "online": "bool",
}  # fmt: skip
MEASURES = ["revenue", "units", "weight", "customers", "rating", "peak"]

OF_MEASURES = {
    "int": read_rules("""
        8 count(*){filter}
        1 count(1)
        3 count(DISTINCT {customers}){filter}
        1 count(DISTINCT CASE WHEN {bool} THEN {customers} END)
        1 sum(1)
        2 sum(CASE WHEN {bool} THEN 1 ELSE 0 END)
        1 count(CASE WHEN {bool} THEN 1 END)
        2 count({any}){filter}
        2 count(DISTINCT {any}){filter}
        2 {min|max}({int}){filter}
    """),
    "num": read_rules("""
        10 sum({revenue}){filter}
        6 sum({units}){filter}
        1 max({peak}){filter}
        2 sum(CASE WHEN {bool} THEN {revenue} {ELSE 0 |ELSE 0.0 |ELSE NULL |}END)
        1 sum(CASE WHEN {bool} THEN {units} {ELSE 0 |}END)
        1 sum(CAST({units} AS {numeric|decimal|bigint}))
        .4 sum({revenue} {*|/} {2|100.0|1.19})
        .2 sum(coalesce({revenue}, 0))
        3 {sum|avg}({exact}){filter}
        2 {min|max}({num}){filter}
        .2 {sum|avg}(DISTINCT {int})
        .1 {stddev|variance|stddev_pop}({exact})
        .04 {avg|min|max}({revenue})
        .04 sum({units} * {exact})
    """),
    "float": read_rules("""
        4 sum({weight}){filter}
        4 avg({rating}){filter}
        2 sum(CAST({units} AS {float|double precision}))
        1 sum({revenue}::float8)
        2 {sum|avg|min|max}({float}){filter}
        .1 percentile_cont(0.5) WITHIN GROUP (ORDER BY {int})
    """),
}
"""Aggregates over the rows of `sales`."""

OF_COLUMNS = {
    "int": read_rules("4 count(*){filter}\n2 count({|DISTINCT }{any})\n2 {min|max}({int})"),
    "num": read_rules("6 {sum|sum|avg}({exact}){filter}\n2 {min|max}({num})\n.3 {stddev|variance}({exact})"),
    "float": read_rules("6 {sum|avg|min|max}({float})\n1 percentile_cont(0.5) WITHIN GROUP (ORDER BY {number})"),
}
"""Aggregates over the rows of a subquery."""

OF_JOINED = read_rules("""
    4 sum({revenue})
    2 sum({units} * {int})
    2 sum(CASE WHEN {bool} THEN {revenue} ELSE 0 END)
    1 sum(coalesce({units}, 0))
    1 max({peak})
""")
JOINED = [
    ("(SELECT city AS k, min(day) AS since FROM sales GROUP BY 1) o", "o.k = s.city", {"since": "date"}),
    ("(VALUES ('AT', 'EU'), ('AT', 'Alps'), ('FR', 'EU')) o (k, area)", "o.k = s.country", {"area": "text"}),
    ("(SELECT country AS k, year FROM targets) o", "o.k = s.country AND s.qty > 2", {"year": "int"}),
]
"""Tables that rows are joined with, each with the condition and its columns."""

WINDOWS = read_rules("""
    3 num:({value} / nullif(sum({value}) OVER ({partition}), 0))
    2 num:round(100.0 * {value} / nullif(sum({value}) OVER ({partition}), 0), 2)
    3 num:{sum|avg}({value}) OVER ({partition} ORDER BY {keys})
    2 num:{sum|avg|min|max}({value}) OVER ({partition} ORDER BY {keys} ROWS {frame})
    1 num:{sum|avg|min|max}({value}) OVER ({partition})
    3 int:{rank|dense_rank}() OVER ({partition} ORDER BY {value}{ DESC| DESC NULLS LAST|})
    2 int:{row_number()|ntile(4)} OVER ({partition} ORDER BY {value} DESC, {keys})
    1 int:count(*) OVER ({partition})
    1 float:{percent_rank|cume_dist}() OVER (ORDER BY {value})
    2 num:({value} - {lag|lead}({value}{|, 2|, 1, 0}) OVER ({partition} ORDER BY {keys}))
    1 num:{first_value|last_value}({value}) OVER ({partition} ORDER BY {keys})
""")
FRAMES = ["BETWEEN 2 PRECEDING AND CURRENT ROW", "UNBOUNDED PRECEDING", "BETWEEN 1 PRECEDING AND 1 FOLLOWING"]

SUBQUERY_CONDITIONS = read_rules("""
    4 ({level} {||NOT }IN (SELECT {|DISTINCT }{name} FROM sales WHERE {inner}))
    2 ({level} {|NOT }IN (SELECT {name} FROM sales GROUP BY 1 HAVING sum(revenue) > {100|2000|9000}))
    2 ({level} IN (SELECT {name} FROM sales GROUP BY {name} ORDER BY sum(units) DESC NULLS LAST, 1 LIMIT {small}))
    2 ({level} {compare} (SELECT {min|max}({name}) FROM sales WHERE {inner}))
    1 ({country} {|NOT }IN (SELECT country FROM targets GROUP BY 1))
    1 ({number} > (SELECT avg({qty|price}) FROM sales))
    1 ({|NOT }EXISTS (SELECT 1 FROM sales WHERE {inner}))
    .2 ({level} {> ALL|= ANY} (SELECT {name} FROM sales WHERE {inner}))
""")


@dataclass
class Source:
    """A `FROM` clause, and the columns that it offers."""

    text: Fragment
    columns: dict[str, Fragment]
    measures: dict[str, Fragment] = field(default_factory=dict)  # empty if its rows are not those of `sales`
    prefix: Fragment | str = ""  # the `WITH` clause that it needs

    @property
    def scope(self) -> Scope:
        return Scope.of(list(self.columns.values()))

    def is_constant(self, column: Column) -> bool:
        return set(self.columns.values()).isdisjoint(column.value.walk())


@dataclass
class Column:
    """An entry of a select list."""

    value: Fragment
    name: str
    tag: object = field(default_factory=object)

    @property
    def position(self) -> Fragment:
        return Fragment(tag=self.tag, role="position")

    def refer(self, name: str) -> Fragment:
        """Return the column as an outer query names it."""
        return Fragment((name,), self.value.type, is_inexact=self.value.is_inexact)


@dataclass
class Query:
    """A query without its order."""

    parts: list[Fragment | str]
    columns: list[Column]

    @property
    def text(self) -> Fragment:
        return sql(*self.parts, type="query")

    def round_columns(self) -> Query:
        """Return the query with columns that can be sorted and compared."""
        rounded = {each.value: round_inexact(each.value) for each in self.columns if each.value.is_inexact}
        columns = [replace(each, value=rounded.get(each.value, each.value)) for each in self.columns]
        return Query([*replace_fragments(self.text, dict(rounded)).parts], columns)


def generate(seed: int, number: int) -> Statement:
    """Return a statement of a seed."""
    draw = random.Random(f"{seed}/{number}")
    return Statement(Statements(draw).statement(), draw.choice(["UTC", "UTC", *ZONES]))


class Statements(Expressions):
    """Draws statements."""

    def __init__(self, draw: random.Random) -> None:
        super().__init__(draw)
        self._numbers = itertools.count(1)

    def statement(self) -> Fragment:
        shapes = {
            self.grouped_sales: 50, self.single_rows: 9, self.over_groups: 16, self.joined_groups: 8, self.union: 7,
            self.largest_groups: 3, self.with_lookup: 2, self.joined_rows: 4, self.calendar: 1, self.without_table: 4,
        }  # fmt: skip
        query = self.draw.choices(list(shapes), list(shapes.values()))[0]()
        if self.chance(0.5):
            query = self.ordered(query)
        if self.chance(0.04):  # editors and BI tools wrap what their users write
            return sql("SELECT * FROM (", query.text, ') AS "virtual_table" LIMIT 1000', rule="wrapped")
        return query.text

    def grouped_sales(self) -> Query:
        return self.grouped(self.sales(), named=self.chance(0.7))

    def single_rows(self) -> Query:
        source = self.sales()
        columns = [self.column(self.expression("shown", source.scope, 2)) for _ in range(self.draw.randint(1, 3))]
        distinct = optional("DISTINCT ", rule="DISTINCT") if self.chance(0.5) else ""
        query = self.select(source, columns, self.where(source), modifier=distinct, named=self.chance(0.7))
        return query.round_columns() if distinct else query

    def over_groups(self) -> Query:
        inner = self.grouped(self.sales(plain=True), least_keys=1)
        source = self.subquery(self.ordered(inner) if self.chance(0.2) else inner)
        return self.grouped(source) if self.chance(0.5) else self.projected(source)

    def joined_groups(self) -> Query:
        """Return the join of two summaries, such as revenue and target by country."""
        level = self.draw.choice(["country", "country", "city", "qty", "day"])
        sides = []
        for alias in "ab":
            source, name = self.sales(plain=True), f"{alias}_value"
            key = Column(source.columns[level], "k")
            value = Column(self.aggregate("number", source), name)
            if alias == "b" and level == "country" and self.chance(0.6):
                source = Source(sql("targets"), {"country": sql("country", type="text")})
                key, value = Column(source.columns[level], "k"), Column(sql("sum(target)", type="num"), name)
            query = self.select(source, [key, value], self.where(source), " GROUP BY 1")
            sides.append((sql("(", query.text, f") {alias}"), value.refer(f"{alias}.{name}")))
        join = self.draw.choice(["JOIN", "INNER JOIN", "LEFT JOIN", "LEFT OUTER JOIN", "RIGHT JOIN", "FULL JOIN"])
        null_safe = [] if join == "FULL JOIN" else ["ON a.k IS NOT DISTINCT FROM b.k"]
        on = self.draw.choice(["ON a.k = b.k", "USING (k)", *null_safe])
        shared = sql("k" if "USING" in on else self.draw.choice(["a.k", "coalesce(a.k, b.k)"]), type=LEVELS[level])
        text = sql(sides[0][0], f" {join} ", sides[1][0], f" {on}", rule="join of groups")
        return self.projected(Source(text, {"k": shared, "a": sides[0][1], "b": sides[1][1]}))

    def union(self) -> Query:
        kind, branches = self.draw.choice(["text", "text", "int", "date", "time"]), []
        tags = object(), object()
        for _ in range(2):
            source = self.sales(plain=True)
            total = kind == "text" and self.chance(0.3)
            key = sql("'Total'", type="text") if total else self.expression(kind, source.scope, 1)
            columns = [Column(key, "k", tags[0]), Column(self.aggregate("number", source), "v", tags[1])]
            group = "" if total else optional(" GROUP BY ", columns[0].position, tag=tags[0])
            branches.append(self.select(source, columns, self.where(source), group).round_columns())
        word = self.draw.choice(["UNION ALL", "UNION ALL", "UNION ALL", "UNION", "UNION", "EXCEPT", "INTERSECT"])
        return Query([branches[0].text, sql(f" {word} ", rule=word), branches[1].text], branches[0].columns)

    def largest_groups(self) -> Query:
        """Return groups among the largest members, as Tableau and Superset ask for them."""
        source, names = self.table("s"), self.draw.sample(["country", "city", "product"], self.draw.choice([1, 1, 2]))
        keys = ", ".join(f"{name} AS top_{name}" for name in names)
        equals = self.draw.choice(["=", "=", "IS NOT DISTINCT FROM"])
        on = " AND ".join(f"s.{name} {equals} top_{name}" for name in names)
        order = f"GROUP BY {', '.join(names)} ORDER BY sum(revenue) DESC, {', '.join(names)} LIMIT 3"
        join = sql(f" JOIN (SELECT {keys} FROM sales {order}) top ON {on}", rule="join of the largest")
        return self.grouped(replace(source, text=sql(source.text, join)))

    def joined_rows(self) -> Query:
        """Return groups of rows that are joined first: with a summary, a list, or the rows of another cube."""
        source = self.table("s", self.draw.choice(["sales", "sales", "(SELECT * FROM sales WHERE qty <> 3)"]))
        other, on, columns = self.draw.choice(JOINED)
        join = self.draw.choice(["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"])
        text = sql(source.text, f" {join} {other} ON {on}", rule="join of rows")
        offered = source.columns | {name: sql(f"o.{name}", type=kind) for name, kind in columns.items()}
        joined = Source(text, offered)
        key = self.key(joined, 1)
        total = self.fill(self.pick(OF_JOINED), "num", joined.scope, 0, **source.measures)
        values = [self.column(each) for each in (total, self.aggregate("number", joined))]
        return self.select(joined, [key, *values], self.where(joined), self.group_by([key], sets=False, named=True))

    def with_lookup(self) -> Query:
        """Return groups that are labelled from a list of values."""
        source = self.sales(plain=True)
        columns = [Column(source.columns["country"], "code"), Column(self.aggregate("number", source), "amount")]
        groups = self.select(source, columns, self.where(source), " GROUP BY 1")
        values = "(VALUES ('AT', 'Europe', 1.1), ('NO', 'Europe', 0.09), ('US', 'America', 1)) v (code, area, rate)"
        text = sql("(", groups.text, f") g {self.draw.choice(['', 'LEFT '])}JOIN {values} USING (code)", rule="VALUES")
        offered = {
            "area": sql("area", type="text"),
            "rate": sql("rate", type="num"),
            "amount": columns[1].refer("amount"),
        }
        return self.grouped(Source(text, offered))

    def calendar(self) -> Query:
        """Return a series of months in which those without rows are filled."""
        source = self.sales(plain=True)
        month = sql("date_trunc('month', ", source.columns["day"], ")::date")
        columns = [Column(month, "month"), Column(self.aggregate("number", source), "amount")]
        groups = self.select(source, columns, self.where(source), " GROUP BY 1")
        months = "generate_series(DATE '2023-10-01', DATE '2024-12-01', INTERVAL '1 month') AS m (first)"
        text = sql(f"{months} LEFT JOIN (", groups.text, ") g ON g.month = m.first::date", rule="generate_series")
        offered = {"first": sql("m.first", type="tstz"), "amount": columns[1].refer("amount")}
        return self.projected(Source(text, offered))

    def without_table(self) -> Query:
        scope = Scope()
        for kind in dict.fromkeys(LEVELS.values()):
            scope.add(kind, lambda kind=kind: self.constant(kind))
        columns = [self.column(self.expression("shown", scope, 2)) for _ in range(2)]
        return Query(["SELECT ", self.select_list(columns, named=self.chance(0.5))], columns)

    def table(self, alias: str = "", text: str = "sales") -> Source:
        quote = '"' if self.chance(0.2) else ""
        before = f"{quote}{alias}{quote}." if alias else ""
        return Source(
            sql(f"{text} {alias}" if alias not in ("", "sales") else text),
            {name: sql(f"{before}{quote}{name}{quote}", type=kind) for name, kind in LEVELS.items()},
            {name: sql(f"{before}{quote}{name}{quote}") for name in MEASURES},
        )

    def sales(self, *, plain: bool = False) -> Source:
        """Return the rows of `sales`: the table, or a subquery that filters them and computes columns."""
        source = self.table(self.draw.choice(["", "", "", "s", "sales"]), self.draw.choice(["sales", "public.sales"]))
        if plain or self.chance(0.8):
            return source
        # A computed column may take the name of a level.
        names = self.draw.sample(["label", "bucket", "city", "qty"], 2)
        computed = [Column(self.expression("any", source.scope, 1), name) for name in names]
        kept = [Column(value, name) for name, value in (source.columns | source.measures).items() if name not in names]
        if self.chance(0.4):
            inner = Query(["SELECT * FROM ", source.text, self.where(source)], kept)
            inner.columns += [Column(source.columns[name], name) for name in names if name in LEVELS]
            outer = self.subquery(inner, may_rename=False)
        else:
            outer = self.subquery(self.select(source, [*computed, *kept], self.where(source)))
        measures = {name: outer.columns.pop(name) for name in MEASURES}
        return replace(outer, measures=measures)

    def subquery(self, query: Query, *, may_rename: bool = True) -> Source:
        """Return a query as a subquery or a CTE, which may rename its columns."""
        alias, rename = f"t{next(self._numbers)}", may_rename and self.chance(0.15)
        names = {each.name: f"{each.name}_" if rename else each.name for each in query.columns}
        entries = [optional(names[each.name], tag=each.tag) for each in query.columns]
        header = sql(" (", listed(entries), ")", rule="column list") if rename else ""
        before = self.draw.choice(["", f"{alias}."])
        columns = {each.name: each.refer(before + names[each.name]) for each in query.columns}
        if self.chance(0.5):
            return Source(sql("(", query.text, f") AS {alias}", header, rule="subquery"), columns)
        return Source(sql(alias), columns, prefix=sql(f"WITH {alias}", header, " AS (", query.text, ") ", rule="WITH"))

    def grouped(self, source: Source, *, least_keys: int = 0, named: bool = True) -> Query:
        count = max(least_keys, self.draw.choice([0, 1, 1, 1, 2]))
        keys = [self.key(source, self.draw.choice([0, 1, 2])) for _ in range(count)]
        scope = Scope()
        for kind in ("int", "num", "num", "float"):
            scope.add(kind, lambda kind=kind: self.aggregate(kind, source))
        if self.chance(0.3):
            kind = self.choose_type(self.draw.choice(["time", "text"]), source.scope)
            scope.add(kind, lambda: self.fill("{min|max}({same})", kind, source.scope, 0))
        values = [
            self.expression("shown", scope, self.draw.choice([0, 0, 1, 2])) for _ in range(self.draw.randint(1, 2))
        ]
        # PostgreSQL before 18 does not sort by a constant, even where a grouping set turns it into null.
        sets = bool(keys) and self.chance(0.06) and not any(map(source.is_constant, keys))
        if sets and self.chance(0.5):
            values.append(sql("grouping(", keys[0].value, ")", type="int", rule="grouping"))
        if keys and not sets and self.chance(0.2):
            values.append(self.window(self.aggregate("exact", source), keys))
        if self.chance(0.03):
            total = self.draw.choice(["sum(revenue)", "count(*)"])
            template = f"({{num}} / (SELECT {total} FROM sales))"
            values.append(self.fill(template, "num", scope, 0))
        if source.measures and self.chance(0.01):
            values.append(self.fill(self.draw.choice(["bool_or({bool})", "bool_and({bool})"]), "bool", source.scope, 0))
        if self.chance(0.005):
            text = self.expression("text", source.scope, 0)
            values.append(
                sql("string_agg(DISTINCT ", text, ", ', ' ORDER BY ", text, ")", type="text", rule="string_agg")
            )
        having = optional(" HAVING ", self.expression("bool", scope, 1), rule="HAVING") if self.chance(0.15) else ""
        columns = [*keys, *map(self.column, values)]
        group = self.group_by(keys, sets=sets, named=named)
        return self.select(source, columns, self.where(source), group, having, named=named)

    def group_by(self, keys: list[Column], *, sets: bool, named: bool) -> Fragment | str:
        if not keys:
            return ""
        style = "value" if sets else self.draw.choice(["value", "position", "position", "name" if named else "value"])
        entries = listed([optional(getattr(key, style), tag=key.tag) for key in keys])
        if not sets:
            return optional(" GROUP BY ", entries)
        start, end = self.draw.choice(
            [("ROLLUP (", ")"), ("ROLLUP (", ")"), ("CUBE (", ")"), ("GROUPING SETS (", ", ())")]
        )
        return optional(" GROUP BY ", start, entries, end, rule=start.rstrip(" ("))

    def aggregate(self, name: str, source: Source) -> Fragment:
        kind = self.choose_type(name, Scope())
        if source.measures and self.chance(0.08):
            measure, aggregate = {
                "int": ("customers", "count(DISTINCT {})"), "num": ("revenue", "sum({})"),
                "float": ("rating", "avg({})"),
            }[kind]  # fmt: skip
            column = str(source.measures[measure].parts[0])
            # Inside coalesce, the column has the same name on both servers.
            call = Fragment((f"MEASURE({column})",), role="measure", value=aggregate.format(column))
            return Fragment(("coalesce(", call, ")"), kind, "MEASURE", is_inexact=kind == "float")
        condition: Fragment | str = ""
        if self.chance(0.12):
            condition = optional(" FILTER (WHERE ", self.expression("bool", source.scope, 1), ")", rule="FILTER")
        template = self.pick((OF_MEASURES if source.measures else OF_COLUMNS)[kind])
        depth = self.draw.choice([0, 0, 0, 1])
        return self.fill(template, kind, source.scope, depth, filter=sql(condition), **source.measures)

    def window(self, value: Fragment, keys: list[Column]) -> Fragment:
        """Return a window function over rows that the keys tell apart."""
        kind, _, template = self.pick(WINDOWS).partition(":")
        partition = optional("PARTITION BY ", keys[0].value) if len(keys) > 1 and self.chance(0.6) else sql()
        order = sql(*itertools.chain.from_iterable((", ", key.value) for key in keys))
        given = {"partition": partition, "keys": sql(*order.parts[1:]), "frame": sql(self.draw.choice(FRAMES))}
        return self.fill(template, kind, Scope(), 0, value=value, **given)

    def projected(self, source: Source) -> Query:
        columns = [self.column(self.expression("shown", source.scope, 2)) for _ in range(self.draw.randint(1, 3))]
        if source.scope.has("exact") and self.chance(0.3):
            # Rows that are equal in every column can take each other's place.
            keys = [Column(sql(*round_inexact(each).parts), "") for each in source.columns.values()]
            columns.append(self.column(self.window(self.expression("exact", source.scope, 0), keys)))
        return self.select(source, columns, self.where(source))

    def where(self, source: Source) -> Fragment | str:
        conditions = [self.condition(source) for _ in range(self.draw.choice([0, 0, 1, 1, 2]))]
        return optional(" WHERE ", listed([optional(each) for each in conditions], " AND ")) if conditions else ""

    def condition(self, source: Source) -> Fragment:
        if source.measures and self.chance(0.003):
            return sql(source.measures["revenue"], " > 100", type="bool", rule="measure of single rows")
        if source.measures and self.chance(0.1):
            name = self.draw.choice(["country", "product", "price", "day"])
            inner = self.expression("bool", self.table().scope, 1)
            given = {"level": source.columns[name], "name": sql(name), "country": source.columns["country"]}
            return self.fill(self.pick(SUBQUERY_CONDITIONS), "bool", source.scope, 0, inner=inner, **given)
        return self.expression("bool", source.scope, self.draw.choice([1, 1, 2]))

    def ordered(self, query: Query) -> Query:
        query, keys = query.round_columns(), []
        for column in self.draw.sample(query.columns, len(query.columns)):
            direction = self.draw.choice(["", "", " ASC", " DESC", " DESC", " DESC NULLS LAST", " NULLS FIRST"])
            keys.append(optional(column.position, direction, tag=column.tag))
        limits = [" LIMIT 1", " LIMIT 5", " LIMIT 10", " LIMIT 3 OFFSET 2", " FETCH FIRST 4 ROWS ONLY", " LIMIT 1000"]
        limit = optional(self.draw.choice(limits), rule="LIMIT") if self.chance(0.5) else ""
        order = Fragment((" ORDER BY ", listed(keys), limit), tag=object(), role="order", rule="ORDER BY")
        return Query([*query.parts, order], query.columns)

    def select(
        self,
        source: Source,
        columns: list[Column],
        *clauses: Fragment | str,
        modifier: Fragment | str = "",
        named: bool = True,
    ) -> Query:
        entries = self.select_list(columns, named=named)
        return Query([source.prefix, "SELECT ", modifier, entries, " FROM ", source.text, *clauses], columns)

    def select_list(self, columns: list[Column], *, named: bool) -> Fragment:
        entries = [optional(each.value, f" AS {each.name}" if named else "", tag=each.tag) for each in columns]
        return listed(entries, role="columns")

    def key(self, source: Source, depth: int) -> Column:
        return self.column(round_inexact(self.expression("shown", source.scope, depth)))

    def column(self, value: Fragment) -> Column:
        return Column(value, f"c{next(self._numbers)}")
