"""Seeded queries. Each has the fields of a query, of a drillthrough, of a list of members and of an explanation."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

import yaml

from tests.olap.matrix.shop import CUBE

MEASURES = [*yaml.safe_load(CUBE)["measures"]]
AXES = [["region"], ["year", "month"], ["country"], ["online"], ["size"], ["account_1", "account_2"], ["date"]]
FILTERS = [
    ("region", ["east", "west"], "region IN ('east', 'west')"),
    ("region", "north", "region = 'north'"),
    ("family", {"not": ["gift"]}, "(family <> 'gift' OR family IS NULL)"),
    ("item", {"prefix": "t"}, "item LIKE 't%'"),
    ("hour", {"from": 1, "to": 20}, "hour BETWEEN 1 AND 20"),
    ("country", ["NO", None], "(country = 'NO' OR country IS NULL)"),
    ("online", True, "online"),
    ("Account", "Goods", "account_1 = 'Goods'"),
    ("date", {"relative": "year to date as of 2025-02-20"}, "date BETWEEN '2025-01-01' AND '2025-02-20'"),
]
"""Filters, each with the same condition in SQL."""
NOWHERE = ("region", "atlantis", "region = 'atlantis'")
BY_COUNTRY = ("country", {"not": ["JP"]}, "(country <> 'JP' OR country IS NULL)")
COLUMNS = ["day", "price", "weight", "online", "items.name", "Size.Size.size", "Account.Account.account_2"]
OLD, NEWEST = "<the old versions>", "<the newest versions>"


def draw_filters(draw, count):
    return {name: body for name, body, _ in draw.sample(FILTERS, count)}


def draw_order(draw, names):
    return [{"by": name, "descending": draw.random() < 0.5} for name in names]


SHARED = {
    "where": lambda draw: draw_filters(draw, draw.choice([1, 1, 2])),
    "any": lambda draw: [{name: body} for name, body, _ in draw.sample(FILTERS[:-1], 3)],
    "limit": lambda draw: draw.randint(3, 12),
    "branch": lambda draw: "trial",
    "version": lambda draw: OLD,
    "min-version": lambda draw: NEWEST,
    "fresh": lambda draw: True,
    "timeout": lambda draw: "10m",
    "time-zone": lambda draw: draw.choice(["Europe/Vienna", "Asia/Kolkata", "America/New_York"]),
}
INITIAL = {"initial": {"expression": "upper(left(region, 1))"}}
FIELDS = {
    "cells": SHARED
    | {
        "measures": lambda draw: ["orders", *draw.sample(MEASURES[1:], 3)],
        "levels": lambda draw: ["family", *draw.choice(AXES)],
        "totals": lambda draw: draw.choice(["all", "grand"]),
        "order": lambda draw: draw_order(draw, draw.sample(["orders", "family"], draw.randint(1, 2))),
        "offset": lambda draw: draw.randint(1, 2),
        "top": lambda draw: {"count": 2, "per": ["family"]},
        "having": lambda draw: {"orders": {"above": 1}},
        "define": lambda draw: {"dearest": {"max": "price"}} | draw.choice([{}, INITIAL]),
        "all-members": lambda draw: ["family", "item"],
        "unavailable": lambda draw: "partial",
    },
    "rows": SHARED
    | {
        "coordinates": lambda draw: draw.choice([{"family": "drink"}, {"family": None}, {"year": 2025}]),
        "columns": lambda draw: ["id", "items.family", "paid", "Clock.Clock.hour", *draw.sample(COLUMNS, 3)],
        "order": lambda draw: draw_order(draw, [*draw.sample(["paid", *COLUMNS], 2), "id"]),
        "offset": lambda draw: draw.randint(1, 2),
        "define": lambda draw: INITIAL,
        "unavailable": lambda draw: "partial",
    },
    "members": {name: SHARED[name] for name in ("branch", "version", "min-version")}
    | {
        "level": lambda draw: draw.choice([*draw.choice(AXES), "item"]),
        "prefix": lambda draw: draw.choice("dfg"),
        "limit": lambda draw: draw.randint(1, 3),
        "unavailable": lambda draw: "partial",
    },
    "change": {name: SHARED[name] for name in ("where", "any", "branch", "version", "time-zone")}
    | {
        "measure": lambda draw: draw.choice(["orders", "revenue", "mean", "buyers", "basket"]),
        "from": lambda draw: {"month": 12},
        "to": lambda draw: {"month": draw.randint(1, 2)},
        "levels": lambda draw: ["family"],
        "limit": lambda draw: draw.randint(5, 12),
        "define": lambda draw: INITIAL,
    },
}
"""The generator of each field, by the shape of the result."""
REQUIRED = {"measure", "from", "to"}
"""The fields of every explanation."""
NAMES = sorted({name for fields in FIELDS.values() for name in fields} - REQUIRED)
EXCLUSIVE = ["branch", "version", "fresh"]
"""A query has at most one of these."""


@dataclass(frozen=True)
class Question:
    """The fields that a request has, and the seed of their values."""

    seed: str
    fields: frozenset[str]
    filter: tuple | None = None  # one more for `where`

    def write(self, shape, without=()):
        """Return the request for an output. Its levels and measures show the effects of the other fields."""
        names = self.fields.difference(without) | {"measures", "level", *REQUIRED}
        if shape == "change":  # an explanation by all levels takes long
            names |= {"levels"}
        if names & {"order", "top", "all-members", "time-zone", "having", "offset", "limit", *EXCLUSIVE}:
            names |= {"levels", "columns"}
        if shape == "rows" and names & {"limit", "offset"}:  # otherwise, any rows would be right
            names |= {"order"}
        request = {name: make(Random(f"{self.seed} {name}")) for name, make in FIELDS[shape].items() if name in names}
        if shape == "members":
            level = "family" if names & {"prefix", *EXCLUSIVE} else request["level"]
            return request | {"level": self.filter[0] if self.filter else level}
        if self.filter:
            request["where"] = {**request.get("where", {}), self.filter[0]: self.filter[1]}
        defined = request.get("define", {})
        if shape in ("rows", "change"):
            return request | ({"where": {**request.get("where", {}), "initial": ["E", "N"]}} if defined else {})
        needed = {"item": "all-members" in names, "hour": "time-zone" in names, "initial": "initial" in defined}
        request["levels"] = [*request.get("levels", ()), *filter(needed.get, needed)]
        request["measures"] += ["dearest"] * bool(defined)
        request["measures"] += ["latest"] * ("time-zone" in names and "latest" not in request["measures"])
        return request


def cover_fields(seed):
    """Return three queries that have all fields between them."""
    others = [name for name in NAMES if name not in (*EXCLUSIVE, "min-version")]
    Random(seed).shuffle(others)
    groups = [{name, *others[at::3]} for at, name in enumerate(EXCLUSIVE)]
    groups[-1].add("min-version")
    return [Question(f"{seed} {at}", frozenset(names)) for at, names in enumerate(groups)]


def isolate_fields(seed, count):
    """Return queries with one field each, so that no other field can hide its effect."""
    return [Question(f"{seed} only {name}", frozenset({name})) for name in Random(seed).sample(NAMES, count)]


WITHOUT_MATCH = Question("no rows", frozenset({"levels", "totals", "order"}), NOWHERE)
