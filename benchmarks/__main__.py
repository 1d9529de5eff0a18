"""`python -m benchmarks`: measure, print, and write the records. It fails on a wrong result or a regression."""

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
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import NoReturn

from benchmarks.baseline import RELEASE
from benchmarks.comparison import measure
from benchmarks.facts import ROWS, Ground
from benchmarks.machine import machine_facts, name_conditions, name_processors
from benchmarks.page import publish_results
from benchmarks.records import ATTEMPTS
from benchmarks.report import RECORDS, Results
from benchmarks.sections import ON_REQUEST, SECTIONS, Comparison, Experiment
from benchmarks.trials import Tell
from benchmarks.verdict import Judge, Measurement

ROUNDS = 9
ROUNDS_MIN = 3
QUICK_ROUNDS = 3
QUICK_TRIALS = 1
QUICK_ROWS = 600_000
LATE_AFTER_S = 24 * 60
"""From then on, everything is repeated as little as possible. A whole run still takes one to two hours on two cores."""
TIMEOUT_S = 1800
"""The time after which a benchmark is given up, so that one that hangs does not cost the whole run."""


def main(arguments: Sequence[str], *, timeout_s: int | None = None) -> int:
    """Run the selected benchmarks, one after the other."""
    options = _parse_options(arguments)
    machine = machine_facts()
    started = time.perf_counter()
    tell = partial(_print_progress, started)
    results = _read_results(options, machine)
    sections = (*SECTIONS, ON_REQUEST)
    judge = Judge(results, is_elsewhere=results.recorded_on != name_processors(machine), accept=options.accept)
    benchmarks = {name: benchmark for section in sections for name, benchmark in section.benchmarks.items()}

    def run(name: str, benchmark: Comparison | Experiment) -> None:
        begun = time.perf_counter()
        try:
            with _limit_time(timeout_s):
                measurement = _measure(benchmark, ground, options, tell)
        except Exception as error:
            tell(f"{name} failed:\n{traceback.format_exc()}")
            measurement = Measurement(errors=[repr(error)])
        judge.enter(name, measurement)
        tell(f"{name} took {time.perf_counter() - begun:.0f} s")
        print("", *(measurement.errors or results.render_tables([name])), "", sep="\n", flush=True)

    with Ground(options.rows, baseline=options.baseline) as ground:
        for number, name in enumerate(options.only, start=1):
            tell(f"{name} ({number} of {len(options.only)})")
            run(name, _shorten(benchmarks[name]) if time.perf_counter() - started > LATE_AFTER_S else benchmarks[name])
        for attempt in range(2, ATTEMPTS + 1):  # at the end, when whatever kept the machine busy may be over
            for name in filter(judge.regressions.get, options.only):
                tell(f"{name} is slower than its record (measurement {attempt} of {ATTEMPTS})")
                run(name, benchmarks[name])
        if options.is_whole or not options.update or not results.origin:
            when = f"on {datetime.now(UTC):%Y-%m-%d}, in {(time.perf_counter() - started) / 60:.0f} minutes"
            results.origin = f"`make bench` measured these figures {when}. Fact tables have {options.rows:,} rows."
            results.machine = machine
            results.elsewhere = {}
        for name in options.only:
            results.elsewhere.pop(name, None)
            if results.machine != machine and name_conditions(machine) != name_processors(results.machine):
                results.elsewhere[name] = name_conditions(machine)
        if not options.update:
            results.rows = {name: results.rows[name] for name in options.only}
    if options.output:
        options.output.write_text(results.render(), encoding="utf-8")
    elif options.update:
        results.write(RECORDS)
        publish_results(results, RECORDS.parent)
    print(*_summarize(judge, options), sep="\n")
    return 1 if judge.list_failures() else 0


