"""All benchmarks, by the sections of the results page, and the figures at its top."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import partial

from benchmarks import cluster
from benchmarks.aggregates import covered_queries
from benchmarks.amounts import exact_amounts
from benchmarks.answers import drillthrough_memory, large_answers
from benchmarks.applications.development import compare_web_start, request_during_reloads
from benchmarks.applications.hosting import compare_hosted
from benchmarks.applications.jobs import compare_job_queues
from benchmarks.applications.listeners import compare_durable_events, compare_typed_messages
from benchmarks.applications.pool import measure_pool
from benchmarks.applications.routes import compare_instructions, compare_with_frameworks
from benchmarks.applications.testing import compare_secured_tests, compare_wired_tests
from benchmarks.approvals import compare_approvals
from benchmarks.calendar_table import compare_with_sums
from benchmarks.comparison import Case
from benchmarks.concurrency import dashboard, kept_answers, many_clients
from benchmarks.cube_rules import restricted_queries
from benchmarks.cube_tools import compare_assistant, compare_moves, compare_terminal
from benchmarks.cubejs import cubejs
from benchmarks.distribution import two_nodes
from benchmarks.distribution_trials import late_nodes
from benchmarks.documents import documents, replication_lag, write_latency
from benchmarks.engines import engine_memory, engine_queries
from benchmarks.exports import compare_exports
from benchmarks.fact_tables import compare_fact_tables
from benchmarks.facts import Ground
from benchmarks.ingest import ingestion
from benchmarks.live.commits import compare_commits
from benchmarks.live.dashboards import compare_dashboards
from benchmarks.live.days import growth_with_days
from benchmarks.live.streams import compare_streams
from benchmarks.live.table_size import compare_corrections, compare_sizes, compare_small_actions
from benchmarks.loading import lake_tables, sample_data
from benchmarks.memory import memory_after_a_small_start, memory_after_the_suite
from benchmarks.messages import messenger_request
from benchmarks.opening import compare_openings
from benchmarks.periods import along_time
from benchmarks.pivot import pivot_changes
from benchmarks.placement import copied_nodes, placed_dashboard, placed_nodes, whole_copies
from benchmarks.postgresql_engine import query_in_place
from benchmarks.query_cubes import processor_time
from benchmarks.readers import readers_and_writer
from benchmarks.relational import relational_copy
from benchmarks.relational_request import relational_request
from benchmarks.restores import compare_restores
from benchmarks.shapes.timing import compare_shapes
from benchmarks.small_query import compare_small_queries
from benchmarks.spark import compare_with_spark
from benchmarks.sql_answers import idle_connections, sql_over_the_wire
from benchmarks.star.pivots import compare_pivots
from benchmarks.star.queries import compare_star_queries
from benchmarks.start import help_page, node_start
from benchmarks.suite import each_question, engine_suite
from benchmarks.tables import table_recovery, tables
from benchmarks.totals import subtotals_and_distinct
from benchmarks.trees import compare_with_columns
from benchmarks.trials import Figure, Tell
from benchmarks.vectors import compare_after_changes, compare_with_numpy
from benchmarks.viewers.crowd import TEN_THOUSAND, THOUSAND, measure_crowd
from benchmarks.viewers.loads import compare_loads
from benchmarks.viewers.memory import measure_viewers_memory
from benchmarks.viewers.one_dashboard import compare_dashboard
from benchmarks.visits import first_commits, pressure, work
from benchmarks.visits.shop import LAYOUTS, Layout
from benchmarks.written_loads import written_loads
from benchmarks.written_rows import written_rows


@dataclass(frozen=True, slots=True)
class Comparison:
    """A benchmark whose cases are measured in rounds."""

    open: Callable[[Ground], AbstractContextManager[Sequence[Case]]]
    """Starts what the cases need, and stops it afterwards."""
    seconds: float = 12
    """The time for its rounds. The least number of rounds is measured even if they take longer."""


@dataclass(frozen=True, slots=True)
class Experiment:
    """A benchmark that is repeated as a whole, and gives figures."""

    run: Callable[[Ground, int, Tell], Sequence[Figure]]
    """Runs the given number of trials."""
    trials: int = 3
    """The number of trials in a whole run."""


@dataclass(frozen=True, slots=True)
class Section:
    """A part of the results page."""

    name: str
    """Selects all its benchmarks in `--only`."""
    title: str
    method: str
    """The text below its tables. `{rows}` stands for the size of the fact tables."""
    benchmarks: Mapping[str, Comparison | Experiment]
    """By their names in `--only`."""


def _without_facts(run: Callable[[int, Tell], Sequence[Figure]], trials: int = 3) -> Experiment:
    return Experiment(lambda _, count, tell: run(count, tell), trials)


def _on_each_layout(
    name: str, run: Callable[[Layout, Ground, int, Tell], Sequence[Figure]], trials: int = 1
) -> Mapping[str, Experiment]:
    return {f"{name}-{layout}": Experiment(partial(run, layout), trials) for layout in LAYOUTS}


SECTIONS: Sequence[Section] = (
    Section(
        "visits",
        "Visits to a pivot table",
        """\
