"""Compare the SQL endpoint with PostgreSQL on generated statements, and print the differences by cause.

    python -m tests.sql_endpoint.differential 1000 7
    python -m tests.sql_endpoint.differential --sql "SELECT sum(units) / count(*) FROM sales"

Exits with 1 if a result is wrong or a statement ends in an internal error.
"""

from __future__ import annotations

import argparse
import sys

from tests.sql_endpoint.differential.comparison import FAULTS, INVALID, REFUSED, Comparison, Report
from tests.sql_endpoint.differential.fragments import Statement, sql
from tests.sql_endpoint.differential.statements import generate

KINDS = dict(
    zip(
        ["rows", "types", "names", "errors", "internal", "refused", "invalid"],
        [*FAULTS, REFUSED, INVALID],
        strict=True,
    )
)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("count", type=int, nargs="?", default=300, help="number of statements")
    parser.add_argument("seed", type=int, nargs="?", default=1)
    parser.add_argument("--show", nargs="*", choices=KINDS, default=list(KINDS)[:-1], help="differences to print")
    parser.add_argument("--shrink", type=int, default=10, metavar="N", help="statements of each kind to shrink")
    parser.add_argument("--match", default="", metavar="TEXT", help="run only the statements with this text")
    parser.add_argument("--sql", nargs="+", metavar="STATEMENT", help="compare these statements instead")
    parser.add_argument("--zone", default="UTC", help="time zone for --sql")
    options = parser.parse_args()
    statements = [Statement(sql(text), options.zone) for text in options.sql or []] or [
        each for n in range(options.count) if options.match in str(each := generate(options.seed, n))
    ]
    with Comparison.start() as comparison:
        report = Report.of(map(comparison.compare, statements))
        print(report.summarize(), flush=True)
        if options.sql:
            lines = (f"{each.kind}: {each.statement}\n    {each.detail}" for each in report.differences)
        else:
            lines = report.explain(comparison, [KINDS[each] for each in options.show], options.shrink)
        for line in lines:
            print(line, flush=True)
    return 1 if report.faults else 0


if __name__ == "__main__":
    sys.exit(main())
