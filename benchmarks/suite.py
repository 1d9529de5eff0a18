"""Pivot queries to our cube, against the engines that one might use instead.

Polars, DataFusion and chdb hold the same data in the form that suits each of them best.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from statistics import geometric_mean

from benchmarks.comparison import NOT_INSTALLED, Case, Side, Target
from benchmarks.facts import Ground
from benchmarks.peers import PEERS, Peer, open_peer
from benchmarks.questions import SUITE, Checksum, SuiteQuestion


@contextlib.contextmanager
def engine_suite(ground: Ground) -> Iterator[Sequence[Case]]:
    """Everything in this process, with the same files loaded; engines with different results are not compared."""
    with _opened(ground) as (peers, absent):
        ours = _side(lambda question: ground.cube.query_sync(question.asked))
        references = {name: _side(peer.run) for name, peer in peers.items()}
        title = f"{len(SUITE)} pivot queries over a database file, in process, geometric mean"
        yield [Case("suite", title, ours, references, Target(0.9, every=True), absent)]


@contextlib.contextmanager
def each_question(ground: Ground) -> Iterator[Sequence[Case]]:
    """The same, a line for each query: where the others win. It is measured when it is asked for only."""
    with _opened(ground) as (peers, absent):
        yield [
            Case(
                f"question-{number}",
                query.name,
                partial(_run_ms, lambda question: ground.cube.query_sync(question.asked), query),
                {name: partial(_run_ms, peer.run, query) for name, peer in peers.items()},
                absent=absent,
            )
            for number, query in enumerate(SUITE, start=1)
        ]


@contextlib.contextmanager
def _opened(ground: Ground) -> Iterator[tuple[Mapping[str, Peer], Mapping[str, str]]]:
    """Yield the peers that are here, and why others are not."""
    with contextlib.ExitStack() as stack:
        expected = {query.name: _checksum(ground, query) for query in SUITE}
        peers = dict[str, Peer]()
        absent = dict[str, str]()
        for name in PEERS:
            try:
                peers[name] = open_peer(name, ground.files)
            except ImportError:
                absent[name] = NOT_INSTALLED
                continue
            stack.callback(peers[name].close)
            _compare(name, peers[name], expected)
        yield peers, absent


def _side(run: Callable[[SuiteQuestion], object]) -> Side:
    return lambda: geometric_mean([_run_ms(run, query) for query in SUITE])


def _run_ms(run: Callable[[SuiteQuestion], object], question: SuiteQuestion) -> float:
    started = time.perf_counter()
    run(question)
    return (time.perf_counter() - started) * 1000


def _checksum(ground: Ground, question: SuiteQuestion) -> Checksum:
    result = ground.cube.query_sync(question.asked)
    place = len(question.asked.levels)
    return len(result), sum(int(str(row[place])) for row in result.rows)


def _compare(name: str, peer: Peer, expected: Mapping[str, Checksum]) -> None:
    """Refuse to compare times of results that are not the same.

    Raises:
        RuntimeError: one is not.
    """
    for query in SUITE:
        if (found := peer.checksum(query)) != expected[query.name]:
            raise RuntimeError(f"{name}, {query.name}: {found} and not {expected[query.name]}")
