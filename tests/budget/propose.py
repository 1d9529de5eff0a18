"""Proposes which tests leave the default suite, from the records of `tests.budget.recorder`. See `make test-budget`.

Tests with the mark `promise` always stay: a forbidden request runs few new lines, but nothing else notices when it is
accepted. Of the others, those that add the most lines of the framework per second stay, until the budget is used. Only
whole functions and whole files leave, and only those that are slow enough to be worth a mark.
"""

from __future__ import annotations

import argparse
import ast
import heapq
import pickle
import sys
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

BUDGET_S = 230.0
"""Processor seconds while lines are recorded. `make test` then takes about three minutes on two slow cores."""
WORTH_A_MARK_S = 0.15
SHARE_MIN = 0.9
PACKAGE_SHARE_MIN = 0.75
MARK = "pytest.mark.over_budget"

Line = tuple[str, int]


@dataclass(frozen=True)
class Record:
    """A test function with all its parameters, or the shared fixtures of a file."""

    seconds: float = 0.0
    lines: frozenset[Line] = frozenset()
    is_promise: bool = False


def main() -> None:
    """Print the proposal, and write its marks if that is requested."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("records", type=Path)
    parser.add_argument("--seconds", type=float, default=BUDGET_S, help="the budget (default: %(default)s)")
    parser.add_argument("--write", action="store_true", help="mark the tests that leave")
    options = parser.parse_args()
    records = read_records(options.records)
    staying = choose_staying(records, options.seconds)
    leaving = group_by_file(name for name in records if "::" in name and name not in staying)
    for file, names in sorted(leaving.items()):
        print(file if file not in staying else "\n".join(names))
    if not report_coverage(records, staying):
        sys.exit("Too few lines would stay. Make the slowest tests quicker, or raise the budget with --seconds.")
    if options.write:
        for file, names in leaving.items():
            write_marks(Path(file), names, is_whole_file=file not in staying)


def read_records(folder: Path) -> dict[str, Record]:
    """Return the records of all workers, by the name of the function or file."""
    records = {}
    for path in folder.glob("*.pickle"):
        for name, (seconds, files, is_promise) in pickle.loads(path.read_bytes()).items():
            lines = frozenset((file, number) for file, numbers in files.items() for number in numbers)
            records[name] = Record(seconds, lines, is_promise)
    for file in {file_of(name) for name in records}:
        records.setdefault(file, Record())
    return records


def choose_staying(records: Mapping[str, Record], budget_s: float) -> set[str]:
    """Return the functions that stay, and their files."""
    staying: set[str] = set()
    covered: set[Line] = set()
    spent_s = 0.0
    functions = group_by_file(name for name in records if "::" in name)

    def list_additions(name: str) -> set[str]:
        """The first function of a file brings its shared fixtures, and the functions that are not worth a mark."""
        file = file_of(name)
        if file in staying:
            return {name} - staying
        return {name, file, *(other for other in functions[file] if records[other].seconds < WORTH_A_MARK_S)}

    def measure(name: str) -> tuple[float, set[Line]]:
        additions = [records[addition] for addition in list_additions(name)]
        lines = set().union(*(record.lines - covered for record in additions))
        return sum(record.seconds for record in additions), lines

    def add(name: str) -> None:
        nonlocal spent_s
        seconds, lines = measure(name)
        spent_s += seconds
        covered.update(lines)
        staying.update(list_additions(name))

    for file, names in functions.items():
        is_cheap = sum(records[name].seconds for name in (file, *names)) < 2 * WORTH_A_MARK_S
        is_example = not Path(file).name.startswith("test_")  # examples in docstrings cannot have a mark
        for name in names:
            if is_cheap or is_example or records[name].is_promise:
                add(name)
    # A function's gain hardly ever grows, so it is enough to measure the best one again before it is taken.
    queue = [(-float("inf"), name) for names in functions.values() for name in names]
    heapq.heapify(queue)
    while queue:
        _, name = heapq.heappop(queue)
        seconds, lines = measure(name)
        gain = len(lines) / max(seconds, 0.01)
        if queue and gain < -queue[0][0]:
            heapq.heappush(queue, (-gain, name))
        elif spent_s + seconds <= budget_s:
            add(name)
    return staying


def report_coverage(records: Mapping[str, Record], staying: set[str]) -> bool:
    """Print the share of the lines that stays in each package, and return whether it is enough."""
    before = count_by_package(records.values())
    after = count_by_package(records[name] for name in staying)
    shares = {package: after[package] / count for package, count in sorted(before.items())}
    print("\n" + ", ".join(f"{package} {share:.0%}" for package, share in shares.items()))
    total_share = after.total() / before.total()
    staying_s = sum(records[name].seconds for name in staying)
    all_s = sum(record.seconds for record in records.values())
    print(f"{total_share:.1%} of {before.total():,} lines stay, in {staying_s:.0f} of {all_s:.0f} processor seconds.")
    return total_share >= SHARE_MIN and min(shares.values()) >= PACKAGE_SHARE_MIN


def count_by_package(records: Iterable[Record]) -> Counter[str]:
    """Count the different lines that the records have."""
    lines = set().union(*(record.lines for record in records))
    return Counter(file.partition("/")[0] if "/" in file else "app_framework" for file, _ in lines)


def write_marks(file: Path, names: Iterable[str], *, is_whole_file: bool) -> None:
    """Mark functions of a file. A whole file gets one mark, unless it has others that this would replace."""
    text = file.read_text(encoding="utf-8")
    lines = text.splitlines(keepends=True)
    tree = ast.parse(text)
    imports = [node for node in tree.body if isinstance(node, ast.Import | ast.ImportFrom)]
    end_of_imports = imports[-1].end_lineno
    if is_whole_file and "pytestmark" not in text:
        lines.insert(end_of_imports, f"\npytestmark = {MARK}\n")
    else:
        wanted = {name.rpartition("::")[2] for name in names}
        functions = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
        for function in sorted(functions, key=lambda node: -node.lineno):
            if function.name in wanted:
                first_line = min(node.lineno for node in (function, *function.decorator_list))
                lines.insert(first_line - 1, f"{' ' * function.col_offset}@{MARK}\n")
    if "import pytest\n" not in lines and any(MARK in line for line in lines):
        lines.insert(end_of_imports, "import pytest\n")
    file.write_text("".join(lines), encoding="utf-8")


def group_by_file(names: Iterable[str]) -> dict[str, list[str]]:
    """Return the sorted names of the functions of each file."""
    groups = defaultdict(list)
    for name in sorted(names):
        groups[file_of(name)].append(name)
    return groups


def file_of(name: str) -> str:
    """Return the file in the name of a record."""
    return name.partition("::")[0]


if __name__ == "__main__":
    main()
