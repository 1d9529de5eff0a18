"""A generated subscription business with several fact tables and a bridge, and its results from naive SQL."""

from __future__ import annotations

import csv
import random
from collections.abc import Mapping, Sequence
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import duckdb

Document = dict[str, Any]
TAGS = ["beta", "sso", "vip"]
COLUMNS = {
    "accounts": {"account": "int", "tenant": "varchar", "country": "varchar", "seats": "int"},
    "tags": {"account": "int", "tag": "varchar"},
    "invoices": {"id": "int", "account": "int", "day": "date", "amount": "int", "plan": "varchar"},
    "events": {"id": "int", "account": "int", "day": "date", "amount": "int", "kind": "varchar"},
    "tickets": {"id": "int", "account": "int", "day": "date", "amount": "int"},
}
PARTS = {"billing": "invoices", "usage": "events", "support": "tickets"}
OWN_LEVELS = {"plan": "billing", "kind": "usage"}
MEMBERS: dict[str, list[Any]] = {
    "tenant": ["north", "south"],
    "country": ["DE", "FR", None],
    "account": [1, 2, 3, 4, 5, 6],
    "tag": [*TAGS, None],
    "month": [1, 2, 3],
    "plan": ["free", "team"],
    "kind": ["edit", "view"],
}
MEASURES: dict[str, tuple[str, Document, str]] = {
    "billed": ("billing", {"sum": "amount"}, "sum(amount)"),
    "invoices": ("billing", {"count": "*"}, "count(*)"),
    "typical": ("billing", {"median": "amount"}, "median(amount)"),
    "payers": ("billing", {"count": "*", "each": "accounts"}, "count(DISTINCT account)"),
    "users": ("usage", {"count_distinct": "amount"}, "count(DISTINCT amount)"),
    "mean": ("usage", {"avg": "amount"}, "avg(amount)"),
    "seats": ("usage", {"sum": "accounts.seats", "each": "accounts"}, "sum(DISTINCT seats)"),  # no two have the same
    "longest": ("support", {"max": "amount"}, "max(amount)"),
    "waited": ("support", {"sum": "amount"}, "sum(amount)"),
}
"""The part, the definition and the SQL of each measure."""
TOKENS = {name: f"{name}-0123456789abcdef" for name in ("staff", "north")}
USERS = {
    "staff": {"token": TOKENS["staff"], "roles": ["admin"], "groups": ["staff"]},
    "north": {
        "token": TOKENS["north"],
        "roles": ["writer"],
        "groups": ["customer"],
        "attributes": {"tenant": ["north"]},
    },
}


