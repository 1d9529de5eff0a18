"""The processor time of a node, against that of DuckDB alone and of Polars.

A shop has 3,000,000 orders, as a star and as one wide table. Each row starts a fresh node with default settings, waits
until it is idle, and asks it over HTTP. A visit is 30 generated steps of a user who changes one thing at a time. No
query is sent twice, and the node has seen none of them before. After a step, the user pauses until the node is idle, or
has worked for 4 s. All times are processor time, and the mean of the steps is geometric. *All work* also counts what
the node does in the pauses, such as building aggregates. A first visit has three seeds, each on a fresh node.

Three more kinds of visit go to the star. One has 12 steps, and each of its queries also counts the distinct buyers. A
quick user pauses for 0.5 s, so the time of a step includes any build that runs beside it. The visit to ten times the
rows has one seed, and its pauses last until the node is idle.

DuckDB has its tables in memory, compressed by a `CHECKPOINT`, and Polars has categorical texts. Both run in the
measuring process, without HTTP and without summary tables. Every answer of the node and of Polars is compared with that
of SQL. For the 12 pivots, aggregates and the response cache are turned off.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from statistics import geometric_mean, quantiles

from benchmarks.facts import Ground
from benchmarks.machine import resident_memory_mb, wait_until_idle
from benchmarks.trials import Bound, Figure, Tell, merge_trials
from benchmarks.visits.by_hand import BY_HAND, Rows, SqlShop, check_answer, open_sql
from benchmarks.visits.nodes import Node, start_node
from benchmarks.visits.queries import TWELVE, Pivot, Step, generate_unrelated, generate_visits
from benchmarks.visits.shop import LAYOUTS, Layout, Shop

SEEDS = (0, 100, 200)
"""The steps of a first visit decide its ratio more than most changes of the node, so the median of several counts."""
VISITS = 5
DISTINCT_STEPS = 12
QUICK_PAUSE_S = 0.5
UNRELATED = 200
OURS = "the node"
POLARS = "Polars"
NO_AGGREGATES = {"aggregates": "none"}

Side = Callable[[Step], tuple[float, Sequence[Rows]]]
"""Answers a step, and returns its processor time in milliseconds with the rows of each query."""


@dataclass(frozen=True, slots=True)
class _Visit:
    """The processor times of some steps."""

    times: Sequence[Mapping[str, float]]  # of each step, by side
    work_ms: float  # of the node, also in the pauses

    @property
    def work_ratio(self) -> float:
        """All work of the node, divided by that of DuckDB."""
        return self.work_ms / _add_up(self.times, BY_HAND)


def measure_visits(layout: Layout, ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Let a user visit a fresh node for each seed. Four more users follow the first one."""
    shop = Shop.generate(ground, layout)
    firsts: list[Sequence[Figure]] = []
    series = []
    with open_sql(shop) as sql:
        references = _open_references(sql)
        for seed in SEEDS * trials:
            with start_node(shop) as node:
                generated = generate_visits(VISITS if seed == SEEDS[0] else 1, seed=seed)
                visits = [_time_visit(node, steps, references, node.pause, tell) for steps in generated]
                firsts.append(_describe_first_visit(layout, visits[0], node))
                if seed == SEEDS[0]:
                    series.append(_describe_series(visits, node))
    return [*merge_trials(firsts), *merge_trials(series)]


def _describe_first_visit(layout: Layout, visit: _Visit, node: Node) -> Sequence[Figure]:
    title = f"Step of the first visit to {LAYOUTS[layout]}, against DuckDB"
    work_title = "… all work of the visit, against DuckDB"
    return [
        Figure(title, [_divide(visit.times, BY_HAND)], "x", Bound(0.35, noisy=True)),
        Figure("… against Polars", [_divide(visit.times, POLARS)], "x", Bound(0.5, noisy=True)),
        *_describe_steps(visit),
        Figure("… background work in the pauses of the visit", [(visit.work_ms - _add_up(visit.times, OURS)) / 1000]),
        Figure(work_title, [visit.work_ratio], "x", Bound(1.6, noisy=True)),
        Figure("… background work after the start, before the visit", [node.after_start_ms / 1000]),
    ]


def _describe_series(visits: Sequence[_Visit], node: Node) -> Sequence[Figure]:
    whole = _Visit([step for visit in visits for step in visit.times], sum(visit.work_ms for visit in visits))
    work_title = "… all work, against DuckDB"
    return [
        Figure("Step of five visits, against DuckDB", [_divide(whole.times, BY_HAND)], "x", Bound(0.35, noisy=True)),
        Figure("… against Polars", [_divide(whole.times, POLARS)], "x", Bound(0.5, noisy=True)),
        *_describe_steps(whole),
        Figure(work_title, [whole.work_ratio], "x", Bound(1.1, noisy=True)),
        Figure("… memory of the node afterwards", [resident_memory_mb(node.pid)], "MB"),
    ]


