"""A model with every kind of measure and level, a sample of every calculation and filter, and their naive values.

Daily events stand beside a monthly budget. A value is naive SQL over the rows that plain Python has chosen.
"""

import csv
import random
from dataclasses import dataclass, field, replace
from datetime import date, timedelta
from functools import cache

import duckdb

from app_framework.olap.model.aggregation import AGGREGATIONS, COUNTS
from app_framework.verify import aggregations as naive

ACCOUNTS = {key: ("DE" if key % 3 else "FR", 3 * key + 1, 2 + key % 2) for key in range(1, 7)}  # country, seats, unit
UNITS = {1: (None, "all", 1), 2: (1, "east", 1), 3: (1, "west", -1)}  # parent, title, sign
LABELS = {1: ("beta", "trial"), 2: ("sso", "paid"), 3: ("vip", "paid")}
TAGS = {1: [1], 2: [1, 2], 3: [2, 3], 4: [3], 5: [1, 2, 3], 6: [2]}
DIMENSIONS = {
    "Account": ["account"],
    "Country": {"levels": {"country": {"column": "accounts.country", "order": {"descending": False}}}},
    "Label": {"through": "tags", "levels": ["labels.family", "labels.label"]},
    "Unit": {"tree": "accounts.units", "parent": "parent", "key": "unit", "name": "title", "sign": "sign", "levels": 2},
    "Version": {"levels": ["version"], "slicing": True, "default": "final"},
}
TIME = {"date": "day", "levels": {"year": {"part": "year"}, "month": {"part": "month"}}}
OF_EVENTS = {
    "Kind": {"levels": {"kind": {"expression": "lower(kind)"}}},
    "Time": TIME | {"levels": TIME["levels"] | {"date": {"part": "date"}}},
}
OF_MEASURES = {"Size": {"levels": {"size": {"per": ["account"], "of": "max_each"}}}}
LEVELS = {
    "account": lambda row: [row["account"]],
    "country": lambda row: [ACCOUNTS[row["account"]][0]],
    "label": lambda row: [LABELS[key][0] for key in TAGS[row["account"]]],
    "family": lambda row: [LABELS[key][1] for key in TAGS[row["account"]]],
    "unit_2": lambda row: [UNITS[ACCOUNTS[row["account"]][2]][1]],
    "version": lambda row: [row["version"]],
    "kind": lambda row: [row["kind"]],
    "month": lambda row: [row["day"].month],
    "date": lambda row: [row["day"].isoformat()],
    "size": lambda row: [ACCOUNTS[row["account"]][1]],
    "initial": lambda row: [row["kind"][0]],
}
"""The members that a row has of each level."""
DEFINED_LEVELS = {"initial": {"expression": "left(kind, 1)"}}
LACKED = {"kind": "kind", "date": "date", "initial": "kind"}
"""The levels that the budget lacks, each with the one that a hint names."""


@dataclass(frozen=True)
class Kind:
    """A measure with its naive SQL over `rows`, and over `joined`, which has each of their accounts once."""

    definition: dict
    sql: str
    table: str = "events"


def _list_aggregations():
    for name, aggregation in AGGREGATIONS.items():
        options = dict.fromkeys(aggregation.columns, "id") | dict.fromkeys(aggregation.fractions, 0.25)
        for suffix, column, source in (("plain", "amount", "rows"), ("each", "accounts.seats", "joined")):
            is_simple = not aggregation.columns and aggregation.factors == aggregation.power == 1
            if suffix == "each" and not is_simple:
                continue  # the start refuses it
            value = "*".join([column.removeprefix("accounts.")] * aggregation.factors * aggregation.power)
            written = [column] * aggregation.factors if aggregation.factors > 1 else column
            definition = {name: written, **options, **({"each": "accounts"} if suffix == "each" else {})}
            sql = naive.AGGREGATIONS[name].format(value, *options.values())
            yield f"{name}_{suffix}", Kind(definition, f"(SELECT {sql} FROM {source})")


