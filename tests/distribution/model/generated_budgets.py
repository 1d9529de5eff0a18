"""Cubes with sales by day, calls by timestamp and a budget by week, month or quarter, and queries along their time."""

import json
import random
from dataclasses import dataclass
from datetime import date, timedelta

from app_framework.olap import CubeQuery, Manager
from app_framework.security import Principal
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from tests.distribution.configured_node import ROOMS

DAYS = [date(2022, 6, 27) + timedelta(number) for number in range(1650)]
MEASURES = {  # a sum, a count and a distinct count
    "sales": ("sold", "orders", "buyers"),
    "calls": ("minutes", "talks", "callers"),
    "budget": ("target", "plans", "planners"),
}
EXTENTS = {  # no table but the budget ends with a period
    "long budget": {
        "sales": (date(2024, 2, 7), date(2025, 2, 11)),
        "calls": (date(2024, 4, 3), date(2025, 5, 20)),
        "budget": (date(2023, 10, 1), date(2026, 3, 1)),
    },
    "short budget": {
        "sales": (date(2023, 11, 20), date(2025, 8, 14)),
        "calls": (date(2024, 3, 5), date(2025, 1, 17)),
        "budget": (date(2024, 4, 1), date(2025, 2, 1)),
    },
}
WITHOUT_ROWS = {"sales": {(2024, 5), (2024, 9), (2024, 10)}, "calls": {(2024, 9)}, "budget": {(2024, 7)}}
ONE_PERIOD = {"week": "P7D", "month": "P1M", "quarter": "P3M"}
THREE_PERIODS = {"week": "P21D", "month": "P3M", "quarter": "P9M", "date": "P45D"}
FISCAL = "({} + INTERVAL 6 MONTH)"
EXPRESSIONS = {
    "columns": {"year": "year({})", "quarter": "quarter({})", "month": "month({})"},
    "ISO weeks": {"year": "isoyear({})", "week": "week({})"},
    "fiscal columns": {"year": f"year{FISCAL}", "quarter": f"quarter{FISCAL}", "month": f"month{FISCAL}"},
    "months from July": {"year": f"year{FISCAL}", "month": "month({})"},
    "table": {"year": "days.cy", "quarter": "days.cq", "month": "days.cm"},
    "fiscal table": {"year": "days.fy", "quarter": "days.fq", "month": "days.fm"},
}


@dataclass(frozen=True)
class Whole:
    """A cube with three parts."""

    name: str
    calendar: str
    period: str  # of the budget
    extent: str
    is_budget_first: bool
    is_declared: bool = True  # whether the parts name their calendar table

    def part(self, table):
        return f"{self.name}_{table}"

    def list_levels(self, table):
        return ["year", self.period] if table == "budget" else ["year", self.period, "date"]

    def find_members(self, day):
        """Return the year and the period of a day."""
        if self.period == "week":
            return tuple(day.isocalendar())[:2]
        year, month = _shift(day) if self.is_fiscal else (day.year, day.month)
        if self.calendar == "months from July":
            return year, day.month
        return year, month if self.period == "month" else (month + 2) // 3

    @property
    def is_fiscal(self):
        return self.calendar not in ("columns", "ISO weeks", "table")


WHOLES = [
    Whole("a", "columns", "month", "long budget", False),
    Whole("b", "columns", "quarter", "short budget", True),
    Whole("c", "ISO weeks", "week", "long budget", True),
    Whole("d", "fiscal columns", "month", "long budget", True),
    Whole("e", "months from July", "month", "short budget", False),
    Whole("f", "table", "month", "long budget", True),
    Whole("g", "fiscal table", "month", "short budget", False),
    Whole("h", "fiscal table", "quarter", "long budget", False),
]


def _shift(day):
    year, month = divmod(day.year * 12 + day.month + 5, 12)
    return year, month + 1


def _write_days():
    lines = ["key,day,cy,cq,cm,fy,fq,fm"]
    for day in DAYS:
        members = [f"{year},{(month + 2) // 3},{month}" for year, month in ((day.year, day.month), _shift(day))]
        lines.append(f"{day:%Y%m%d},{day},{','.join(members)}")
    return "\n".join(lines)


def _write_facts(whole, table):
    chance = random.Random(f"{table} {whole.extent}")
    first, last = EXTENTS[whole.extent][table]
    lines = ["key,booked,shop,person,amount"]
    for day in DAYS:
        if not first <= day <= last or (day.year, day.month) in WITHOUT_ROWS[table]:
            continue
        for shop in ("north", "south"):
            if table == "budget":
                has_row = whole.find_members(day) != whole.find_members(day - timedelta(1))
            else:
                has_row = chance.random() < 0.1 or (day in (first, last) and shop == "north")
            booked = f"{day} {chance.randrange(24):02}:30:00" if table == "calls" else day
            if has_row:
                lines.append(f"{day:%Y%m%d},{booked},{shop},{chance.randrange(9)},{chance.randrange(1, 1000)}")
    return "\n".join(lines)


def _define_part(whole, table):
    has_table = "table" in whole.calendar
    expressions = EXPRESSIONS[whole.calendar] | {"date": "days.day" if has_table else "CAST({} AS DATE)"}
    levels = {name: expressions[name].format("booked") for name in whole.list_levels(table)}
    kinds = ({"sum": "amount"}, {"count": "*"}, {"count_distinct": "person"})
    measures = dict(zip(MEASURES[table], kinds, strict=True))
    part = {"base": whole.part(table), "dimensions": {"Time": {"levels": levels}}, "measures": measures}
    return part | {"calendars": ["days"]} if has_table and whole.is_declared else part


