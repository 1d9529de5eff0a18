"""Each shape as a request to a cube, and as the SQL that the original benchmark would send."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from app_framework.olap import CubeDefinition, CubeQuery, Drillthrough
from benchmarks.shapes.data import GROUPS, PAGE_VIEWS

EXPRESSIONS = {
    "minute_of_hour": "minute(seen_at)",
    "minute": "date_trunc('minute', seen_at)",
    "host": r"regexp_replace(referrer, '^https?://(?:www\.)?([^/]+)/.*$', '\1')",
    "came_from": "case when search_engine = 0 and campaign = 0 then referrer else '' end",
    **{f"address_{number}": f"address - {number}" for number in (1, 2, 3)},
}
"""The levels of the page views that are not columns."""
PATTERNS = {
    "on_portal": "url like '%portal%'",
    "titled_portal": "title like '%Portal%'",
    "below_portal": "url like '%.portal.%'",
}
"""The levels that a query defines for itself, to filter by them."""
WIDTHS = [f"width_{number}" for number in range(90)]
AGGREGATIONS: Mapping[str, Mapping[str, tuple[str, str]]] = {
    PAGE_VIEWS: {
        "n": ("count", "*"),
        "campaigns": ("sum", "campaign"),
        "refreshes": ("sum", "is_refresh"),
        "users": ("count_distinct", "user_id"),
        "phrases": ("count_distinct", "phrase"),
        **{f"avg_{column}": ("avg", column) for column in ("width", "user_id")},
        **{f"{column}_length": ("avg", f"length({column})") for column in ("url", "referrer")},
        **{f"min_{column}": ("min", column) for column in ("seen_on", "url", "title", "referrer")},
        "max_seen_on": ("max", "seen_on"),
        **{name: ("sum", f"width + {number}") for number, name in enumerate(WIDTHS)},
    },
    GROUPS: {
        "n": ("count", "*"),
        **{
            f"{function}_{column}": (function, column)
            for function in ("sum", "avg", "min", "max", "median", "stddev")
            for column in ("v1", "v2", "v3")
        },
        **{f"sum_{a}_{b}": ("sum", f"{a} * {b}") for a, b in (("v1", "v1"), ("v1", "v2"), ("v2", "v2"))},
    },
}
FORMULAS = {
    "spread": ("max_v1 - min_v2", "max(v1) - min(v2)"),
    "determination": (
        "pow(n * sum_v1_v2 - sum_v1 * sum_v2, 2) / (n * sum_v1_v1 - pow(sum_v1, 2)) / (n * sum_v2_v2 - pow(sum_v2, 2))",
        "nullif(pow(corr(v1, v2), 2), 'NaN')",
    ),
}
"""The other measures of the groups: the formula of the cube, and the SQL."""

Filters = Mapping[str, object]
"""By level: a member, a list of members, a tuple with the ends of a range, or `Not` a member."""


@dataclass(frozen=True, slots=True)
class Not:
    """A filter that excludes one member."""

    member: object


@dataclass(frozen=True, slots=True)
class Shape:
    """A request to a cube, with its SQL."""

    table: str
    request: CubeQuery | Drillthrough
    sql: str
    """The statement that is timed. Like the original, it may leave the order of some rows open."""
    expected: str
    """The statement that gives exactly the rows of the cube."""


@dataclass(frozen=True, slots=True)
class _Grouping:
    measures: str
    levels: str = ""
    where: Filters = field(default_factory=dict)
    largest: str = ""
    """The measure by which the ten largest rows are chosen, or `limit` rows."""
    limit: int | None = None
    offset: int = 0
    rows_above: int = 0
    is_sorted: bool = False
    """Whether the original sorts by its levels."""

    def over(self, table: str) -> Shape:
        measures = self.measures.split()
        levels = self.levels.split()
        limit = self.limit or (10 if self.largest else None)
        query = CubeQuery(
            measures,
            levels,
            where=_write_filters(self.where),
            define=_define_patterns(self.where),
            having={"n": {"above": self.rows_above}} if self.rows_above else {},
            order=[{"by": self.largest, "descending": True}] if self.largest else [],
            limit=limit,
            offset=self.offset,
            timeout="5m",
        )
        columns = [f"{EXPRESSIONS.get(level, level)} AS {level}" for level in levels]
        columns += [f"{_write_aggregation(table, measure)} AS {measure}" for measure in measures]
        sql = f"SELECT {', '.join(columns)} FROM {table}{_write_conditions(self.where)}"
        sql += f" GROUP BY {', '.join(str(place + 1) for place in range(len(levels)))}" if levels else ""
        sql += f" HAVING count(*) > {self.rows_above}" if self.rows_above else ""
        first = [f"{self.largest} DESC"] if self.largest else []
        timed = _write_end(levels if self.is_sorted else first, limit, self.offset)
        return Shape(table, query, sql + timed, sql + _write_end([*first, *levels], limit, self.offset))


def define_cube(table: str, columns: Sequence[str]) -> CubeDefinition:
    """Return the cube over a table. Every column is a level, and no aggregate helps."""
    levels = {column: column for column in columns} | (EXPRESSIONS if table == PAGE_VIEWS else {})
    measures = {name: {function: argument} for name, (function, argument) in AGGREGATIONS[table].items()}
    if table == GROUPS:
        measures |= {name: {"formula": formula} for name, (formula, _) in FORMULAS.items()}
    dimensions = {f"By {name}": {"levels": {name: sql}} for name, sql in levels.items()}
    return CubeDefinition.of(table, base=table, dimensions=dimensions, measures=measures, aggregates="none")


def list_clickbench_shapes(rows: int, user_id: int, url_id: int) -> Mapping[str, Shape]:
    """Return the shapes by their numbers in ClickBench, given the ids of a rare user and of a frequent page."""
    searched = {"phrase": Not("")}
    usual = "n refreshes avg_width"
    site: Filters = {"site": 0, "seen_on": ("2024-07-01", "2024-07-31"), "is_refresh": 0}
    counted: Filters = {**site, "is_uncounted": 0}
    shapes: Sequence[_Grouping | Shape | None] = (
        _Grouping("n"),
        _Grouping("n", where={"campaign": Not(0)}),
        _Grouping("campaigns n avg_width"),
        _Grouping("avg_user_id"),
        _Grouping("users"),
        _Grouping("phrases"),
        _Grouping("min_seen_on max_seen_on"),
        _Grouping("n", "campaign", {"campaign": Not(0)}, "n", limit=100),
        _Grouping("users", "region", largest="users"),
        _Grouping("campaigns n avg_width users", "region", largest="n"),
        _Grouping("users", "phone_model", {"phone_model": Not("")}, "users"),
        _Grouping("users", "phone phone_model", {"phone_model": Not("")}, "users"),
        _Grouping("n", "phrase", searched, "n"),
        _Grouping("users", "phrase", searched, "users"),
        _Grouping("n", "search_engine phrase", searched, "n"),
        _Grouping("n", "user_id", largest="n"),
        _Grouping("n", "user_id phrase", largest="n"),
        _Grouping("n", "user_id phrase", limit=10),
        _Grouping("n", "user_id minute_of_hour phrase", largest="n"),
        _Grouping("n", "user_id", {"user_id": user_id}),
        _Grouping("n", where={"on_portal": True}),
        _Grouping("min_url n", "phrase", {"on_portal": True, **searched}, "n"),
        _Grouping(
            "min_url min_title n users", "phrase", {"titled_portal": True, "below_portal": False, **searched}, "n"
        ),
        _list_first_rows("", {"on_portal": True}, "seen_at"),
        _list_first_rows("phrase", searched, "seen_at"),
        _list_first_rows("phrase", searched, "phrase"),
        _list_first_rows("phrase", searched, "seen_at phrase"),
        _Grouping("url_length n", "site", {"url": Not("")}, "url_length", 25, rows_above=rows // 1000),
        _Grouping(
            "referrer_length n min_referrer",
            "host",
            {"referrer": Not("")},
            "referrer_length",
            25,
            rows_above=rows // 1000,
        ),
        _Grouping(" ".join(WIDTHS)),
        _Grouping(usual, "search_engine address", searched, "n"),
        _Grouping(usual, "view_id address", searched, "n"),
        _Grouping(usual, "view_id address", largest="n"),
        _Grouping("n", "url", largest="n"),
        None,  # the one before, also grouped by a constant, which cannot be a level
        _Grouping("n", "address address_1 address_2 address_3", largest="n"),
        _Grouping("n", "url", {**counted, "url": Not("")}, "n"),
        _Grouping("n", "title", {**counted, "title": Not("")}, "n"),
        _Grouping("n", "url", {**site, "is_link": Not(0), "is_download": 0}, "n", offset=1000),
        _Grouping("n", "source search_engine campaign came_from url", site, "n", offset=1000),
        _Grouping("n", "url_id seen_on", {**site, "source": [-1, 6], "referrer_id": 0}, "n", offset=100),
        _Grouping("n", "width height", {**counted, "url_id": url_id}, "n", offset=1000),
        _Grouping(
            "n", "minute", {**counted, "seen_on": ("2024-07-14", "2024-07-15")}, limit=10, offset=1000, is_sorted=True
        ),
    )
    return {
        f"ClickBench {number}": shape if isinstance(shape, Shape) else shape.over(PAGE_VIEWS)
        for number, shape in enumerate(shapes)
        if shape is not None
    }


def list_h2oai_shapes() -> Mapping[str, Shape]:
    """Return the ten shapes by their numbers in the group-by benchmark."""
    shapes = [
        _Grouping(measures, levels).over(GROUPS)
        for measures, levels in (
            ("sum_v1", "id1"),
            ("sum_v1", "id1 id2"),
            ("sum_v1 avg_v3", "id3"),
            ("avg_v1 avg_v2 avg_v3", "id4"),
            ("sum_v1 sum_v2 sum_v3", "id6"),
            ("median_v3 stddev_v3", "id4 id5"),
            ("spread", "id3"),
            ("determination", "id2 id4"),
            ("sum_v3 n", "id1 id2 id3 id4 id5 id6"),
        )
    ]
    largest = "QUALIFY row_number() OVER (PARTITION BY id6 ORDER BY v3 DESC) <= 2"
    two_of_each = Shape(
        GROUPS,
        CubeQuery(["n"], ["id6", "v3"], order=[{"by": "v3", "descending": True}], top={"count": 2, "per": ["id6"]}),
        f"SELECT id6, v3 FROM {GROUPS} {largest}",
        f"SELECT id6, v3, count(*) FROM {GROUPS} GROUP BY id6, v3 {largest} ORDER BY v3 DESC, id6",
    )
    shapes.insert(7, two_of_each)
    return {f"h2oai {number}": shape for number, shape in enumerate(shapes, start=1)}


def _list_first_rows(columns: str, where: Filters, order: str) -> Shape:
    """Return a drillthrough. The id of a row decides between equal values, so that the results can be compared."""
    keys = [*order.split(), "view_id"]
    request = Drillthrough(
        columns=columns.split(),
        where=_write_filters(where),
        define=_define_patterns(where),
        order=[{"by": key} for key in keys],
        limit=10,
    )
    sql = f"SELECT {columns or '*'} FROM {PAGE_VIEWS}{_write_conditions(where)}{_write_end(keys, 10, 0)}"
    return Shape(PAGE_VIEWS, request, sql, sql)


def _define_patterns(where: Filters) -> Mapping[str, Mapping[str, object]]:
    return {level: {"expression": PATTERNS[level]} for level in where if level in PATTERNS}


def _write_filters(where: Filters) -> Mapping[str, object]:
    def write(wanted: object) -> object:
        if isinstance(wanted, tuple):
            return {"from": wanted[0], "to": wanted[1]}
        return {"not": [wanted.member]} if isinstance(wanted, Not) else wanted

    return {level: write(wanted) for level, wanted in where.items()}


def _write_conditions(where: Filters) -> str:
    def write(level: str, wanted: object) -> str:
        if level in PATTERNS:
            return PATTERNS[level] if wanted else f"NOT {PATTERNS[level]}"
        if isinstance(wanted, tuple):
            return f"{level} BETWEEN {wanted[0]!r} AND {wanted[1]!r}"
        if isinstance(wanted, Not):
            return f"{level} <> {wanted.member!r}"
        return f"{level} IN {tuple(wanted)!r}" if isinstance(wanted, list) else f"{level} = {wanted!r}"

    return f" WHERE {' AND '.join(write(level, wanted) for level, wanted in where.items())}" if where else ""


def _write_aggregation(table: str, measure: str) -> str:
    if measure in FORMULAS:
        return FORMULAS[measure][1]
    function, argument = AGGREGATIONS[table][measure]
    return f"count(DISTINCT {argument})" if function == "count_distinct" else f"{function}({argument})"


def _write_end(order: Sequence[str], limit: int | None, offset: int) -> str:
    return (f" ORDER BY {', '.join(order)}" if order else "") + (f" LIMIT {limit} OFFSET {offset}" if limit else "")