MEASURES = dict(_list_aggregations())
MEASURES |= {
    "doubled": Kind({"formula": "2 * sum_plain"}, "(SELECT 2 * sum(amount) FROM rows)"),
    "per_seat": Kind(
        {"formula": "sum_plain / sum_each"}, "(SELECT sum(amount) FROM rows) / (SELECT sum(seats) FROM joined)"
    ),
    "editing": Kind(
        {"filter": "sum_each", "where": {"kind": "edit"}},
        "(SELECT sum(seats) FROM joined WHERE account IN (SELECT account FROM rows WHERE kind = 'edit'))",
    ),
    "peaks": Kind(
        {"per": ["account"], "aggregate": "sum", "of": "max_plain"},
        "(SELECT sum(peak) FROM (SELECT max(amount) AS peak FROM rows GROUP BY account))",
    ),
    "target": Kind({"sum": "amount"}, "(SELECT sum(amount) FROM rows)", "budget"),
    "plans": Kind({"count": "*"}, "(SELECT count(*) FROM rows)", "budget"),
}
FILTERS = {
    "in": ({"where": {"country": "DE"}}, lambda has: "DE" in has("country")),
    "not": ({"where": {"label": {"not": ["sso"]}}}, lambda has: has("label") != {"sso"}),
    "from": ({"where": {"account": {"from": 2}}}, lambda has: max(has("account")) >= 2),
    "above": ({"where": {"account": {"above": 2}}}, lambda has: max(has("account")) > 2),
    "to": ({"where": {"account": {"to": 5}}}, lambda has: max(has("account")) <= 5),
    "below": ({"where": {"account": {"below": 5}}}, lambda has: max(has("account")) < 5),
    "prefix": ({"where": {"kind": {"prefix": "e"}}}, lambda has: "edit" in has("kind")),
    "contains": ({"where": {"label": {"contains": "I"}}}, lambda has: "vip" in has("label")),
    "path": ({"where": {"Unit": {"path": [["all", "east"]]}}}, lambda has: "east" in has("unit_2")),
    "all": ({"where": {"label": {"all": ["sso", "vip"]}}}, lambda has: has("label") >= {"sso", "vip"}),
    "none": ({"where": {"family": {"none": ["trial"]}}}, lambda has: "trial" not in has("family")),
    "any": (
        {"any": [{"country": "FR"}, {"kind": "edit"}]},
        lambda has: "FR" in has("country") or "edit" in has("kind"),
    ),
    "defined": ({"where": {"initial": "e"}}, lambda has: "e" in has("initial")),
}
"""Filters that choose among facts whatever else a query shows. `not` also chooses among the cells of its bridge."""
OF_TIME = {
    "relative": (
        {"where": {"date": {"relative": "last 2 complete months as of 2025-04-10"}}},
        lambda has: has("month") != {1},
    ),
    "days": (
        {"where": {"Time": {"path": [[2025, 1], [2025, 2, "2025-02-03"]]}}},
        lambda has: has("month") == {1} or has("date") == {"2025-02-03"},
    ),
}
LACKED_IN_FILTERS = {"prefix": "kind", "any": "kind", "defined": "kind", "days": "date"}


@dataclass(frozen=True)
class Cell:
    """The rows that pass a filter and have some members."""

    business: Business
    name: str
    members: dict = field(default_factory=dict)
    passes: object = None
    days: tuple = (date.min, date.max)

    @property
    def rows(self):
        members = {"version": "final"} | self.members
        return [
            row
            for row in self.business.rows[MEASURES[self.name].table]
            if all(member in LEVELS[level](row) for level, member in members.items())
            and self.days[0] <= row["day"] <= self.days[1]
            and (self.passes is None or self.passes(lambda level, row=row: {*LEVELS[level](row)}))
        ]

    @property
    def value(self):
        return self.business.compute(self.name, tuple(row["id"] for row in self.rows))

    def at(self, **members):
        """Return the cell with other members. None rolls a level up."""
        return replace(self, members={k: v for k, v in (self.members | members).items() if v is not None})

    def split(self, level):
        """Return the cells with rows for the members of a level, in their order."""
        rows = self.business.rows["events"] if level == "version" else self.rows
        members = sorted({member for row in rows for member in LEVELS[level](row)})
        return {member: self.at(**{level: member}) for member in members}

    def list_values(self, level):
        return {member: value for member, cell in self.split(level).items() if (value := cell.value) is not None}

    def list_siblings(self, level):
        return self.at(**{level: None}).list_values(level)

    def find_last_day(self, until):
        """Return the last day up to a date on which the measure has a value anywhere in the cube."""
        version = self.members.get("version", "final")
        days = Cell(self.business, self.name, {"version": version}, days=(date.min, until)).list_values("date")
        return max((day for day, value in days.items() if value or not is_count(self.name)), default=None)