A shop has half of {rows} orders, as a star and as one wide table. Each row starts a fresh node with default settings,
waits until it is idle, and asks it over HTTP. A visit is 30 generated steps of a user who changes one thing at a time.
No query is sent twice, and the node has seen none of them before. After a step, the user pauses until the node is idle,
or has worked for 4 s. All times are processor time, and the mean of the steps is geometric. *All work* also counts what
the node does in the pauses, such as building aggregates. A first visit has three seeds, each on a fresh node.

Three more kinds of visit go to the star. One has 12 steps, and each of its queries also counts the distinct buyers. A
quick user pauses for 0.5 s, so the time of a step includes any build that runs beside it. The visit to ten times the
rows has one seed, and its pauses last until the node is idle. The commits of the first minute go to the wide table, and
begin without waiting for an idle node. They have no target, because only a database in memory makes them wait.

DuckDB has its tables in memory, compressed by a `CHECKPOINT`, and Polars has categorical texts. Both run in the
measuring process, without HTTP and without summary tables. Every answer of the node and of Polars is compared with that
of SQL. For the 12 pivots, aggregates and the response cache are turned off.""",
        {
            **_on_each_layout("visit", work.measure_visits),
            "distinct-visit": Experiment(work.measure_distinct_counts, 1),
            "quick-visit": Experiment(work.measure_quick_user, 1),
            "large-visit": Experiment(work.measure_large_visit, 1),
            "first-commits": Experiment(first_commits.measure_first_commits, 1),
            **_on_each_layout("twelve", work.measure_twelve, 3),
            **_on_each_layout("unrelated", work.measure_unrelated),
        },
    ),
    Section(
        "pressure",
        "Visits under pressure",
        """\
These rows show whether background work delays users. The same visits go to a fresh node of this checkout and to one of
an earlier release, and the mean wall time of a step is compared. A commit adds 100 orders. The last three scenarios use
the star and a memory limit. The target for their peak memory is the size of a container in which that limit is the
default. Each of the 20 users takes 8 steps, with pauses of a second, and each of the 50 cubes gets two steps. Every
answer is compared with that of SQL over the rows of its version.""",
        {
            **_on_each_layout("no-pauses", pressure.measure_without_pauses),
            **_on_each_layout("commits", pressure.measure_with_commits),
            "many-users": Experiment(pressure.measure_many_users, 1),
            "many-cubes": Experiment(pressure.measure_many_cubes, 1),
            "many-rows": Experiment(pressure.measure_many_rows, 1),
        },
    ),
    Section(
        "applications",
        "Applications",
        """\
The routes belong to an application with 100 routes in ten routers. The first route gets two singletons and one
component that is opened and closed for each request. The other two are in the middle, and get one singleton. Each
framework serves them in one process without an access log, to 8 connections. Both sides of a row run on the same event
loop, which is asyncio unless the row names another. Processor time varies by about 15 % between runs, so the target is
about instructions. valgrind counts them in all threads of the server, without those of the kernel. They do not show
cache misses, so their ratio is usually better than that of the times.

A test starts an application with all installed starters, sends it one request, and stops it. The application has a
route for every tenth component. It creates all components, while dishka creates only those that the route needs. Our
check of a password is slow on purpose, and the reference compares plain texts.

The loads of the connection pool are tasks that sleep in PostgreSQL, without HTTP. The plain queue is SQLAlchemy's pool
of the same size. Four clients send the quick requests of 0.1 s. The batch has 108 items of 0.5 s, and a pool of 10.

