"""The requests to the model with every key. They take their names from a cube's description."""

from __future__ import annotations

from itertools import cycle

from tests.olap.matrix.outputs import OUTPUTS, PLAIN, send

ESTIMATES = {"about"}
AT_ONCE = 12
EXPLAINED = ["mean", "driving", "vans", "closing", "middle", "full_loads", "balance", "so_far", "in_kg", "negated"]
PROVEN = ["vans", "shipped", "so_far", "balance"]
"""The measures that are proved in every kind of cube. The plain cube proves all."""
MONTHS = {"from": {"month": 12}, "to": {"month": 1}}
JANUARY = {"levels": ["year", "month"], "coordinates": {"year": 2025, "month": 1}}
QUERY = "POST /cubes/{cube}/query as application/json"


def list_outputs(shape):
    return [name for name, output in OUTPUTS.items() if output.shape == shape]


def read_names(subject):
    """Return the measures of a cube, and its levels, each with its dimension."""
    described = send(subject, "GET", "/cubes/{cube}").json()
    measures = [measure["name"] for measure in described["measures"] if measure["name"] not in ESTIMATES]
    levels = {
        level["name"]: dimension["name"]
        for dimension in described["dimensions"]
        for hierarchy in dimension["hierarchies"]
        for level in hierarchy["levels"]
    }
    return measures, levels


def list_requests(measures, members, turn):
    """Yield outputs with requests that read each measure and each level in several ways.

    `members` has the first member of each level. Two readers share the ways to read a level, by their `turn`.
    """
    outputs = {shape: cycle(list_outputs(shape)) for shape in PLAIN}
    for start in range(0, len(measures), AT_ONCE):
        some = measures[start : start + AT_ONCE]
        yield QUERY, {"measures": some, "levels": ["driver", "unit"]}
        yield QUERY, {"measures": some, "levels": ["year", "month", "date"], "totals": "all"}
    for number, (level, member) in enumerate(sorted(members.items()), start=turn):
        if number % 2:
            yield QUERY, {"measures": ["shipped"], "levels": [level], "totals": "all", "all-members": [level]}
        else:
            yield QUERY, {"measures": ["shipped"], "levels": ["firm"], "where": {level: {"not": [member]}}}
            yield next(outputs["rows"]), {"coordinates": {level: member}, "columns": ["pieces", "driver"]}
    if "leg" in members:
        worst = {"measures": ["delays", "shipped"], "levels": ["leg"], "order": [{"by": "delays", "descending": True}]}
        names = [name for name in list_outputs("cells") if "/sql" not in name]  # there, the level is no column
        yield from ((name, worst) for name in names[turn::2])
    for measure in (each for each in EXPLAINED[turn::2] if each in measures):
        yield next(outputs["change"]), {"measure": measure, **MONTHS, "levels": ["service"]}
    yield PLAIN["change"], {"measure": "shipped", **MONTHS}
    for measure in (each for each in PROVEN[turn::2] if each in measures):
        yield PLAIN["proof"], {"measures": [measure], **JANUARY}


def list_hinted_requests(measures, levels, turn):
    """Yield requests whose results have hints for every other output of cells, and for explanations."""
    where = {"licence": {"not": ["ant licence 0"]}}
    if "beside" in measures:  # a measure of another part, without the levels
        query = {"measures": ["shipped", "beside"], "levels": ["driver"]}
    else:
        query = {"measures": ["shipped", "so_far"], "levels": ["driver", "year", "month"]}
        query |= {"where": where} if "licence" in levels else {}
    change = {"measure": "shipped", **MONTHS, "levels": ["service"], "where": where}
    for name in list_outputs("cells")[turn::2]:
        if "where" not in query or "/sql" not in name:  # SQL has no `not` that keeps a fact by another member
            yield name, query
    if "licence" in levels:
        for name in list_outputs("change"):
            yield name, change


def list_proofs(measures):
    """Yield the requests for a proof of each measure, and of its running total."""
    for measure in measures:
        yield {"measures": [measure], **JANUARY}
        yield {"measures": ["running"], "define": {"running": {"cumulative": measure, "level": "date"}}, **JANUARY}
