"""`chaos` finds typical bugs, a seed replays them, and pytest reduces them to the fewest faults."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from fastapi import APIRouter
from hypothesis import given, strategies as st

from app_framework import Application
from app_framework.errors import FrameworkError
from app_framework.testing import DistributionTestHelper
from app_framework.testing.clusters.shrinking import shrink
from tests.testing.clusters.shop import MISTAKES, find_mistakes

ROOT = Path(__file__).parents[3]
FORGETFUL = """
import pytest
from fastapi import APIRouter
from app_framework import Application, Autowired, component

@component
class Names(set):
    pass

router = APIRouter()

@router.put("/names/{name}")
async def add(name: str, names: Autowired[Names]) -> int:
    names.add(name)
    SEEN.append(name)
    return len(names)

app = Application("forgetful", sources=[Names, router])
SEEN = []

@pytest.fixture
def counts():
    return []

class TestNames:
    @pytest.mark.distribution(seeds=1)
    def test_they_are_kept(self, distribution, counts):
        assert (counts, SEEN, vars(self)) == ([], [], {}), "a run sees what an earlier one has left"
        self.is_used = True
        (a,) = distribution.cluster(app, nodes=1)
        distribution.chaos("40s", every=lambda: counts.append(a.client.put(f"/names/{len(counts)}").json()))
        assert counts == sorted(counts)
"""


@pytest.mark.acceptance
@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_typical_bug_is_found_within_twenty_seeds(mistake: str) -> None:
    for seed in range(20):
        with DistributionTestHelper(seed=seed) as distribution:
            if found := find_mistakes(distribution, mistake):
                break
    assert found == [mistake]


@pytest.mark.soak
@pytest.mark.distribution(seeds=50)
def test_the_corrected_application_passes(distribution: DistributionTestHelper) -> None:
    assert find_mistakes(distribution) == []


@pytest.mark.acceptance
@pytest.mark.processes
def test_a_seed_has_the_same_history_in_three_processes() -> None:
    def run(hash_seed: str) -> str:
        command = [sys.executable, "-m", "tests.testing.clusters.shop", "1"]
        environ = os.environ | {"PYTHONHASHSEED": hash_seed}
        return subprocess.run(command, cwd=ROOT, env=environ, capture_output=True, text=True, check=True).stdout

    first, *others = map(run, "123")
    assert re.search(r"[0-9a-f]{16}", first)
    assert others == [first, first]


@pytest.mark.acceptance
@pytest.mark.processes
def test_a_failure_is_reduced_to_the_fewest_faults_and_can_be_replayed(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(test_forgetful=FORGETFUL)
    outcome = pytester.runpytest_subprocess("-p", "no:cacheprovider")
    outcome.assert_outcomes(failed=1)
    outcome.stdout.fnmatch_lines(
        ["*- cluster -*", "seed 0, at *", "*fault 1: kill a", "*restart a", "*fault 2: kill a", "*- fewest faults -*"]
    )
    shrunk = outcome.stdout.str().partition("fewest faults")[2]
    assert re.search(r"It also fails with 1 of the \d faults", shrunk)
    assert len(re.findall(r"fault \d: ", shrunk)) == 1

    command = re.findall(r"Replay: pytest (.*)", shrunk)[0].replace("'", "").split()
    replayed = pytester.runpytest_subprocess("-p", "no:cacheprovider", *command)
    replayed.assert_outcomes(failed=1)
    assert re.findall(r"history \w+", replayed.stdout.str()) == re.findall(r"history \w+", shrunk)


@pytest.mark.slow
def test_faults_come_although_their_lines_never_run_again(distribution: DistributionTestHelper) -> None:
    router = APIRouter()

    @router.post("/signup")
    async def sign_up() -> None:
        await asyncio.sleep(0.01)

    (node,), answers = distribution.cluster(Application("shop", sources=[router]), nodes=1), []
    distribution.chaos("2m", every=lambda: answers or answers.append(node.client.post("/signup")))
    assert distribution.report().count("  fault ") >= 7
    with pytest.raises(ValueError, match="at least two nodes"):
        distribution.chaos(faults=["cut"])


def test_an_async_test_gets_a_hint_on_how_to_write_it(distribution: DistributionTestHelper) -> None:
    async def test() -> None:
        for call in (lambda: distribution.cluster(Application("shop")), lambda: distribution.advance(1)):
            with pytest.raises(FrameworkError, match=r"Write it with `def`, and await coroutines with `node\.run"):
                call()

    asyncio.run(test())


@pytest.mark.slow
@given(st.sets(st.integers(1, 20), max_size=4))
def test_shrinking_keeps_exactly_the_faults_that_a_failure_needs(needed: set[int]) -> None:
    assert shrink(range(1, 21), needed.issubset, runs_max=1_000) == (tuple(sorted(needed)), True)


def test_shrinking_ends_after_its_number_of_runs() -> None:
    runs: list[object] = []
    assert shrink(range(1, 21), lambda faults: bool(runs.append(faults)), runs_max=5) == (tuple(range(1, 21)), False)
    assert len(runs) == 5