A start is timed from launching the process to the first answer of a cube, or of the same SQL in a route. With only
the starter `web`, it ends with the first answer of a route. The fixed costs of a start have no target: tests cap its
modules and components.""",
        {
            "routes": Comparison(lambda _: compare_with_frameworks("asyncio"), 30),
            "routes-uvloop": Comparison(lambda _: compare_with_frameworks("uvloop"), 30),
            "route-instructions": _without_facts(compare_instructions, 1),
            "hosted": Comparison(lambda _: compare_hosted()),
            "tests": Comparison(lambda _: compare_wired_tests()),
            "secured-tests": Comparison(lambda _: compare_secured_tests()),
            "session": Comparison(lambda _: relational_request()),
            "pool": _without_facts(measure_pool, 1),
            "web-start": Comparison(lambda _: compare_web_start(), 18),
            "start": Comparison(lambda _: node_start(), 25),
            "help": Comparison(lambda _: help_page()),
            "small-memory": Experiment(memory_after_a_small_start, 1),
            "reload": _without_facts(request_during_reloads),
        },
    ),
    Section(
        "star",
        "Star Schema Benchmark and everyday pivots",
        """\
The Star Schema Benchmark is by Patrick O'Neil, Elizabeth O'Neil and Xuedong Chen. The data is generated by our own
formulas, not by their `dbgen`: {rows} order lines, and the dimension tables of scale factor 1. The pivots use the same
data, sorted by date. All times are processor time. Ours is that of a node that answers over HTTP with its response
cache turned off; the reference is SQL in DuckDB alone. Both have their tables in memory, and DuckDB has had a
`CHECKPOINT`. Aggregates are off, because the same queries are asked again and again.""",
        {"ssb": Comparison(compare_star_queries, 25), "pivots": Comparison(compare_pivots, 25)},
    ),
    Section(
        "query-shapes",
        "Query shapes of ClickBench and h2oai",
        """\
The queries have the shapes of ClickHouse's ClickBench and of the group-by part of h2oai's db-benchmark. The rows
are our own: a third of {rows}, generated. So the times cannot be compared with published results. Both sides read
copies of one file in the measuring process, with one thread and without aggregates, and all times are processor
time. A cube always sorts its answer, and the SQL only does where the original does. Queries for the first rows in
an order are drillthroughs. The run prints the times of each shape.

Two kinds of shapes are slower, because the cube answers more than the SQL. A drillthrough also counts the rows of
its cell, which is a second scan (ClickBench 23 to 26). One scan for both is no faster, unless it keeps all rows in
memory. The two largest values of each group (h2oai 8) are cells, so a second scan counts their rows. Each query also
has a fixed cost of up to a millisecond, which raises the ratios of the quickest shapes.""",
        {"shapes": Experiment(compare_shapes)},
    ),
    Section(
        "engine",
        "Cube queries",
        """\
The fact table has {rows} rows and 27 columns, and is sorted by date. Unlike a default node, these keep it in a database
file, and have no aggregates unless a row says so. The small query reads the flights of the sample application instead.
An uncached query has a random filter, so that the response cache does not help. Polars, DataFusion and chdb hold the
same data in the form that suits each of them best. Spark is one process that reads Parquet files, and needs
Java 17.""",
        {
            "small-query": Comparison(lambda _: compare_small_queries()),
            "suite": Comparison(engine_suite, 25),
            "dashboard": Comparison(dashboard),
            "totals": Comparison(subtotals_and_distinct),
            "clients": Comparison(many_clients, 25),
            "kept": Comparison(kept_answers),
            "assistant": Comparison(lambda _: compare_assistant()),
            "terminal": Comparison(lambda _: compare_terminal(), 20),
            "covered": Comparison(covered_queries),
            "cube-rules": Comparison(restricted_queries),
            "answers": Comparison(large_answers, 20),
            "exports": Comparison(compare_exports, 20),
            "sql": Comparison(sql_over_the_wire),
            "clickhouse": Comparison(lambda _: engine_queries()),
            "postgresql": Comparison(lambda _: query_in_place()),
            "pivot": Comparison(pivot_changes),
            "rows-memory": Experiment(drillthrough_memory),
            "node-memory": Experiment(memory_after_the_suite, 1),
            "sql-connections": Experiment(idle_connections, 1),
            "clickhouse-memory": _without_facts(engine_memory),
            "spark": _without_facts(compare_with_spark, 5),
        },
    ),
    Section(
        "tenants",
        "Embedded dashboards",
        """\
