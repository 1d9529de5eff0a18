"""Benchmarks of the framework against the libraries that it is built on, and against other frameworks and engines.

    make bench                                # everything; writes records.json, results.md and the README's figures
    make bench ARGS="--only start,routes"     # some benchmarks; only prints the results
    make bench ARGS="--only start --update"   # also replaces their rows in these files
    make bench ARGS="--only start --accept"   # also records their ratios, even if they are worse
    make bench ARGS="--only cluster --quick"  # one section, with fewer rounds, trials and rows
    make bench ARGS="--only suite --rows 600000"
    make bench ARGS="--only many-users --baseline ../other"  # against another checkout, instead of the release

A run fails on a wrong result, or on a regression against `records.json` (see `records.py`), but not on a missed
target. `topics.py` selects the rows of `results.md`. Ratios against earlier releases only guard against regressions,
and are never among them.

Start reading at `sections.py`, which lists all benchmarks. `comparison.py` measures ours and a reference in turns, and
`trials.py` judges figures that have no reference. Generated data is kept in `.make/bench`. The other engines and
frameworks are locked in `benchmarks/requirements.lock`; if one is not installed, its row says so.
"""
