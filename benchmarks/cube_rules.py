"""What a cube rule costs a query, against the same filter in `where`."""

from __future__ import annotations

import contextlib
import json
import random
import secrets
from collections.abc import Iterator, Mapping, Sequence
from statistics import median

import httpx

from benchmarks.comparison import Case, Target
from benchmarks.facts import Ground

ASKED = 5
"""The number of queries of which the p50 is one sample."""

FILTER = {"region": ["region 0", "region 1"], "department": {"not": ["department 03"]}}
RULES = [
    {"cube": "facts", "groups": ["team"], "where": FILTER},
    {"cube": "facts", "groups": ["all"]},
    {"cube": "covered", "groups": ["all"]},
]


@contextlib.contextmanager
def restricted_queries(ground: Ground) -> Iterator[Sequence[Case]]:
    """Two users of one node ask for the same cells, which nobody has asked for before."""
    tokens = {group: secrets.token_urlsafe(24) for group in ("team", "all")}
    users = {name: {"token": token, "roles": ["reader"], "groups": [name]} for name, token in tokens.items()}
    settings = {"security.tokens": users, "security.cube-rules": RULES}
    options = (f"--{name}={_escaped(value)}" for name, value in settings.items())
    with ground.fresh_node(*options) as node, httpx.Client(base_url=f"http://127.0.0.1:{node.port}") as client:

        def asked_ms(group: str, where: Mapping[str, object]) -> float:
            return median(_query_ms(client, tokens[group], where) for _ in range(ASKED))

        yield [
            Case(
                "cube-rules",
                "Uncached query restricted by a cube rule",
                lambda: asked_ms("team", {}),
                {"the same filter in `where`": lambda: asked_ms("all", FILTER)},
                Target(1.1),
            )
        ]


def _query_ms(client: httpx.Client, token: str, where: Mapping[str, object]) -> float:
    days = {"day_of_month": sorted(random.sample(range(1, 32), 25))}  # hardly asked for together before
    query = {"measures": ["revenue", "quantity"], "levels": ["category", "month"], "where": {**where, **days}}
    response = client.post("/cubes/facts/query", json=query, headers={"Authorization": f"Bearer {token}"})
    response.raise_for_status()
    return response.elapsed.total_seconds() * 1000


def _escaped(setting: object) -> str:
    """Return the value of a setting for a command line in which ``{port}`` is replaced."""
    return json.dumps(setting).replace("{", "{{").replace("}", "}}")
