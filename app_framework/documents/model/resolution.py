"""Resolution of conflicts: pure functions of the versions of a document.

A conflict is resolved when the document is read. Every replica has the same versions and the same strategy, so every
replica shows the same result, and nothing is written or sent for it. The next write of the document replaces all
versions.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any, Protocol, TypeGuard

from app_framework._internal.text.json_text import parse, write
from app_framework.documents.errors import DifferentResolversError, DocumentQueryError
from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.model.query import parse_path
from app_framework.documents.model.versions import Version, Versions


@dataclass(frozen=True, slots=True)
class Resolution:
    """The document that a reader sees."""

    # The chosen or merged version, with a vector that covers all versions; None in an open conflict.
    version: Version | None
    vector: ChangeVector  # a vector that covers all versions
    reason: str = ""  # why the strategy did not choose; empty otherwise


class Strategy(Protocol):
    """Chooses or merges versions that conflict.

    It must return the same result on every node, so it uses nothing else than its argument.
    """

    def __call__(self, versions: Versions, /) -> Version | None:
        """Return the resolved version; None leaves the conflict open. The oldest version is first."""


Strategies = Callable[[str], "Strategy | None"]
"""A function that returns the strategy of a collection; None if its conflicts are resolved by hand."""


def resolve(versions: Versions, strategies: Strategies) -> Resolution:
    """Return what a reader sees of the versions of a document.

    Equal versions and deletions on several nodes are no conflict.
    """
    if len(versions) == 1:
        return Resolution(versions[0], versions[0].vector)
    vector = versions[0].vector.merge(*(version.vector for version in versions[1:]))
    ordered = tuple(sorted(versions, key=lambda version: (version.modified_ms, str(version.vector))))
    if len({_content(version) for version in versions}) == 1:
        return Resolution(replace(ordered[-1], vector=vector), vector)
    strategy = strategies(collection_of(versions))
    if strategy is None:
        return Resolution(None, vector)
    try:
        found = strategy(ordered)
    except DifferentResolversError as error:
        return Resolution(None, vector, str(error))
    except Exception as error:  # a user's function may raise anything, and the conflict then stays open
        return Resolution(None, vector, f"the strategy failed: {type(error).__name__}: {error}"[:500])
    if found is None:
        return Resolution(None, vector, "the strategy left it open")
    return Resolution(replace(found, vector=vector), vector)


def collection_of(versions: Versions) -> str:
    """Return the collection of a document with several versions: that of the last change which has one."""
    ordered = sorted(versions, key=lambda version: (version.body is not None, version.modified_ms, str(version.vector)))
    return ordered[-1].collection


def latest(versions: Versions) -> Version | None:
    """Choose the version that was written last, by the clocks of the nodes."""
    return versions[-1]


def of_node(tag: str) -> Strategy:
    """Return a strategy that chooses the last version which the node with this tag wrote."""

    def choose(versions: Versions) -> Version | None:
        written = [
            version for version in versions if any(log.partition("-")[0] == tag for log in own_logs(version, versions))
        ]
        return written[-1] if written else None

    return choose


def union_of(field: str, by: str = "") -> Strategy:
    """Return a strategy that merges the lists in one field.

    Elements with the same key are merged: of two different numbers the larger one stays. All other fields come from the
    last version. An element that was removed on one node returns if another node still has it.

    A version without the field, or with null in it, has no elements. If no version has a list there, the last version
    stays as it is. If one has something else there, the conflict stays open.

    Args:
        field: the field with the list, such as ``Items`` or ``Order.Items``.
        by: the field that identifies an element. Without it, that is the first field named ``id`` or ending in
            ``Id``; elements without one are compared as a whole.
    """

    def union(versions: Versions) -> Version | None:
        last = [version for version in versions if version.body is not None][-1]
        documents = [parse(version.body) for version in versions if version.body is not None]
        steps = _split_field(field, documents)
        lists = [found for document in documents if (found := _get_value(document, steps)) is not None]
        if not all(isinstance(elements, list) for elements in lists):
            raise TypeError(f"{field} is not a list in all versions")
        if not lists:
            return last
        merged: dict[tuple[bool, str], Any] = {}
        for element in itertools.chain.from_iterable(lists):
            key = _identify_element(element, by)
            merged[key] = _merge_elements(merged[key], element) if key in merged else element
        return replace(last, body=write(_replace_value(documents[-1], steps, list(merged.values()))))

    return union


def _split_field(field: str, documents: Sequence[Mapping[str, Any]]) -> Sequence[str]:
    """Return the names on the way to a field. A field that has the whole text as its name comes first."""
    if any(field in document for document in documents):
        return (field,)
    try:
        return parse_path(field).steps
    except DocumentQueryError:  # earlier versions of this program accepted any text
        return (field,)


def _get_value(document: Any, steps: Sequence[str]) -> Any:
    """Return the value of a field; None if it is missing.

    Raises:
        TypeError: something on the way to it has no fields.
    """
    for step in steps:
        if document is None:
            return None
        if not isinstance(document, Mapping):
            raise TypeError(f"{'.'.join(steps)} is within something that is not an object in all versions")
        document = document.get(step)
    return document


def _replace_value(document: Mapping[str, Any] | None, steps: Sequence[str], value: object) -> dict[str, Any]:
    """Return a document with another value in a field."""
    first, *rest = steps
    present = document or {}
    return {**present, first: _replace_value(present.get(first), rest, value) if rest else value}


def merged_by(function: Callable[[Sequence[Mapping[str, Any]]], Mapping[str, Any] | None]) -> Strategy:
    """Return a strategy that calls a user's function with the documents, the oldest first.

    Deletions are left out. The function returns the merged document, or None to leave the conflict open.
    """

    def call(versions: Versions) -> Version | None:
        existing = [version for version in versions if version.body is not None]
        result = function([parse(version.body or "{}") for version in existing])
        if result is None:
            return None
        if not isinstance(result, Mapping):
            raise TypeError(f"it returned {type(result).__name__}, and not a mapping")
        return replace(existing[-1], body=write(result))

    return call


def own_logs(version: Version, versions: Versions) -> list[str]:
    """Return the logs in which this version is ahead of every other one. One of them is the log that wrote it."""
    others = [other.vector for other in versions if other is not version]
    return [log for log, number in version.vector if all(number > other[log] for other in others)]


def _content(version: Version) -> tuple[str | None, str, str]:
    """Return a key that is equal for equal contents."""
    if version.body is None:
        return None, "", ""
    try:
        body = write(parse(version.body), sort_fields=True)
    except ValueError:  # earlier versions of this program stored documents that are nested too deep
        body = version.body
    return body, version.collection, version.metadata


def _identify_element(element: object, by: str) -> tuple[bool, str]:
    """Return what identifies an element: whether it is the value of a field, and the text of that or of the whole."""
    if isinstance(element, Mapping):
        names = _split_field(by, [element]) if by else next(([name] for name in element if _is_id(name)), [])
        with suppress(TypeError):  # the element has something else there
            if names and (identity := _get_value(element, names)) is not None:
                return True, write(identity)
    return False, write(element, sort_fields=True)


def _is_id(name: str) -> bool:
    return name.lower() == "id" or name.endswith(("Id", "ID", "_id"))


def _merge_elements(first: object, second: object) -> object:
    """Merge two elements with the same key."""
    if isinstance(first, Mapping) and isinstance(second, Mapping):
        return {
            name: _merge_elements(first[name], value) if name in first and name in second else value
            for name, value in {**first, **second}.items()
        }
    if _is_number(first) and _is_number(second):
        return max(first, second)
    return second


def _is_number(value: object) -> TypeGuard[int | Decimal]:
    return isinstance(value, int | Decimal) and not isinstance(value, bool)
