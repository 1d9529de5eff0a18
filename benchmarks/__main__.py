"""`python -m benchmarks`: measure, print, and write `results.md`. The exit code is 1 if a target is missed."""

from __future__ import annotations

import argparse
import atexit
import contextlib
import gc
import signal
import sys
import time
import traceback
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NoReturn

from benchmarks.comparison import measure
from benchmarks.facts import ROWS, Ground
from benchmarks.machine import machine_facts
from benchmarks.report import Results, list_failures, render_page, render_tables
from benchmarks.sections import ON_REQUEST, SECTIONS, Comparison, Experiment
from benchmarks.trials import Tell

RESULTS = Path(__file__).with_name("results.md")
ROUNDS = 9
ROUNDS_MIN = 3
QUICK_ROUNDS, QUICK_TRIALS, QUICK_ROWS = 3, 1, 600_000
LATE_AFTER_S = 24 * 60
"""From then on, everything is repeated as little as possible, so that a slow machine finishes within half an hour."""
TIMEOUT_S = 300
"""The time after which a benchmark is given up, so that one that hangs does not cost the whole run."""


def main(arguments: Sequence[str], *, timeout_s: int | None = None) -> int:
    """Run the selected benchmarks, one after the other."""
    options = _parse_options(arguments)
    machine, started = machine_facts(), time.monotonic()
    tell = partial(_print_progress, started)
    found: list[Results] = []
    with Ground(options.rows) as ground:
        for section in (*SECTIONS, ON_REQUEST):
            found.append(results := Results(section))
            for name in filter(options.only.__contains__, section.benchmarks):
                tell(f"{name} ({options.only.index(name) + 1} of {len(options.only)})")
                begun = time.monotonic()
                planned = section.benchmarks[name]
                benchmark = _shorten(planned) if begun - started > LATE_AFTER_S else planned
                try:
                    with _limit_time(timeout_s):
                        _run(benchmark, ground, options, results, tell)
                except Exception:
                    tell(f"{name} failed:\n{traceback.format_exc()}")
                    results.failed.append(name)
                tell(f"{name} took {time.monotonic() - begun:.0f} s")
            for text in render_tables(results):
                print(f"\n{text}\n", flush=True)
        print(*list_failures(found))
        is_whole = options.only == _list_defaults() and not options.quick
        if (output := options.output or (RESULTS if is_whole else None)) is not None:
            text = render_page(found, machine, rows=options.rows, elapsed_s=time.monotonic() - started)
            output.write_text(text, encoding="utf-8")
    return 0 if all(results.is_passed for results in found) else 1


def _shorten(benchmark: Comparison | Experiment) -> Comparison | Experiment:
    return replace(benchmark, trials=1) if isinstance(benchmark, Experiment) else replace(benchmark, seconds=0)


def _run(
    benchmark: Comparison | Experiment, ground: Ground, options: argparse.Namespace, results: Results, tell: Tell
) -> None:
    if isinstance(benchmark, Experiment):
        results.figures += benchmark.run(ground, options.trials or benchmark.trials, tell)
        return
    failed: dict[str, str] = {}
    results.lines += measure(
        [partial(benchmark.open, ground)],
        rounds=options.rounds or ROUNDS,
        rounds_min=options.rounds or ROUNDS_MIN,
        time_limit_s=benchmark.seconds,
        tell=tell,
        failed=failed,
    )
    for name, reason in failed.items():
        tell(f"{name} failed: {reason}")
    results.failed += failed


@contextlib.contextmanager
def _limit_time(seconds: int | None) -> Iterator[None]:
    """Interrupt the block when its time is over, and again and again if its clean-up hangs too."""
    if seconds is None:
        yield
        return

    def interrupt(*_: object) -> NoReturn:
        raise RuntimeError(f"the benchmark did not finish within {seconds} s")

    signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, seconds, seconds / 10)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def _print_progress(started: float, text: str) -> None:
    minutes, seconds = divmod(int(time.monotonic() - started), 60)
    print(f"[{minutes:2}:{seconds:02}] {text}", file=sys.stderr, flush=True)


def _parse_options(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser("python -m benchmarks", description="Run the benchmarks.")
    parser.add_argument(
        "--only", type=_parse_names, default=_list_defaults(), help=f"some of {', '.join(_list_choices())}"
    )
    parser.add_argument(
        "--rounds", type=_parse_count, help=f"how often each side is measured ({ROUNDS_MIN} to {ROUNDS}, by its time)"
    )
    parser.add_argument("--trials", type=_parse_count, help="how often each experiment is repeated (1 to 5)")
    parser.add_argument("--rows", type=_parse_count, help=f"the size of the fact tables ({ROWS:,})")
    parser.add_argument(
        "--quick", action="store_true", help=f"{QUICK_ROUNDS} rounds, {QUICK_TRIALS} trial and {QUICK_ROWS:,} rows"
    )
    parser.add_argument("--output", type=Path, help="the file for the page; a whole run writes benchmarks/results.md")
    options = parser.parse_args(arguments)
    if options.quick:
        options.rounds, options.trials = options.rounds or QUICK_ROUNDS, options.trials or QUICK_TRIALS
    options.rows = options.rows or (QUICK_ROWS if options.quick else ROWS)
    return options


def _parse_count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text} is not a positive whole number")
    return int(text)


def _parse_names(text: str) -> list[str]:
    """Return the benchmarks that a list of names selects, in the order in which they run."""
    choices, names = _list_choices(), text.split(",")
    if unknown := [name for name in names if name not in choices]:
        raise argparse.ArgumentTypeError(f"there is no {', '.join(unknown)}; choose from {', '.join(choices)}")
    selected = {each for name in names for each in choices[name]}
    return [name for name in choices if name in selected]


def _list_defaults() -> list[str]:
    return [name for section in SECTIONS for name in section.benchmarks]


def _list_choices() -> dict[str, list[str]]:
    """Return the names of sections and of benchmarks, each with the benchmarks that it selects."""
    single = {name: [name] for name in (*_list_defaults(), *ON_REQUEST.benchmarks)}
    return {section.name: list(section.benchmarks) for section in SECTIONS} | single


if __name__ == "__main__":
    # A supervisor's SIGTERM unwinds like Ctrl+C, so that no server is left behind.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    gc.freeze()  # garbage is collected before each sample, and the imported modules would make that slow
    atexit.register(gc.unfreeze)  # or DuckDB reports its frozen objects as leaks
    raise SystemExit(main(sys.argv[1:], timeout_s=TIMEOUT_S))