def _read_results(options: argparse.Namespace, machine: Sequence[str]) -> Results:
    """Return the results with the records that apply to this run."""
    here = name_processors(machine)
    if not options.is_comparable or not RECORDS.exists():
        return Results(recorded_on=here)
    results = Results.read(RECORDS)
    if options.accept and not options.is_whole and results.recorded_on != here:
        raise SystemExit(
            f"the records of {RECORDS.name} are from another machine, with {results.recorded_on}. "
            "Run all benchmarks to replace them, or keep them with --update."
        )
    return replace(results, recorded_on=here) if options.accept else results


def _summarize(judge: Judge, options: argparse.Namespace) -> Iterator[str]:
    for name, labels in judge.unmatched.items():
        yield from (f"{name} no longer has a row for this record: {label}" for label in labels)
    if not options.is_comparable:
        yield "The ratios were not compared with the records, which need the full size, enough rounds and the release."
    yield from judge.list_failures() or ["Passed."]
    if regressed := ",".join(filter(judge.regressions.get, options.only)):
        yield f'If that is intended: make bench ARGS="--only {regressed} --accept"'


def _shorten(benchmark: Comparison | Experiment) -> Comparison | Experiment:
    return replace(benchmark, trials=1) if isinstance(benchmark, Experiment) else replace(benchmark, seconds=0)


def _measure(
    benchmark: Comparison | Experiment, ground: Ground, options: argparse.Namespace, tell: Tell
) -> Measurement:
    if isinstance(benchmark, Experiment):
        figures = benchmark.run(ground, options.trials or benchmark.trials, tell)
        return Measurement(
            [*figures], [f"{figure.title}: {sum(figure.values):g}" for figure in figures if figure.is_wrong]
        )
    failed: dict[str, str] = {}
    lines = measure(
        [partial(benchmark.open, ground)],
        rounds=options.rounds or ROUNDS,
        rounds_min=options.rounds or ROUNDS_MIN,
        time_limit_s=benchmark.seconds,
        tell=tell,
        failed=failed,
    )
    return Measurement([*lines], [f"{name}, {reason}" for name, reason in failed.items()])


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
    minutes, seconds = divmod(int(time.perf_counter() - started), 60)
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
    parser.add_argument(
        "--baseline", type=_parse_checkout, help=f"a checkout to compare with, instead of release {RELEASE}"
    )
    parser.add_argument("--output", type=Path, help="write all rows to this Markdown file, and record nothing")
    parser.add_argument("--update", action="store_true", help="replace the rows of these benchmarks in the records")
    parser.add_argument(
        "--accept", action="store_true", help="as --update, and record the ratios even if they are worse"
    )
    options = parser.parse_args(arguments)
    if options.quick:
        options.rounds = options.rounds or QUICK_ROUNDS
        options.trials = options.trials or QUICK_TRIALS
    options.rows = options.rows or (QUICK_ROWS if options.quick else ROWS)
    options.is_whole = options.only == _list_defaults()
    options.is_comparable = options.rows == ROWS and not options.baseline and (options.rounds or ROUNDS) >= ROUNDS_MIN
    if (options.update or options.accept) and not options.is_comparable:
        parser.error(f"--update and --accept need {ROWS:,} rows and at least {ROUNDS_MIN} rounds, and no --baseline")
    options.update |= options.accept or (options.is_whole and options.is_comparable)
    return options


def _parse_count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text} is not a positive whole number")
    return int(text)


def _parse_checkout(text: str) -> Path:
    if not Path(text, "app_framework", "__init__.py").exists():
        raise argparse.ArgumentTypeError(f"{text} does not contain the package app_framework")
    return Path(text).resolve()


def _parse_names(text: str) -> list[str]:
    """Return the benchmarks that a list of names selects, in the order in which they run."""
    choices = _list_choices()
    names = text.split(",")
    if unknown := [name for name in names if name not in choices]:
        raise argparse.ArgumentTypeError(f"there is no {', '.join(unknown)}; choose from {', '.join(choices)}")
    selected = {benchmark for name in names for benchmark in choices[name]}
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