def is_count(name):
    return not {*COUNTS}.isdisjoint(MEASURES[name].definition)


def _end_of(month):
    return date(2025, month + 1, 1) - timedelta(1)


def _accumulate(cell, level):
    """Return the value over the rows of this member and of the earlier ones."""
    own = cell.members[level]
    passes = cell.passes or (lambda has: True)
    return replace(cell.at(**{level: None}), passes=lambda has: passes(has) and min(has(level)) <= own).value


def _close(cell, until):
    day = cell.find_last_day(until)
    return None if day is None else cell.at(month=None, date=day).value


def _shift(cell, level):
    if cell.value is None:
        return None
    earlier = [member for member in cell.at(**{level: None}).split(level) if member < cell.members[level]]
    values = (cell.at(**{level: member}).value for member in reversed(earlier))
    return next((value for value in values if value is not None), None)


def _roll_up(cell, level):
    return cell.value if level == "version" else cell.at(**{level: None}).value


def _divide(value, whole):
    return value / whole if value is not None and whole else None


def _find_extreme(values, choose):
    return min((member for member, value in values.items() if value == choose(values.values())), default=None)


def _rank(cell, level):
    return None if cell.value is None else 1 + sum(other > cell.value for other in cell.list_siblings(level).values())


def _add(values):
    return sum(values.values()) if values else None


ALONG_LEVELS = {
    "total": ({}, _roll_up),
    "share": ({}, lambda cell, level: _divide(cell.value, _roll_up(cell, level))),
    "parent_value": ({}, _roll_up),
    "parent_share": ({}, lambda cell, level: _divide(cell.value, _roll_up(cell, level))),
    "rank": ({}, _rank),
    "siblings": ({"hierarchy": "{hierarchy}", "aggregate": "sum"}, lambda cell, level: _add(cell.list_siblings(level))),
    "shift": ({"level": "{level}"}, _shift),
    "cumulative": ({"level": "{level}"}, _accumulate),
    "filter": ({"where": {"country": "DE"}}, lambda cell, _: cell.at(country="DE").value),
    "at": ({"members": {"country": "FR"}}, lambda cell, _: cell.at(country="FR").value),
    "per": (
        {"per": ["month"], "aggregate": "max"},
        lambda cell, _: max(cell.list_values("month").values(), default=None),
    ),
    "max_member": ({"level": "month"}, lambda cell, _: _find_extreme(cell.list_values("month"), max)),
    "min_member": ({"level": "month"}, lambda cell, _: _find_extreme(cell.list_values("month"), min)),
}
"""The options of calculations in a query by one level, and their values in a cell."""
ALONG_TIME = {
    "cumulative": (
        {"level": "date", "window": "P30D"},
        lambda cell, _: (
            replace(cell.at(month=None), days=((end := _end_of(cell.members["month"])) - timedelta(29), end)).value
        ),
    ),
    "closing": ({"level": "date"}, lambda cell, _: _close(cell, _end_of(cell.members["month"]))),
    "opening": ({"level": "date"}, lambda cell, _: _close(cell, _end_of(cell.members["month"] - 1))),
    "date_shift": ({"level": "date", "by": "P1M"}, lambda cell, _: cell.at(month=cell.members["month"] - 1).value),
}
"""The same in a query by month and one more level."""


