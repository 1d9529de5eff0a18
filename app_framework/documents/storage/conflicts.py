"""Help for people who resolve a conflict: the version from which the others come, and a suggested merge.

These are pure functions of the versions. Nothing is chosen here for readers, see `resolution`.

>>> first, second = {"Name": "Ada", "Age": 36}, {"Name": "Ada", "City": "Rome"}
>>> merged(first, second, {"Name": "Ada"})
{'Name': 'Ada', 'Age': 36, 'City': 'Rome'}
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from app_framework._internal.text.json_text import is_equal, parse, write
from app_framework.documents.model.resolution import own_logs
from app_framework.documents.model.versions import Version, Versions
from app_framework.documents.storage.database_file import Revision

_MISSING: Any = object()


def common_ancestor(versions: Versions, revisions: Iterable[Revision]) -> Version | None:
    """Return the last revision on which all versions build; None if none was retained.

    Args:
        versions: the versions of the conflict.
        revisions: the revisions of the document, the newest first.
    """
    for revision in revisions:
        version = revision.version
        if version.body is not None and all(other.vector.covers(version.vector) for other in versions):
            return version
    return None


def suggested_merge(versions: Versions, ancestor: Version | None) -> dict[str, Any] | None:
    """Return a document with the changes of all versions, as a draft for people.

    Where two versions changed the same value, the later one is taken. Returns None if all versions are deletions.
    """
    ordered = sorted(versions, key=lambda version: (version.modified_ms, str(version.vector)))
    documents = [parse(version.body) for version in ordered if version.body is not None]
    base = parse(ancestor.body) if ancestor is not None and ancestor.body is not None else _MISSING
    if not documents:
        return None
    result: dict[str, Any] = documents[0]
    for document in documents[1:]:
        result = merged(result, document, base)
    return result


def merged(first: Any, second: Any, base: Any = _MISSING) -> Any:
    """Merge two values.

    Args:
        first: the earlier value.
        second: the later value.
        base: the value from which both come, if it is known.
    """
    if is_equal(first, second) or is_equal(second, base):
        return first
    if is_equal(first, base):
        return second
    if isinstance(first, Mapping) and isinstance(second, Mapping):
        return _merge_fields(first, second, base if isinstance(base, Mapping) else {})
    if isinstance(first, list) and isinstance(second, list):
        return _merge_lists(first, second, base if isinstance(base, list) else [])
    return second


def _merge_fields(first: Mapping[str, Any], second: Mapping[str, Any], base: Mapping[str, Any]) -> dict[str, Any]:
    result = {}
    for name in {**first, **second}:
        one, other, before = (fields.get(name, _MISSING) for fields in (first, second, base))
        if one is not _MISSING and other is not _MISSING:
            result[name] = merged(one, other, before)
        else:
            left = other if one is _MISSING else one
            if not is_equal(left, before):  # else it was removed from the other version
                result[name] = left
    return result


def _merge_lists(first: list[Any], second: list[Any], base: list[Any]) -> list[Any]:
    ours, theirs, before = (
        {write(element, sort_fields=True) for element in elements} for elements in (first, second, base)
    )
    removed = before - (ours & theirs)
    texts = ((write(element, sort_fields=True), element) for element in second)
    added = [element for text, element in texts if text not in ours]
    return [element for element in [*first, *added] if write(element, sort_fields=True) not in removed]


def author(version: Version, versions: Versions) -> str:
    """Return the log in which a version of a conflict was written; empty if that cannot be determined."""
    return next(iter(own_logs(version, versions)), "")
