"""A subscription business with seven parts: its start and typical questions, against an earlier release and SQL.

A subscription business has 2,000 accounts, 20,000 users and up to a million events. The events have three levels from
measures, and the age of their user as a computed one, whose members are most of what a start saves. This checkout
serves it as one cube with `parts`, and the earlier release as a query cube over the same cubes and one for the tags.
All times are the processor time of the node, without aggregates and the response cache. A start lasts until the node is
idle. The answers of both nodes are compared, and that for the tags with SQL in DuckDB alone.
"""

from __future__ import annotations

import json
import math
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import duckdb

from benchmarks.comparison import Case, Target
from benchmarks.facts import Ground
from benchmarks.machine import CALM_AFTER_START_S, read_processor_time_s, wait_until_idle
from benchmarks.processes import ROOT, Served, af, served
from benchmarks.start import READY
from benchmarks.wire import KeepAlive, post

Document = dict[str, Any]

EVENTS_MAX = 1_000_000
TABLES = {
    "accounts": """
SELECT i::int AS account, 'c' || draw(i, 1, 10) AS country, 't' || draw(i, 2, 4) AS tenant,
  'i' || draw(i, 3, 5) AS industry, DATE '2024-01-01' + draw(i, 4, 680) AS opened FROM range(2000) t(i)""",
    "tags": "SELECT account, 'tag ' || i AS tag FROM accounts, range(5) t(i) WHERE draw(account * 5 + i, 5, 10) < 3",
    "users": """
SELECT i::int AS person, account, (opened + draw(i, 6, 40))::timestamptz AS joined
FROM range(20000) t(i) JOIN accounts ON account = draw(i, 7, 1900)""",
    "subscriptions": """
SELECT account, 10 + draw(account, 8, 900) AS price, opened AS started_on,
  CASE WHEN draw(account, 9, 2) = 0 AND opened < DATE '2025-01-01'
  THEN opened + 30 + draw(account, 10, 330) END AS ended_on
FROM accounts""",
    "invoices": """
SELECT account, price, started_on + 30 * i::int AS issued_on, issued_on + draw(account + i, 11, 30) AS paid_on
FROM subscriptions, range(24) t(i) WHERE issued_on < coalesce(ended_on, DATE '2025-12-01')""",
    "events": """
SELECT person, account, joined + (TIMESTAMPTZ '2026-01-01' - joined) * (draw(i, 12, 1000) / 1000) ** 2 AS ts,
  'k' || draw(i, 13, 5) AS kind
FROM range(getvariable('events')) t(i) JOIN users ON person = draw(i, 14, 19000) ORDER BY ts""",
}
KEYS = {"accounts": ["account"], "users": ["person"]}
SHARED = {
    "Account": ["account"],
    **{name.title(): [f"accounts.{name}"] for name in ("country", "tenant", "industry")},
}
COHORT = {"Cohort": {"levels": {"cohort": "date_trunc('month', users.joined)::date"}}}
ACTIVATED = "case when kind = 'k0' and ts < users.joined + INTERVAL 7 DAY then person end"
SEGMENTS = {
    "Age": {"levels": {"age": "date_diff('month', users.joined, ts)"}},
    "Volume": {"levels": {"volume": {"per": ["person", "year", "month"], "of": "events"}}},
    "Habit": {"levels": {"habit": {"per": ["person"], "of": "active_days"}}},
    "Reach": {"levels": {"reach": {"per": ["country"], "of": "active"}}},
}
PARTS: Mapping[str, Document] = {
    "usage": {
        "base": "events",
        "dimensions": {**COHORT, "Person": ["person"], "Kind": ["kind"], **SEGMENTS},
        "measures": {
            "events": {"count": "*"},
            "active": {"count_distinct": "person"},
            "active_days": {"count_distinct": "ts::date"},
            "activated": {"count_distinct": ACTIVATED},
        },
    },
    "billing": {"base": "invoices", "measures": {"billed": {"sum": "price"}}},
    "payments": {"base": "invoices", "measures": {"paid": {"sum": "price"}}},
    "starts": {"base": "subscriptions", "measures": {"started": {"sum": "price"}}},
    "ends": {"base": "subscriptions", "measures": {"ended": {"sum": "case when ended_on is not null then price end"}}},
    "signups": {"base": "users", "dimensions": COHORT, "measures": {"people": {"count": "*"}}},
    "customers": {"base": "accounts", "measures": {"customers": {"count": "*"}}},
}
DATES = {"usage": "ts", "billing": "issued_on", "payments": "paid_on", "starts": "started_on", "ends": "ended_on"}
PERIODS = ["year", "month", "date"]
BY_ACCOUNT = {
    "won": "case when coalesce(before, 0) = 0 then mrr end",
    "grown": "case when before > 0 and mrr > before then mrr - before end",
    "shrunk": "case when mrr > 0 and mrr < before then before - mrr end",
    "lost": "case when before > 0 and mrr = 0 then before end",
    "payers": "case when before > 0 then 1 end",
    "retained": "case when year_ago > 0 then mrr end",
}
MEASURES = {
    "change": {"formula": "coalesce(started, 0) - coalesce(ended, 0)"},
    "mrr": {"cumulative": "change", "level": "date"},
    "activation": {"formula": "activated / people"},
    "is_silent": {"formula": "case when mrr > 0 and coalesce(events, 0) = 0 then 1 end"},
    "silent": {"per": ["account"], "aggregate": "count", "of": "is_silent"},
    "before": {"date_shift": "mrr", "level": "month", "by": "P1M"},
    "year_ago": {"date_shift": "mrr", "level": "month", "by": "P1Y"},
    **{f"if_{name}": {"formula": formula} for name, formula in BY_ACCOUNT.items()},
    **{name: {"per": ["account"], "aggregate": "sum", "of": f"if_{name}"} for name in BY_ACCOUNT},
    "leavers": {"per": ["account"], "aggregate": "count", "of": "if_lost"},
    "churn": {"formula": "leavers / payers"},
    "retention": {"formula": "retained / year_ago"},
}
MONTHS = {"levels": ["year", "month"], "where": {"year": 2025}}
QUESTIONS: Mapping[str, tuple[str, float, Document]] = {
    "mrr": (
        "recurring revenue by month",
        1 / 5,
        {
            "measures": ["mrr"],
            "levels": ["year", "month"],
            "all-members": ["year", "month"],
            "where": {"year": {"from": 2024}},
        },
    ),
    "mrr-countries": (
        "recurring revenue by country and month",
        1 / 5,
        {"measures": ["mrr"], "levels": ["country", "month"], "all-members": ["month"], "where": {"year": 2025}},
    ),
    "movements": (
        "won, grown, shrunk and lost revenue by month",
        1 / 2,
        {"measures": ["won", "grown", "shrunk", "lost"], **MONTHS},
    ),
    "churn": ("churn of accounts by month", 1 / 2, {"measures": ["churn"], **MONTHS}),
    "retention": ("revenue retained from a year ago, by month", 1 / 2, {"measures": ["retention"], **MONTHS}),
    "activation": ("activation by cohort", 1 / 3, {"measures": ["activation"], "levels": ["cohort"]}),
    "silent": (
        "paying accounts without an event in a month",
        1 / 2.5,
        {"measures": ["silent"], "where": {"year": 2025, "month": 12}},
    ),
}
"""The title, the target ratio and the query of each question."""
DAILY = {"measures": ["events"], "levels": ["date"]}
ZONES = {"utc-days": ("UTC", Target(1 / 3)), "local-days": ("Europe/Berlin", None)}
TAGGED = {"measures": ["active"], "levels": ["month"], "where": {"year": 2025, "tag": ["tag 0", "tag 1"]}}
TAGGED_SQL = """
SELECT month(ts), count(DISTINCT person) FROM events
WHERE ts >= '2025-01-01' AND account IN (SELECT account FROM tags WHERE tag IN ('tag 0', 'tag 1'))
GROUP BY ALL ORDER BY ALL"""
SETTINGS = ("--server.answer-cache=0", "--olap.aggregates.min-rows=1000000000")