class Business:
    def __init__(self, seed):
        chance = random.Random(seed)
        # The last day has rows of every kind, so that windows end with each month.
        days = [date(2025, month, day) for month in (1, 2, 3) for day in (3, 17, _end_of(month).day)]
        places = [(version, day) for version in ("draft", "final") for day in days for _ in range(4)]
        events = [
            (version, chance.choice([*ACCOUNTS]), day, chance.choice(["edit", "view"])) for version, day in places
        ]
        plans = [
            (version, key, date(2025, month, 1), "")
            for version in ("draft", "final")
            for key in ACCOUNTS
            for month in (1, 2, 3)
        ]
        names = ("version", "account", "day", "kind")
        self.rows = {
            table: [
                dict(zip(names, row, strict=True), id=key, amount=chance.randint(-2, 9) or 1)
                for key, row in enumerate(rows)
            ]
            for table, rows in (("events", events), ("budget", plans))
        }
        self._connection = duckdb.connect(config={"threads": 1})
        for table, rows in self.rows.items():
            self._connection.execute(f"CREATE TABLE {table} (id INT, account INT, kind TEXT, amount INT, seats INT)")
            values = [
                (row["id"], row["account"], row["kind"], row["amount"], ACCOUNTS[row["account"]][1]) for row in rows
            ]
            self._connection.execute(f"INSERT INTO {table} VALUES {', '.join(map(repr, values))}")
        self._compute_all = cache(self._compute_all)

    def close(self):
        self._connection.close()

    def compute(self, name, ids):
        return self._compute_all(MEASURES[name].table, ids)[name]

    def _compute_all(self, table, ids):
        own = {name: kind.sql for name, kind in MEASURES.items() if kind.table == table}
        rows = f"SELECT * FROM {table} WHERE id IN ({', '.join(map(str, (-1, *ids)))})"
        values = {}
        for source in (
            "rows",
            "joined",
        ):  # one aggregation for each source is much faster than a subquery for each value
            plain = {
                name: sql[8 : -len(f" FROM {source})")]
                for name, sql in own.items()
                if sql.count("SELECT") == 1 and sql.endswith(f"FROM {source})")
            }
            others = {name: sql for name, sql in own.items() if sql.count("SELECT") > 1 and source == "rows"}
            if columns := plain | others:
                tables = f"WITH rows AS ({rows}), joined AS (SELECT DISTINCT account, seats FROM rows)"
                found = self._connection.execute(
                    f"{tables} SELECT {', '.join(columns.values())} FROM {source}"
                ).fetchone()
                values |= dict(zip(columns, found, strict=True))
        return values

    def configure(self, folder):
        """Write the files of a node, and return its settings."""
        files = {
            **self.rows,
            "accounts": [
                dict(zip(("account", "country", "seats", "unit"), (key, *row), strict=True))
                for key, row in ACCOUNTS.items()
            ],
            "units": [
                dict(zip(("unit", "parent", "title", "sign"), (key, *row), strict=True)) for key, row in UNITS.items()
            ],
            "labels": [{"label_id": key, "label": label, "family": family} for key, (label, family) in LABELS.items()],
            "tags": [{"account": account, "label_id": key} for account, keys in TAGS.items() for key in keys],
        }
        tables = {}
        for name, rows in files.items():
            with (folder / f"{name}.csv").open("w", newline="") as file:
                csv.writer(file).writerows([[*rows[0]], *(row.values() for row in rows)])
            key = {"accounts": "account", "units": "unit", "labels": "label_id"}.get(name)
            tables[name] = {"source": {"csv": str(folder / f"{name}.csv")}, **({"key": key} if key else {})}
        references = [f"{name}.account -> accounts.account" for name in ("events", "budget", "tags")]
        references += ["tags.label_id -> labels.label_id", "accounts.unit -> units.unit"]

        def list_measures(table):
            return {name: kind.definition for name, kind in MEASURES.items() if kind.table == table}

        parts = {
            "usage": {"base": "events", "dimensions": OF_EVENTS, "measures": list_measures("events")},
            "planning": {"base": "budget", "dimensions": {"Time": TIME}, "measures": list_measures("budget")},
        }
        plain = {"dimensions": DIMENSIONS | OF_EVENTS | OF_MEASURES, "measures": list_measures("events")}
        cubes = {"whole": {"dimensions": DIMENSIONS | OF_MEASURES, "parts": parts}, "plain": plain}
        return {
            "database": {"tables": tables, "references": references},
            "schemas": {"Saas": {"base": "events", "cubes": cubes}},
        }