The dashboard has the six cards of the guide, in the time zone of Vienna. Each tenant has 1,000 orders, and all times
are the processor time of the node. One dashboard runs in a Chromium that already has the files. The others replay
its requests and messages over shared HTTP connections, each with a WebSocket of its own. Every order is a commit.""",
        {
            "viewers": Experiment(compare_dashboard, 5),
            "viewers-loads": Experiment(compare_loads, 5),
            "viewers-crowd": _without_facts(partial(measure_crowd, THOUSAND)),
            "viewers-ten-thousand": _without_facts(partial(measure_crowd, TEN_THOUSAND), 3),
            "viewers-memory": _without_facts(measure_viewers_memory, 1),
        },
    ),
    Section(
        "measures",
        "Time measures and trees",
        """\
All queries run in the measuring process, on {rows} rows. With a calendar table, the facts have 20 regions and refer to
days by keys such as 20240131, and the aggregate has a row for each day and region. A cube computes its calendar once
and updates it by the days of the rows that a commit has changed.""",
        {
            "along-time": Comparison(along_time),
            "calendar-table": Comparison(lambda ground: compare_with_sums(ground.rows), 20),
            "trees": Comparison(lambda ground: compare_with_columns(ground.rows)),
        },
    ),
    Section(
        "risk",
        "Risk vectors",
        """\
These are processor times of all threads, for 50,000 trades with 250 scenarios in 100 books. numpy computes the same
answer from one matrix in memory. The aggregate has a row for each book.
The firm has 100,000 trades in four currencies.""",
        {
            "vectors": Comparison(lambda ground: compare_with_numpy(ground.rows)),
            "vectors-changes": Comparison(lambda ground: compare_after_changes(ground.rows)),
        },
    ),
    Section(
        "writes",
        "Loading and writing rows",
        """\
The readers send queries at half the rate that a quiet node can sustain, whether or not earlier queries have been
answered, so waiting time is included. The writer commits ten times per second. The quiet node has a table of the size
that the busy node reaches halfway through the writes. Every answer is checked against the known sums of the version
that it read.

`af open` also starts a node, checks every value and infers a model. DuckDB and calamine only read the file, in a new
process.

Copies and polls of PostgreSQL count the processor time of the node, without that of the server. ADBC fills a table
without a key. We receive rows with psycopg's documented `Copy`, which takes about twice as long for each row as its
undocumented call of libpq.""",
        {
            "load": Comparison(lambda _: sample_data()),
            "open": Comparison(compare_openings, 120),
            "amounts": Comparison(lambda _: exact_amounts()),
            "lakes": Comparison(lambda _: lake_tables()),
            "ingest": Comparison(ingestion),
            "relational": Comparison(lambda ground: relational_copy(ground.cache), 60),
            "streams": Comparison(lambda _: compare_streams(), 60),
            "readers": Experiment(readers_and_writer),
        },
    ),
    Section(
        "live",
        "Live data",
        """\
The keys are UUIDs in a text column, and every second row replaces another. Both sides write to a file with one engine
thread. The processor time of the node includes HTTP, and that of DuckDB does not.""",
        {
            "live-commits": Comparison(compare_commits, 30),
            "live-dashboards": Comparison(compare_dashboards, 50),
            "size-restart": Comparison(compare_sizes, 20),
            "small-actions": Comparison(compare_small_actions, 35),
            "corrections": Comparison(compare_corrections, 30),
            "approvals": Comparison(compare_approvals),
            "days": Experiment(growth_with_days, 1),
        },
    ),
    Section(
        "storage",
        "Documents and keyed tables",
        "A write is acknowledged when it is on disk. Replication and recovery are measured on three node processes.",
        {
            "documents": Comparison(lambda _: documents(), 20),
            "restores": Comparison(lambda _: compare_restores()),
            "tables": Comparison(lambda _: tables(), 20),
            "document-latency": _without_facts(write_latency),
            "replication-lag": _without_facts(replication_lag),
            "table-recovery": _without_facts(table_recovery, 1),
        },
    ),
    Section(
        "fact-tables",
        "Several fact tables",
        """\