@contextmanager
def compare_fact_tables(ground: Ground) -> Iterator[Sequence[Case]]:
    """Serve the business as one cube with parts, and with the baseline as a query cube over the same cubes."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="benchmark-subscriptions-")))
        connection = stack.enter_context(duckdb.connect())
        database = _write_tables(connection, folder, min(ground.rows, EVENTS_MAX))
        release = ground.baseline.name
        ours = partial(_serve, folder / "ours", {"database": database, **_define_parts()}, ROOT)
        theirs = partial(_serve, folder / "theirs", {"database": database, **_define_cubes()}, ground.baseline.folder)

        def start(serve: partial[Any]) -> float:
            with serve() as node:
                return read_processor_time_s(node.pid) * 1000

        title = f"Processor time: start a cube with {len(PARTS)} parts"
        cases = [Case("parts-start", title, partial(start, ours), {release: partial(start, theirs)}, Target(0.7))]
        new, old = (stack.enter_context(serve()) for serve in (ours, theirs))

        def add_case(name: str, title: str, target: Target | None, query: Document, cube: str = "saas") -> None:
            _compare(title, _ask(new, query, cube), _ask(old, query, cube))
            reference = {release: partial(_measure_ms, old, query, cube)}
            cases.append(Case(f"parts-{name}", f"… {title}", partial(_measure_ms, new, query, cube), reference, target))

        for name, (title, limit, query) in QUESTIONS.items():
            add_case(name, title, Target(limit), query)
        for name, (zone, target) in ZONES.items():
            add_case(name, f"events of one part by day in {zone}", target, {**DAILY, "time-zone": zone}, "usage")
        title = "… active users of the accounts with one of two tags"
        _compare(title, _ask(new, TAGGED), connection.execute(TAGGED_SQL).fetchall())
        reference = {"SQL written by hand": partial(_measure_sql_ms, connection)}
        yield [*cases, Case("parts-tags", title, partial(_measure_ms, new, TAGGED), reference, Target(3))]


def _write_tables(connection: duckdb.DuckDBPyConnection, folder: Path, events: int) -> Document:
    """Create the tables and their files, and return the section `database`."""
    connection.execute(f"SET TimeZone = 'UTC'; SET VARIABLE events = {events}")
    connection.execute("CREATE MACRO draw(i, salt, n) AS (hash(i * 16 + salt) % n)::int")
    tables = {}
    for name, sql in TABLES.items():
        connection.execute(f"CREATE TABLE {name} AS {sql}")
        connection.table(name).write_parquet(file := str(folder / f"{name}.parquet"))
        tables[name] = {"source": {"parquet": file}, **({"key": KEYS[name]} if name in KEYS else {})}
    references = [f"{name}.account -> accounts.account" for name in TABLES if name != "accounts"]
    return {"tables": tables, "references": [*references, "events.person -> users.person"]}


def _define_parts() -> Document:
    dimensions = {**SHARED, "Time": {"date": DATES, "levels": PERIODS}, "Tag": {"through": "tags", "levels": ["tag"]}}
    return {"schemas": {"Saas": {"cubes": {"saas": {"dimensions": dimensions, "parts": PARTS, "measures": MEASURES}}}}}


def _define_cubes() -> Document:
    """Return the same business for the baseline, in which tags need a fact table of their own."""
    tags = {"base": "tags", "dimensions": {"Tag": ["tag"]}, "measures": {"tagged": {"count": "*"}}}
    schemas = {}
    for name, part in {**PARTS, "tags": tags}.items():
        dates = {"Time": {"date": DATES[name], "levels": PERIODS}} if name in DATES else {}
        cube = {"dimensions": SHARED | dates | part.get("dimensions", {}), "measures": part["measures"]}
        schemas[name] = {"base": part["base"], "cubes": {name: cube}}
    return {
        "schemas": schemas,
        "distribution": {"query-cubes": {"saas": {"cubes": list(schemas), "measures": MEASURES}}},
    }


@contextmanager
def _serve(folder: Path, model: Document, checkout: Path) -> Iterator[Served]:
    """Yield a node that has finished the background work of its start."""
    folder.mkdir(exist_ok=True)
    with TemporaryDirectory(dir=folder) as own:
        Path(own, "application.yml").write_text(json.dumps(model), encoding="utf-8")
        with served(af("run", "--server.port={port}", *SETTINGS), READY, Path(own), checkout=checkout) as node:
            wait_until_idle(node.pid, calm_s=CALM_AFTER_START_S)
            yield node


def _ask(node: Served, query: Document, cube: str = "saas") -> Sequence[Sequence[Any]]:
    with KeepAlive(node.port) as connection:
        response = connection.exchange(post(f"/cubes/{cube}/query", query))
    if response.status != 200:
        raise RuntimeError(f"the node answered {response.status}: {response.body[:500].decode(errors='replace')}")
    rows: list[list[Any]] = json.loads(response.body)["rows"]
    return rows


def _compare(title: str, found: Sequence[Sequence[Any]], expected: Sequence[Sequence[Any]]) -> None:
    def is_same(one: Sequence[Any], other: Sequence[Any]) -> bool:
        return list(one[:-1]) == list(other[:-1]) and math.isclose(one[-1] or 0, other[-1] or 0)

    if not found or len(found) != len(expected) or not all(map(is_same, found, expected)):
        raise RuntimeError(f"{title}: {found} and not {expected}")


def _measure_ms(node: Served, query: Document, cube: str = "saas") -> float:
    before_s = read_processor_time_s(node.pid)
    _ask(node, query, cube)
    return (read_processor_time_s(node.pid) - before_s) * 1000


def _measure_sql_ms(connection: duckdb.DuckDBPyConnection) -> float:
    before_s = time.process_time()
    connection.execute(TAGGED_SQL).fetchall()
    return (time.process_time() - before_s) * 1000