def log_in(name: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {TOKENS[name]}"}


def write_rules(cube: str) -> list[Document]:
    return [
        {"cube": cube, "groups": ["staff"]},
        {"cube": cube, "groups": ["customer"], "where": {"tenant": {"user": "tenant"}}},
    ]


class Business:
    """Accounts of which some have no tag, no country, or no row in a fact table. Even seeds have two fact tables."""

    def __init__(self, seed: int) -> None:
        self._random = chance = random.Random(seed)
        self.parts = list(PARTS)[: 2 + seed % 2]
        accounts = range(1, 9)
        self.rows: dict[str, list[tuple[Any, ...]]] = {
            "accounts": [
                (key, MEMBERS["tenant"][key % 2], chance.choice(MEMBERS["country"]), 2**key) for key in accounts
            ],
            "tags": [(key, tag) for key in accounts for tag in chance.sample(TAGS, key % 4)],
        }
        for part in self.parts:
            active = chance.sample(accounts, 6)
            own = [MEMBERS[level] for level, owner in OWN_LEVELS.items() if owner == part]
            self.rows[PARTS[part]] = [
                (key, chance.choice(active), self._draw_day(), chance.randint(1, 9), *map(chance.choice, own))
                for key in range(25)
            ]

    def _draw_day(self) -> date | None:
        return date(2025, 1, 1) + timedelta(self._random.randrange(80)) if self._random.random() < 0.9 else None

    def configure(self, folder: Path, tenant: str = "") -> Document:
        """Write the files of a node, which has the facts of one tenant or of all, and return its settings."""
        folder.mkdir(exist_ok=True)
        own = {row[0] for row in self.rows["accounts"] if tenant in ("", row[1])}
        tables = {}
        for name, rows in self.rows.items():
            with (folder / f"{name}.csv").open("w", newline="") as file:
                kept = [row for row in rows if name not in PARTS.values() or row[1] in own]
                csv.writer(file).writerows([list(COLUMNS[name]), *kept])
            key = {"accounts": ["account"], "tags": ["account", "tag"]}.get(name, ["id"])
            tables[name] = {"source": {"csv": str(folder / f"{name}.csv")}, "columns": COLUMNS[name], "key": key}
        references = [f"{name}.account -> accounts.account" for name in tables if name != "accounts"]
        parts = {
            part: {
                "base": PARTS[part],
                "aggregates": [["tenant", "country", "month"]],
                "dimensions": {level.title(): [level] for level, owner in OWN_LEVELS.items() if owner == part},
                "measures": {name: written for name, (owner, written, _) in MEASURES.items() if owner == part},
            }
            for part in self.parts
        }
        dimensions = {
            "Tenant": ["accounts.tenant"],
            "Country": ["accounts.country"],
            "Account": ["account"],
            "Tag": {"through": "tags", "levels": ["tag"]},
            "Time": {"date": dict.fromkeys(self.parts, "day"), "levels": ["month"]},
        }
        return {
            "database": {"tables": tables, "references": references},
            "schemas": {"Saas": {"cubes": {"saas": {"dimensions": dimensions, "parts": parts}}}},
            "security": {"tokens": USERS, "cube-rules": write_rules("saas")},
        }

    def draw_query(self, part: str = "") -> Document:
        """Return a query of the whole, or of one part. Most have the tag as a level or as a filter."""
        chance = self._random
        parts = [part] if part else self.parts
        measures = [name for name, (owner, _, _) in MEASURES.items() if owner in parts]
        known = [level for level in MEMBERS if OWN_LEVELS.get(level, parts[0]) in parts]
        levels = list(dict.fromkeys(chance.choices([*known, "tag", "tag"], k=chance.randint(0, 3))))
        where: Document = {}
        for level in chance.choices([*known, "tag", "tag"], k=chance.randint(0, 2)):
            members = chance.sample(MEMBERS[level], chance.randint(1, 2))
            where[level] = {"not": members} if chance.random() < 0.3 else members
        return {
            "measures": chance.sample(measures, chance.randint(1, min(3, len(measures)))),
            "levels": levels,
            "where": where,
            "totals": chance.choice(["none", "grand", "all"]),
        }

    def compute(self, query: Document, tenant: str = "") -> dict[tuple[Any, ...], Any]:
        """Return the values that are not null by measure and members. One statement computes each grouping."""
        levels = query["levels"]
        depths = {"none": [len(levels)], "grand": [0, len(levels)], "all": range(len(levels) + 1)}[query["totals"]]
        conditions = [_write_filter(level, kept) for level, kept in query["where"].items()]
        conditions += [f"tenant = '{tenant}'"] if tenant else []
        values = {}
        with duckdb.connect(config={"threads": 1}) as connection:
            for name, rows in self.rows.items():
                literals = ", ".join(f"({', '.join(map(_write_value, row))})" for row in rows)
                connection.execute(f"CREATE TABLE {name} AS FROM (VALUES {literals}) t({', '.join(COLUMNS[name])})")
            for name, depth in ((name, depth) for name in query["measures"] for depth in depths):
                part, _, aggregate = MEASURES[name]
                shown = levels[:depth]
                if any(OWN_LEVELS.get(level, part) != part for level in (*shown, *query["where"])):
                    continue
                joined = (
                    f"SELECT *, month(day) AS month FROM {PARTS[part]} LEFT JOIN accounts USING (account)"
                    " LEFT JOIN tags USING (account)"
                )
                columns = ", ".join(dict.fromkeys(["id", "account", "amount", "seats", *shown]))
                once = f"SELECT DISTINCT {columns} FROM ({joined}) WHERE {' AND '.join(conditions) or 'true'}"
                sql = f"SELECT {', '.join([*shown, aggregate])} FROM ({once}) GROUP BY ALL"
                for *members, value in connection.execute(sql).fetchall():
                    values |= {(name, *members): round(float(value), 6)} if value else {}
        return values


def read_values(query: Document, answer: Mapping[str, Any]) -> dict[tuple[Any, ...], Any]:
    """Return the values of a response as `Business.compute` does."""
    assert answer.get("partial") is False, answer
    count = len(query["levels"])
    values = {}
    for row, grouping in zip(answer["rows"], answer.get("grouping") or [0] * len(answer["rows"]), strict=True):
        members = row[: count - grouping.bit_count()]
        for name, value in zip(query["measures"], row[count:], strict=True):
            assert (name, *members) not in values, f"{members} occurs twice"
            values |= {(name, *members): round(float(value), 6)} if value else {}
    return values


def _write_value(value: object) -> str:
    if isinstance(value, date):
        return f"DATE '{value}'"
    return "NULL" if value is None else repr(value)


def _write_filter(level: str, kept: Sequence[Any] | Mapping[str, Sequence[Any]]) -> str:
    members = kept["not"] if isinstance(kept, Mapping) else kept
    among = " OR ".join(f"{level} IS NOT DISTINCT FROM {_write_value(member)}" for member in members)
    return f"NOT ({among})" if isinstance(kept, Mapping) else f"({among})"