A subscription business has 2,000 accounts, 20,000 users and up to a million events. The events have three levels from
measures, and the age of their user as a computed one, whose members are most of what a start saves.
This checkout serves it as one cube with `parts`, and the earlier release as a query cube over the same cubes and one
for the tags. All times are the processor time of the node, without aggregates and the response cache. A start lasts
until the node is idle. The answers of both nodes are compared, and that for the tags with SQL in DuckDB alone.""",
        {"parts": Comparison(compare_fact_tables, 60)},
    ),
    Section(
        "distribution",
        "Distributed cubes",
        """\
Two data nodes are processes with one engine thread and half of the {rows} rows each. They answer over NATS to a query
cube in the measuring process. The reference is a cube in that process with all rows and two threads. A data node that
joins is timed until its rows appear in the answers of the query cube. Processor time is that of two data nodes and the
query cube together, all in one process. A placed table has two copies on three nodes. Whole copies are on three
simulated nodes, and their reference is a fourth one without placement. A written table is on three real nodes, whose
processor time includes their NATS servers. The load is one Arrow request with a million rows, for which
`server.max-body-size` is raised. Each of the ten frozen scenarios has changed 1,000 of them. A write that gets
`MAYBE_WRITTEN` is retried with its `Idempotency-Key`, and its time includes all attempts.""",
        {
            "distributed": Comparison(two_nodes, 40),
            "query-cubes": Comparison(processor_time),
            "placed-dashboard": Comparison(placed_dashboard),
            "placed-nodes": Experiment(placed_nodes, 3),
            "whole-copies": Comparison(whole_copies),
            "copied-nodes": Experiment(copied_nodes, 3),
            "written-rows": _without_facts(written_rows, 1),
            "written-loads": _without_facts(written_loads, 1),
            "late-node": Experiment(late_nodes, 2),
            "moved-rows": Comparison(lambda _: compare_moves()),
        },
    ),
    Section(
        "messages",
        "Typed messages and durable events",
        """\
All times are processor time of the one process that publishes and listens, without that of servers. Typed messages go
through the same NATS server on both sides. A durable event is an order and its invoice, each written in a transaction
with the injected session; orders are placed one after the other.""",
        {
            "typed-messages": Comparison(lambda _: compare_typed_messages(), 6),
            "durable-events": Comparison(lambda _: compare_durable_events(), 20),
        },
    ),
    Section(
        "jobs",
        "Durable listeners as a job queue",
        """\
A job inserts one row through an `AsyncSession`, in every queue. Its time is the processor time of the worker and of
PostgreSQL together, without publishing and without fsync. Four jobs run at once, with PgQueuer up to 20.""",
        {
            "job-queues": Comparison(lambda _: compare_job_queues()),
        },
    ),
    Section(
        "cluster",
        "A cluster of three nodes",
        """\
The nodes are three `af node start` processes on one machine, each with its own NATS servers. To simulate the failure of
a machine, a node and its servers are killed at once. During a failover, both surviving nodes are polled with
`GET /api/cluster` every 4 ms, send each other messenger requests every 5 ms, and write by compare-and-set. A pause is
the time between two successful responses. Idle load is measured for 20 s, with one sample for each node.""",
        {
            "node-death": _without_facts(cluster.node_death),
            "machine-death": _without_facts(cluster.machine_death),
            "messenger": Comparison(lambda _: messenger_request()),
            "formation": _without_facts(cluster.formation, 2),
            "handover": _without_facts(cluster.handover),
            "idle": _without_facts(cluster.idle, 1),
        },
    ),
)

ON_REQUEST = Section(
    "on-request",
    "Other engines in detail",
    "These benchmarks run only when they are named. The fact table has {rows} rows.",
    {"questions": Comparison(each_question, 60), "cubejs": Comparison(cubejs, 60)},
)

HEADLINES: Mapping[str, str] = {
    "visit-star": "One click in a pivot table, over joined tables",
    "visit-work-star": "The first 30 clicks, including background work",
    "visits-star": "The first 150 clicks, including background work",
    "visit-wide": "One click in a pivot table, over a single table",
    "routes": "A request to a route with three injected components",
    "start": "Starting the sample application",
    "node-death": "Failover: a new leader after `kill -9` of the old one",
}
"""The titles of the headline figures, by the names of their cases and figures."""
