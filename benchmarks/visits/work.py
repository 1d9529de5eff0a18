"""The processor time of a node, against that of DuckDB alone and of Polars."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from statistics import geometric_mean

from benchmarks.facts import Ground
from benchmarks.machine import resident_memory_mb, wait_until_idle
from benchmarks.trials import Bound, Figure, Tell, merge_trials
from benchmarks.visits.by_hand import BY_HAND, Rows, SqlShop, check_answer, open_sql
from benchmarks.visits.nodes import Node, start_node
from benchmarks.visits.queries import STEPS, TWELVE, Pivot, Step, generate_unrelated, generate_visits
from benchmarks.visits.shop import LAYOUTS, Layout, Shop

VISITS = 5
UNRELATED = 200
OURS = "the node"
POLARS = "Polars"
NO_AGGREGATES = {"aggregates": "none"}

Side = Callable[[Step], tuple[float, Sequence[Rows]]]
"""Answers a step, and returns its processor time in milliseconds with the rows of each query."""


def measure_visits(layout: Layout, ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Let five users visit a fresh node, one after the other."""
    shop = Shop.generate(ground, layout)
    tried = []
    with open_sql(shop) as sql:
        references = _open_references(sql)
        for _ in range(trials):
            with start_node(shop) as node:
                tried.append(_time_visits(layout, node, references, tell))
    return merge_trials(tried)


def _time_visits(layout: Layout, node: Node, references: Mapping[str, Side], tell: Tell) -> Sequence[Figure]:
    sides: Mapping[str, Side] = {OURS: partial(_ask_node, node), **references}
    started_ms = node.read_processor_ms()
    times: list[Mapping[str, float]] = []
    work_ms = []  # of the node, until the end of each visit
    for number, visit in enumerate(generate_visits(VISITS), start=1):
        times += [_time_step(step, sides, after_ours=node.pause) for step in visit]
        if number == VISITS:
            wait_until_idle(node.pid)
        work_ms.append(node.read_processor_ms() - started_ms)
        steps = ", ".join(f"{side} {_average(times[-STEPS:], side):.0f} ms" for side in sides)
        tell(f"visit {number} of {VISITS}: a step takes {steps}; all work of the node so far {work_ms[-1]:.0f} ms")
    first = times[:STEPS]
    first_work = work_ms[0] / _add_up(first, BY_HAND)
    all_work = work_ms[-1] / _add_up(times, BY_HAND)
    title = f"Step of the first visit to {LAYOUTS[layout]}, against DuckDB"
    return [
        Figure(title, [_divide(first, BY_HAND)], "x", Bound(0.3, noisy=True), f"visit-{layout}", BY_HAND),
        Figure("… against Polars", [_divide(first, POLARS)], "x", Bound(0.5, noisy=True)),
        Figure("… its processor time", [_average(first, OURS)], "ms"),
        Figure("… background work in the pauses of the visit", [(work_ms[0] - _add_up(first, OURS)) / 1000]),
        Figure("… all work of the visit, against DuckDB", [first_work], "x", None, f"visit-work-{layout}", BY_HAND),
        Figure("… background work after the start, before the visit", [node.after_start_ms / 1000]),
        Figure("Step of five visits, against DuckDB", [_divide(times, BY_HAND)], "x", Bound(0.3, noisy=True)),
        Figure("… against Polars", [_divide(times, POLARS)], "x", Bound(0.5, noisy=True)),
        Figure("… all work, against DuckDB", [all_work], "x", Bound(0.8, noisy=True), f"visits-{layout}", BY_HAND),
        Figure("… memory of the node afterwards", [resident_memory_mb(node.pid)], "MB"),
    ]


def measure_twelve(layout: Layout, ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Ask twelve pivots of a node without aggregates or cached answers. A trial is a round over all of them."""
    shop = Shop.generate(ground, layout)
    with open_sql(shop) as sql, start_node(shop, "--server.answer-cache=0", options=NO_AGGREGATES) as node:
        sides: Mapping[str, Side] = {OURS: partial(_ask_node, node), **_open_references(sql)}
        first, *rounds = ([_time_step([pivot], sides) for pivot in TWELVE] for _ in range(trials + 1))
    for pivot, *times in zip(TWELVE, *rounds, strict=True):
        each = ", ".join(f"{side} {_average(times, side):.0f} ms" for side in sides)
        tell(f"{pivot.measures[0]} by {', '.join(pivot.used_levels) or 'nothing'}: {each}")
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
                ours_ms, plain_ms = node.read_processor_ms() - before_ms, plain.read_processor_ms() - plain_before_ms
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
    """Return the time of each side, after its answers have been compared with those of SQL."""
    times = {}
    answers = {}
    for side in random.sample([*sides], len(sides)):
        times[side], answers[side] = sides[side](step)
        if side == OURS:
            after_ours()
    expected = answers.pop(BY_HAND)
    for side, found in answers.items():
        for pivot, rows, right in zip(step, found, expected, strict=True):
            check_answer(side, pivot, rows, right)
    return times


def _ask_node(node: Node, step: Step) -> tuple[float, Sequence[Rows]]:
    taken = node.take_step(step)
    return taken.processor_ms, [answer.rows for answer in taken.answers]


def _ask_here(answer: Callable[[Pivot], Rows], step: Step) -> tuple[float, Sequence[Rows]]:
    before_s = time.process_time()
    answers = [answer(pivot) for pivot in step]
    return (time.process_time() - before_s) * 1000, answers


def _divide(times: Sequence[Mapping[str, float]], reference: str) -> float:
    return _average(times, OURS) / _average(times, reference)


def _average(times: Iterable[Mapping[str, float]], side: str) -> float:
    return geometric_mean(each[side] for each in times)


def _add_up(times: Iterable[Mapping[str, float]], side: str) -> float:
    return sum(each[side] for each in times)
