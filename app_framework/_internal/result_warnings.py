"""The warnings of a partial result, which are the entries of its `missing`, and their descriptions for users.

Each warning has `node` and `members`. One without a `reason` stands for a node that does not respond.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any

ResultWarning = Mapping[str, Any]

MISPLACED = "misplaced"
"""The node has rows of members that another node owns. With `moving`, the owner has all of them too."""
REFUSED = "refused"
"""The query cube does not admit the data cube of the node, or its newest version."""
DIFFERS = "differs"
"""The `table` of the node contradicts that of another node. With `members`, it has other facts than a replica."""
BEHIND = "behind"
"""The `table` of the node has not followed its source `since` some time, or its newest version is not known."""
LEFT_OUT = "left-out"
"""The `table` lacks documents or entries of its source; see `LeftOut`."""
LOST = "lost"
"""The node has started without commits that it had, and nobody has accepted that yet."""
MISSED = "missed"
"""A write was made without the node, and may concern its rows."""
DROPPED = "dropped"
"""`keep` has deleted the rows of some dates from the `table` of the node, and other nodes still have theirs."""

DOCUMENTS = "the documents of "
"""The beginning of the `source` of a table that follows a collection."""


@dataclass(frozen=True, slots=True)
class LeftOut:
    """The documents or entries of its source that a table lacks."""

    table: str
    source: str
    count: int
    conflicts: int  # the number of those that are in conflict. The others do not fit the columns.


def list_table_warnings(
    node: str, tables: Container[str], behind: Mapping[str, str], left_out: Iterable[LeftOut]
) -> tuple[ResultWarning, ...]:
    """Return the warnings of a result that has read some tables of a node, given what its tables lack."""
    gaps = [{"reason": BEHIND, "table": table, "since": since} for table, since in behind.items()]
    gaps += [{"reason": LEFT_OUT, **asdict(omission)} for omission in left_out]
    return tuple({"node": node, "members": {}, **gap} for gap in gaps if gap["table"] in tables)


def merge_warnings(warnings: Iterable[ResultWarning]) -> tuple[ResultWarning, ...]:
    """Merge duplicate warnings. Nodes that follow one source leave out the same rows, so one stands for all."""
    others: list[ResultWarning] = []
    largest: dict[tuple[str, str], ResultWarning] = {}
    for warning in warnings:
        if "count" in warning:
            key = warning["table"], warning["source"]
            largest[key] = max(largest.get(key, warning), warning, key=lambda candidate: candidate["count"])
        elif warning not in others:
            others.append(warning)
    return (*others, *largest.values())


def count_left_out(warnings: Iterable[ResultWarning]) -> dict[str, int]:
    """Return the number of documents or entries that are left out, by table."""
    counts: dict[str, int] = {}
    for warning in warnings:
        if "count" in warning:
            counts[warning["table"]] = counts.get(warning["table"], 0) + warning["count"]
    return counts


def has_faults(warnings: Iterable[ResultWarning]) -> bool:
    """Return whether warnings say more than that rows are left out.

    Those belong to a version of the data, and may stay for months. So they do not stop the caching of a result.
    """
    return any(warning.get("reason") != LEFT_OUT for warning in warnings)


def is_incomplete(warning: ResultWarning) -> bool:
    """Return whether a warning says that the numbers may be those of no state that the data has ever had.

    A table that is behind has an earlier state, rows that are left out are not in the table, and those of an unfinished
    move are counted on their owner.
    """
    return warning.get("reason") not in (BEHIND, LEFT_OUT) and not warning.get("moving")


def needs_consent(warning: ResultWarning) -> bool:
    """Return whether a warning needs the consent of a caller that shows none. It cannot see the age of rows either."""
    return is_incomplete(warning) or warning.get("reason") == BEHIND


def describe_warnings(warnings: Iterable[ResultWarning], show: Callable[[object], str] = str) -> str:
    """Return the sentence that says why a result is partial. `show` writes a member.

    >>> describe_warnings([{"node": "b", "members": {}, "reason": "differs", "table": "rates"}])
    'Partial result: table rates on node b differs from that on other nodes.'
    """
    return f"Partial result: {'; '.join(describe_warning(warning, show) for warning in warnings)}."


def describe_warning(warning: ResultWarning, show: Callable[[object], str] = str) -> str:
    """Return one warning as a clause."""
    node = f"node {warning['node']}"
    reason = warning.get("reason")
    held = [f"{level} {', '.join(map(show, members))}" for level, members in warning.get("members", {}).items()]
    which = f" for {' and '.join(held)}" if held else ""
    table = f"table {warning['table']}" if "table" in warning else "the data"
    if reason == MISPLACED and warning.get("moving"):
        return f"{node} has misplaced rows{which} from an unfinished move, which are counted on their owner"
    if reason == MISPLACED:
        return f"{node} has misplaced rows{which}, which are not counted"
    if reason == REFUSED:
        return f"{node} is refused, so its rows{which} are not counted"
    if reason == DIFFERS:
        return f"{table} on {node} differs from that on other nodes{which}"
    if reason == LEFT_OUT and "count" in warning:
        causes = {
            "in conflict": warning["conflicts"],
            "not fitting the columns": warning["count"] - warning["conflicts"],
        }
        why = ", ".join(f"{count:,} {cause}" for cause, count in causes.items() if count)
        return f"{table} on {node} has left out {warning['count']:,} of {warning['source']} ({why})"
    if reason == LEFT_OUT:
        return f"{node} has left out rows that are in conflict or do not fit the columns"
    if reason == DROPPED:
        return f"{table} on {node} no longer keeps its rows{which}"
    if reason == LOST:
        return f"{node} has lost commits, as with an old or empty disk"
    if reason == MISSED:
        return f"{node} has missed writes"
    if reason == BEHIND:
        return f"{table} on {node} " + (
            f"has been behind since {warning['since']}" if "since" in warning else "is behind"
        )
    return f"{node} does not respond{which}"


def write_warnings(missing: Sequence[ResultWarning]) -> dict[str, object]:
    """Return the fields that mark a JSON document, none without warnings."""
    return {"partial": True, "missing": [*missing]} if missing else {}
