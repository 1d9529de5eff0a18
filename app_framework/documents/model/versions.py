"""Versions of a document, and how two replicas agree on them.

All functions are pure. Every replica keeps the same set of versions of a document: usually one, several while nobody
has resolved a conflict. A deletion is a version without a body.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from app_framework.documents.model.change_vector import ChangeVector


@dataclass(frozen=True, slots=True)
class Version:
    """One version of a document. Its vector identifies it: there is no other content with the same vector."""

    vector: ChangeVector  # the changes that the version builds on
    body: str | None  # the JSON object without `@metadata`; None if the document was deleted
    modified_ms: int  # the time of the change on the clock of the node that made it, in milliseconds since 1970
    collection: str  # the collection of the document
    metadata: str = ""  # the user's own metadata as a JSON object; empty without any


Versions = tuple[Version, ...]


def newest(versions: Iterable[Version]) -> Versions:
    """Return the versions on which no other one builds, in the same order on every node."""
    distinct = {str(version.vector): version for version in versions}
    if len(distinct) > 1:
        found = list(distinct.values())
        distinct = {
            text: version
            for text, version in distinct.items()
            if not any(other is not version and other.vector.covers(version.vector) for other in found)
        }
    return tuple(distinct[text] for text in sorted(distinct))


@dataclass(frozen=True, slots=True)
class Merge:
    """The result of comparing the versions of two replicas."""

    versions: Versions  # the versions that both should have
    is_change: bool  # whether this replica must store them
    is_news: bool  # whether the other replica must get them back, although it knows every change in them


def merge(mine: Versions, theirs: Versions, my_seen: ChangeVector, their_seen: ChangeVector) -> Merge:
    """Merge the versions of this replica with those of another one.

    A version that one replica has seen and does not store was replaced or deleted there, so the other one drops it.
    Without this rule, an old page brings deleted documents back.

    Args:
        mine: the versions that this replica stores.
        theirs: the versions that the other replica sent.
        my_seen: every change that this replica knows.
        their_seen: every change that the other replica knows.
    """
    my_names = _names(mine)
    their_names = _names(theirs)
    if my_names == their_names:
        return Merge(mine, is_change=False, is_news=False)
    both = newest(
        [version for version in theirs if str(version.vector) in my_names or not my_seen.covers(version.vector)]
        + [version for version in mine if str(version.vector) in their_names or not their_seen.covers(version.vector)]
    )
    # Nothing that stays builds on this version of theirs, so only a message from here can notify them that it is gone.
    is_gone = bool(both) and any(
        not any(retained.vector.covers(version.vector) for retained in both) for version in theirs
    )
    names = _names(both)
    return Merge(both, is_change=names != my_names or is_gone, is_news=names != their_names or is_gone)


def _names(versions: Versions) -> frozenset[str]:
    return frozenset(str(version.vector) for version in versions)
