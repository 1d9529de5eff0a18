"""The marks of a partial answer, which are the entries of its `missing`, and their words for people.

Each mark has `node` and `members`. One without a `reason` stands for a node that does not answer.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

Mark = Mapping[str, Any]

MISPLACED = "misplaced"
"""The node has rows of members that another node owns. With `moving`, the owner has all of them too."""
REFUSED = "refused"
"""The query cube does not admit the data cube of the node, or its newest version."""
DIFFERS = "differs"
"""The `table` of the node contradicts that of another node. With `members`, it has other facts than a replica."""
BEHIND = "behind"
"""The `table` of the node has not followed its source `since` some time, or its newest version is not known."""
LOST = "lost"
"""The node has started without commits that it had, and nobody has accepted that yet."""
MISSED = "missed"
"""A write was made without the node, and may concern its rows."""


def lacks_rows(mark: Mark) -> bool:
    """Return whether a mark says that rows are not counted. With the others, the numbers may well be right."""
    return mark.get("reason") != DIFFERS and not mark.get("moving")


def describe_marks(marks: Iterable[Mark], show: Callable[[object], str] = str) -> str:
    """Return the sentence that says why an answer is partial. `show` writes a member.

    >>> describe_marks([{"node": "b", "members": {}, "reason": "differs", "table": "rates"}])
    'Partial result: table rates on node b differs from that on other nodes.'
    """
    return f"Partial result: {'; '.join(describe_mark(mark, show) for mark in marks)}."


def describe_mark(mark: Mark, show: Callable[[object], str] = str) -> str:
    """Return one mark as a clause."""
    node, reason = f"node {mark['node']}", mark.get("reason")
    held = [f"{level} {', '.join(map(show, members))}" for level, members in mark.get("members", {}).items()]
    which = f" for {' and '.join(held)}" if held else ""
    table = f"table {mark['table']}" if "table" in mark else "the data"
    if reason == MISPLACED and mark.get("moving"):
        return f"{node} has misplaced rows{which} from an unfinished move, which are counted on their owner"
    if reason == MISPLACED:
        return f"{node} has misplaced rows{which}, which are not counted"
    if reason == REFUSED:
        return f"{node} is refused, so its rows{which} are not counted"
    if reason == DIFFERS:
        return f"{table} on {node} differs from that on other nodes{which}"
    if reason == LOST:
        return f"{node} has lost commits, as with an old or empty disk"
    if reason == MISSED:
        return f"{node} has missed writes"
    if reason == BEHIND:
        return f"{table} on {node} " + (f"has been behind since {mark['since']}" if "since" in mark else "is behind")
    return f"{node} does not answer{which}"