def prepare(folder, wholes=WHOLES, measures=lambda whole: {}):
    """Return the runner of a node with some wholes. The group `south` reads only the rows of this shop."""
    (folder / "days.csv").write_text(_write_days())
    tables = {"days": {"source": {"csv": "days.csv"}, "key": "key"}}
    references = []
    cubes = {}
    rules = []
    for whole in wholes:
        for table in MEASURES:
            name = whole.part(table)
            (folder / f"{name}.csv").write_text(_write_facts(whole, table))
            tables[name] = {"source": {"csv": f"{name}.csv"}}
            if "table" in whole.calendar:
                references.append(f"{name}.key -> days.key")
        order = sorted(MEASURES, reverse=not whole.is_budget_first)
        parts = {whole.part(table): _define_part(whole, table) for table in order}
        cubes[whole.name] = {"dimensions": {"Shop": ["shop"]}, "parts": parts, "measures": measures(whole)}
        rules.append({"cube": whole.name, "groups": ["staff"]})
        rules.append({"cube": whole.name, "groups": ["south"], "where": {"shop": "south"}})
    return _write_settings(folder, {"tables": tables, "references": references}, cubes, rules)


def prepare_whole(folder, files, parts):
    """Return the runner of a node with the whole `shop`, given the texts of its tables."""
    for name, text in files.items():
        (folder / f"{name}.csv").write_text(text)
    tables = {name: {"source": {"csv": f"{name}.csv"}} for name in files}
    return _write_settings(folder, {"tables": tables}, {"shop": {"parts": parts}}, [{"cube": "shop", "groups": "*"}])


def _write_settings(folder, database, cubes, rules):
    settings = {
        "database": database,
        "schemas": {"Shops": {"cubes": cubes}},
        "security": {"users": {"u": {"password": "a long password", "roles": ["reader"]}}, "cube-rules": rules},
    }
    (folder / "application.yml").write_text(json.dumps(settings))
    return ContextRunner([*ROOMS, SecurityAutoConfiguration]).directory(folder)


def read_cells(node, cube, measures, levels=(), group="staff", **more):
    """Return the values of the cells by their members. No member is null, so null stands for a total."""
    cubes = node[Manager].seen_by(Principal.of("u", ["reader"], [group])).cubes
    rows = cubes[cube].query_sync(CubeQuery(measures, levels, **more)).rows
    cells = {}
    for row in rows:
        values = row[len(levels) :][: len(measures)]
        cells[tuple(row[: len(levels)])] = tuple(value and round(float(value), 6) for value in values)
    return cells


def list_measures(of, level, period):
    """Return definitions of a measure `x` along a level, by their kind."""
    window = THREE_PERIODS[level]
    step = ONE_PERIOD[period]
    year = "P364D" if period == "week" else "P1Y"
    to_date = {"cumulative": of, "level": level, "partition": "year"}
    closing = {"closing": of, "level": level}
    plain = {
        "running total": {"cumulative": of, "level": level},
        "year to date": to_date,
        "window": {"cumulative": of, "level": level, "window": window},
        "window ahead": {"cumulative": of, "level": level, "window": [0, window]},
        "mean in a window": {"cumulative": of, "level": level, "window": window, "aggregate": "avg"},
        "closing": closing,
        "closing per shop": closing | {"per": ["shop"]},
        "opening": {"opening": of, "level": level},
        "period before": {"date_shift": of, "level": level, "by": step},
        "period after": {"date_shift": of, "level": level, "by": f"-{step}"},
        "year before": {"date_shift": of, "level": level, "by": year},
        "year before by members": {"date_shift": of, "level": level, "by": {"year": 1}},
        "counted window": {"cumulative": of, "level": level, "window": [-2, 0]},
        "shift": {"shift": of, "level": level},
    }
    nested = {
        "last year to date": (to_date, {"date_shift": "y", "level": level, "by": year}),
        "next balance": (closing, {"date_shift": "y", "level": level, "by": f"-{step}"}),
        "mean balance": (closing, {"cumulative": "y", "level": level, "window": window, "aggregate": "avg"}),
    }
    return {kind: {"x": body} for kind, body in plain.items()} | {
        kind: {"y": inner, "x": outer} for kind, (inner, outer) in nested.items()
    }


def draw_query(chance, whole):
    """Return the levels, filters and totals of a query, and the group that asks it."""
    periods = ["year", whole.period]
    year, member = whole.find_members(chance.choice([date(2025, 2, 1), date(2025, 4, 1), date(2024, 9, 1)]))
    levels = chance.choice([periods, periods, periods, ["year"], ["shop", *periods], ["shop"], [*periods, "date"]])
    filters = [
        {"year": year},
        {"year": year, whole.period: {"from": member}},
        {"shop": "south"},
        {"year": [2025, 2026]},
    ]
    query = {
        "levels": levels,
        "where": chance.choice([{}, {}, *filters]),
        "totals": chance.choice(["none", "all", "grand"]),
        "group": chance.choice(["staff", "staff", "south"]),
    }
    if "shop" not in levels and chance.random() < 0.2:
        query["all_members"] = levels
    return query
