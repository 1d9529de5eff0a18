"""All benchmarks, in sections. The docstring of the module or package of each one has its method."""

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
    """Benchmarks that belong together."""

    name: str
    """Selects all its benchmarks in `--only`."""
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
        {"ssb": Comparison(compare_star_queries, 25), "pivots": Comparison(compare_pivots, 25)},
    ),
    Section(
        "query-shapes",
        {"shapes": Experiment(compare_shapes)},
    ),
    Section(
        "engine",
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
        {
            "along-time": Comparison(along_time),
            "calendar-table": Comparison(lambda ground: compare_with_sums(ground.rows), 20),
            "trees": Comparison(lambda ground: compare_with_columns(ground.rows)),
        },
    ),
    Section(
        "risk",
        {
            "vectors": Comparison(lambda ground: compare_with_numpy(ground.rows)),
            "vectors-changes": Comparison(lambda ground: compare_after_changes(ground.rows)),
        },
    ),
    Section(
        "writes",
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
        {"parts": Comparison(compare_fact_tables, 60)},
    ),
    Section(
        "distribution",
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
        {
            "typed-messages": Comparison(lambda _: compare_typed_messages(), 6),
            "durable-events": Comparison(lambda _: compare_durable_events(), 20),
        },
    ),
    Section(
        "jobs",
        {
            "job-queues": Comparison(lambda _: compare_job_queues()),
        },
    ),
    Section(
        "cluster",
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
    {"questions": Comparison(each_question, 60), "cubejs": Comparison(cubejs, 60)},
)
"""These benchmarks run only when they are named."""