def _describe_steps(visit: _Visit) -> Sequence[Figure]:
    slow_ms = _find_slow_ms(visit.times, OURS)
    return [
        Figure("… its mean processor time", [_average(visit.times, OURS)], "ms"),
        Figure("… its 95th percentile", [slow_ms], "ms"),
        Figure("… that percentile, against DuckDB's", [slow_ms / _find_slow_ms(visit.times, BY_HAND)], "x"),
    ]


def measure_distinct_counts(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Let a user who always shows the number of buyers visit a fresh node, for each seed."""
    shop = Shop.generate(ground, "star")
    tried = []
    with open_sql(shop) as sql:
        for seed in SEEDS * trials:
            (steps,) = generate_visits(1, DISTINCT_STEPS, seed=seed, always=("buyers",))
            with start_node(shop) as node:
                visit = _time_visit(node, steps, {BY_HAND: partial(_ask_here, sql.answer)}, node.pause, tell)
            # The few slow steps are what such a user waits for, and a geometric mean hides them.
            ratio = _add_up(visit.times, OURS) / _add_up(visit.times, BY_HAND)
            total = Figure("… the total time of its steps, against DuckDB", [ratio], "x", Bound(0.3, noisy=True))
            step, *details = _describe_visit("Step of a first visit with a distinct count", visit)
            tried.append([step, total, *details])
    return merge_trials(tried)


def measure_quick_user(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Let a user whose pauses are shorter than a build visit a fresh node, for each seed."""
    shop = Shop.generate(ground, "star")
    tried = []
    with open_sql(shop) as sql:
        for seed in SEEDS * trials:
            with start_node(shop) as node:
                visit = _time_quick_visit(node, generate_visits(1, seed=seed)[0], sql)
            tell(_summarize(visit))
            tried.append(_describe_visit("Step of a quick user's first visit", visit, 0.4))
    return merge_trials(tried)


def measure_large_visit(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Let a user visit ten times the rows."""
    shop = Shop.generate(ground, "star", times=10)
    (steps,) = generate_visits(1)
    tried = []
    with open_sql(shop) as sql:
        references = _open_references(sql)
        for _ in range(trials):
            with start_node(shop) as node:
                visit = _time_visit(node, steps, references, partial(wait_until_idle, node.pid), tell)
            step, *details = _describe_visit("Step of a first visit to ten times the rows", visit, 0.15)
            tried.append([step, Figure("… against Polars", [_divide(visit.times, POLARS)], "x"), *details])
    return merge_trials(tried)


def _describe_visit(title: str, visit: _Visit, ratio_max: float | None = None) -> Sequence[Figure]:
    target = None if ratio_max is None else Bound(ratio_max, noisy=True)
    return [
        Figure(f"{title}, against DuckDB", [_divide(visit.times, BY_HAND)], "x", target),
        *_describe_steps(visit),
        Figure("… all work of the visit, against DuckDB", [visit.work_ratio], "x"),
    ]


def _time_visit(
    node: Node, steps: Sequence[Step], references: Mapping[str, Side], pause: Callable[[], None], tell: Tell
) -> _Visit:
    sides: Mapping[str, Side] = {OURS: partial(_ask_node, node), **references}
    started_ms = node.read_processor_ms()
    times = [_time_step(step, sides, after_ours=pause) for step in steps]
    wait_until_idle(node.pid)
    visit = _Visit(times, node.read_processor_ms() - started_ms)
    tell(_summarize(visit))
    return visit


def _time_quick_visit(node: Node, steps: Sequence[Step], sql: SqlShop) -> _Visit:
    """Run the SQL after the whole visit, because the node would get its time as a longer pause."""
    started_ms = node.read_processor_ms()
    taken = []
    for step in steps:
        taken.append(_ask_node(node, step))
        time.sleep(QUICK_PAUSE_S)
    wait_until_idle(node.pid)
    work_ms = node.read_processor_ms() - started_ms
    times = []
    for step, (ours_ms, results) in zip(steps, taken, strict=True):
        sql_ms, expected = _ask_here(sql.answer, step)
        _check_step(OURS, step, results, expected)
        times.append({OURS: ours_ms, BY_HAND: sql_ms})
    return _Visit(times, work_ms)


def _summarize(visit: _Visit) -> str:
    steps = ", ".join(f"{side} {_average(visit.times, side):.0f} ms" for side in sorted(visit.times[0]))
    return f"a step takes {steps}; all work of the node {visit.work_ms:.0f} ms"


def measure_twelve(layout: Layout, ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Ask twelve pivots of a node without aggregates or cached results. A trial is a round over all of them."""
    shop = Shop.generate(ground, layout)
    with open_sql(shop) as sql, start_node(shop, "--server.answer-cache=0", options=NO_AGGREGATES) as node:
        sides: Mapping[str, Side] = {OURS: partial(_ask_node, node), **_open_references(sql)}
        first, *rounds = ([_time_step([pivot], sides) for pivot in TWELVE] for _ in range(trials + 1))
    for pivot, *times in zip(TWELVE, *rounds, strict=True):
        averages = ", ".join(f"{side} {_average(times, side):.0f} ms" for side in sides)
        tell(f"{pivot.measures[0]} by {', '.join(pivot.used_levels) or 'nothing'}: {averages}")
    title = f"{len(TWELVE)} pivots over {LAYOUTS[layout]} without aggregates, against DuckDB"
    return [
        Figure(title, [_divide(times, BY_HAND) for times in rounds], "x", Bound(0.85, noisy=True)),
        Figure("… against Polars", [_divide(times, POLARS) for times in rounds], "x", Bound(1.1, noisy=True)),
        Figure("… the first time that each is asked, against DuckDB", [_divide(first, BY_HAND)], "x"),
    ]


def measure_unrelated(layout: Layout, ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Send queries from which there is little to learn, and add up all work of a node with and without aggregates."""
    shop = Shop.generate(ground, layout)
    ratios = []
    with open_sql(shop) as sql:
        for _ in range(trials):
            with start_node(shop) as node, start_node(shop, options=NO_AGGREGATES) as plain:
                sides = {OURS: partial(_ask_node, node), "the node without aggregates": partial(_ask_node, plain)}
                sides[BY_HAND] = partial(_ask_here, sql.answer)
                before_ms = node.read_processor_ms()
                plain_before_ms = plain.read_processor_ms()
                for step in generate_unrelated(UNRELATED):
                    _time_step(step, sides, after_ours=node.pause)
                wait_until_idle(node.pid)
                ours_ms = node.read_processor_ms() - before_ms
                plain_ms = plain.read_processor_ms() - plain_before_ms
            tell(f"all work: {ours_ms:.0f} ms, and {plain_ms:.0f} ms without aggregates")
            ratios.append(ours_ms / plain_ms)
    title = f"{UNRELATED} unrelated queries to {LAYOUTS[layout]}, all work, against `aggregates: none`"
    return [Figure(title, ratios, "x", Bound(1.25, noisy=True))]


def _open_references(sql: SqlShop) -> Mapping[str, Side]:
    from benchmarks.peers.polars_shop import PolarsShop  # only the benchmarks that need Polars import it

    return {BY_HAND: partial(_ask_here, sql.answer), POLARS: partial(_ask_here, PolarsShop(sql.shop).answer)}


def _time_step(
    step: Step, sides: Mapping[str, Side], after_ours: Callable[[], None] = lambda: None
) -> Mapping[str, float]:
    """Return the time of each side, after its results have been compared with those of SQL."""
    times = {}
    results = {}
    for side in random.sample([*sides], len(sides)):
        times[side], results[side] = sides[side](step)
        if side == OURS:
            after_ours()
    expected = results.pop(BY_HAND)
    for side, found in results.items():
        _check_step(side, step, found, expected)
    return times


def _check_step(side: str, step: Step, results: Sequence[Rows], expected: Sequence[Rows]) -> None:
    for pivot, rows, right in zip(step, results, expected, strict=True):
        check_answer(side, pivot, rows, right)


def _ask_node(node: Node, step: Step) -> tuple[float, Sequence[Rows]]:
    taken = node.take_step(step)
    return taken.processor_ms, [answer.rows for answer in taken.answers]


def _ask_here(answer: Callable[[Pivot], Rows], step: Step) -> tuple[float, Sequence[Rows]]:
    before_s = time.process_time()
    results = [answer(pivot) for pivot in step]
    return (time.process_time() - before_s) * 1000, results


def _divide(times: Sequence[Mapping[str, float]], reference: str) -> float:
    return _average(times, OURS) / _average(times, reference)


def _average(times: Iterable[Mapping[str, float]], side: str) -> float:
    return geometric_mean(by_side[side] for by_side in times)


def _find_slow_ms(times: Iterable[Mapping[str, float]], side: str) -> float:
    """Return the 95th percentile of the steps."""
    return quantiles((step[side] for step in times), n=20, method="inclusive")[-1]


def _add_up(times: Iterable[Mapping[str, float]], side: str) -> float:
    return sum(by_side[side] for by_side in times)
