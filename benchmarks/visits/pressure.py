"""The time until a response where background work could be in the way, against the same on an earlier release.

These rows show whether background work delays users. The same visits go to a fresh node of this checkout and to one of
an earlier release, and the mean wall time of a step is compared. A commit adds 100 orders. The last three scenarios use
the star and a memory limit. The target for their peak memory is the size of a container in which that limit is the
default. Each of the 20 users takes 8 steps, with pauses of a second, and each of the 50 cubes gets two steps. Every
answer is compared with that of SQL over the rows of its version.
"""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import cache, partial
from itertools import chain
from statistics import mean

import pyarrow as pa

from benchmarks.facts import Ground
from benchmarks.machine import read_peak_memory_mb
from benchmarks.processes import ROOT
from benchmarks.trials import Bound, Figure, Tell, merge_trials
from benchmarks.visits.by_hand import SqlShop, check_answer, open_sql
from benchmarks.visits.nodes import CUBE, Node, Taken, start_node
from benchmarks.visits.queries import Step, generate_visits
from benchmarks.visits.shop import LAYOUTS, Layout, Shop
from benchmarks.wire import post_arrow

USERS = 20
USER_STEPS = 8
USER_PAUSE_S = 1.0
CUBES = 50
COMMIT_ROWS = 100
COMMITS_MAX = 600
MEMORY_LIMIT_MB = 1000
PROCESS_LIMIT_MB = MEMORY_LIMIT_MB / 0.8 + 256
"""The size of the container in which `database.memory-limit` has this value by default."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """What the users of a node got."""

    steps: Sequence[Taken]
    commits: Mapping[int, pa.Table] = field(default_factory=dict)  # the orders that each version has added


@dataclass(frozen=True, slots=True)
class Scenario:
    """Something that happens to a fresh node of each side."""

    title: str
    run: Callable[[Node], Outcome]
    ratio_max: float
    cubes: Sequence[str] = (CUBE,)
    is_limited: bool = False  # whether the node has a memory limit, which its peak memory is compared with


def measure_without_pauses(layout: Layout, ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Send the steps of three visits, each as soon as the one before is answered."""

    def run(node: Node) -> Outcome:
        return Outcome([node.take_step(step) for step in chain(*generate_visits(3))])

    scenario = Scenario(f"Visits to {LAYOUTS[layout]} without any pause", run, 1)
    return _compare(scenario, Shop.generate(ground, layout), ground, trials, tell)


def measure_with_commits(layout: Layout, ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Let a user visit while orders arrive."""
    shop = Shop.generate(ground, layout)
    run = partial(_visit_beside_commits, shop.generate_orders(COMMIT_ROWS * COMMITS_MAX))
    return _compare(
        Scenario(f"Visit to {LAYOUTS[layout]} with a commit every second", run, 1), shop, ground, trials, tell
    )


def _visit_beside_commits(orders: pa.Table, node: Node) -> Outcome:
    commits: dict[int, pa.Table] = {}
    is_over = threading.Event()

    def commit_every_second() -> None:
        started_s = time.monotonic()
        for number in range(COMMITS_MAX):
            batch = orders.slice(number * COMMIT_ROWS, COMMIT_ROWS)
            commits[node.send(post_arrow("/database/tables/orders/rows", batch))["version"]] = batch
            if is_over.wait(started_s + number + 1 - time.monotonic()):
                return

    with ThreadPoolExecutor(1) as threads:
        writer = threads.submit(commit_every_second)
        try:
            steps = node.visit(generate_visits(1)[0])
        finally:
            is_over.set()
        writer.result()
    return Outcome(steps, commits)


def measure_many_users(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Let users visit at the same time. Their pauses are short and fixed, so that the node is seldom idle."""

    def visit(node: Node, steps: Sequence[Step]) -> list[Taken]:
        taken = []
        for step in steps:
            taken.append(node.take_step(step))
            time.sleep(USER_PAUSE_S)
        return taken

    def run(node: Node) -> Outcome:
        with ThreadPoolExecutor(USERS) as threads:
            return Outcome([*chain(*threads.map(partial(visit, node), generate_visits(USERS, USER_STEPS)))])

    scenario = Scenario(f"{USERS} users at once", run, 1.1, is_limited=True)
    return _compare(scenario, Shop.generate(ground, "star"), ground, trials, tell)


def measure_many_cubes(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Ask cubes over the same tables in turn, so that each has a reason to build aggregates and little use for them."""
    cubes = [f"{CUBE}{number}" for number in range(CUBES)]
    steps = [*chain(*generate_visits(3, 2 * CUBES // 3))]
    scenario = Scenario(f"{CUBES} cubes", lambda node: Outcome(node.visit(steps, cubes)), 1.1, cubes, is_limited=True)
    return _compare(scenario, Shop.generate(ground, "star"), ground, trials, tell)


def measure_many_rows(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Let a user visit ten times the rows, which do not fit into the memory limit unless they are compressed."""
    shop = Shop.generate(ground, "star", times=10)
    (steps,) = generate_visits(1)
    scenario = Scenario("Visit to ten times the rows", lambda node: Outcome(node.visit(steps)), 1.1, is_limited=True)
    return _compare(scenario, shop, ground, trials, tell)


def _compare(scenario: Scenario, shop: Shop, ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Run a scenario on one side after the other, because the background work of a node would delay the other one."""
    baseline = ground.baseline
    tried = []
    sides = {"this checkout": ROOT, baseline.name: baseline.folder}
    settings = [f"--database.memory-limit={MEMORY_LIMIT_MB}MB"] if scenario.is_limited else []
    with open_sql(shop) as sql:
        for _ in range(trials):
            waits_ms = {}
            peaks_mb = {}
            outcomes = {}
            for side in random.sample([*sides], len(sides)):
                with start_node(shop, *settings, checkout=sides[side], cubes=scenario.cubes) as node:
                    outcomes[side] = scenario.run(node)
                    peaks_mb[side] = read_peak_memory_mb(node.pid)
                waits = [step.waited_ms for step in outcomes[side].steps]
                waits_ms[side] = mean(waits)
                tell(f"{side}: {mean(waits):.0f} ms for a step, at most {max(waits):.0f} ms; {peaks_mb[side]:.0f} MB")
            _check_outcomes(outcomes, sql)
            ours_ms, theirs_ms = (waits_ms[side] for side in sides)
            title = f"{scenario.title}: time until the answer, against {baseline.name}"
            figures = [Figure(title, [ours_ms / theirs_ms], "x", Bound(scenario.ratio_max, noisy=True))]
            if scenario.is_limited:
                title = f"… peak memory, with a `database.memory-limit` of {MEMORY_LIMIT_MB:,} MB"
                figures.append(Figure(title, [peaks_mb["this checkout"]], "MB", Bound(PROCESS_LIMIT_MB)))
            tried.append(figures)
    return merge_trials(tried)


def _check_outcomes(outcomes: Mapping[str, Outcome], sql: SqlShop) -> None:
    """Compare each result with that of SQL over the orders of its version."""
    answer_once = cache(sql.answer)
    for side, outcome in outcomes.items():
        waiting = sorted(outcome.commits)
        answers = sorted(
            (answer for step in outcome.steps for answer in step.answers), key=lambda answer: answer.version
        )
        with sql.undo_afterwards():
            for answer in answers:
                while waiting and waiting[0] <= answer.version:
                    sql.insert(outcome.commits[waiting.pop(0)])
                expected = sql.answer(answer.pivot) if outcome.commits else answer_once(answer.pivot)
                check_answer(side, answer.pivot, answer.rows, expected)
