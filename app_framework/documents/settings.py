"""Settings that all replicas of a database share: conflict strategies, the number of retained revisions, and indexes.

>>> settings = DocumentDatabaseSettings.of({"conflicts": {"Carts": {"union": "Items"}}, "revisions": {"Accounts": 10}})
>>> settings.strategy("Users") is None, settings.revisions_of("Accounts")
(True, 10)
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from app_framework.documents.errors import DatabaseSettingsError, DocumentQueryError
from app_framework.documents.model.query import parse_path
from app_framework.documents.model.resolution import Strategy, latest, merged_by, of_node, union_of
from app_framework.documents.search.index_file import TEXT
from app_framework.errors import did_you_mean, near_matches

DEFAULT = "default"
"""The name under which the settings for all other collections stand."""

REVISIONS_MAX = 10_000
INDEXES_MAX = 50
KEYS = ("conflicts", "revisions", "indexes")
_TAG = re.compile(r"[A-Z]+\Z")
STRATEGIES = ("manual", "latest", "{node: A}", "{union: Items}", "{function: merge-carts}")


@dataclass(frozen=True, slots=True)
class ConflictResolver:
    """A component that resolves conflicts. Settings name it: ``conflicts: {Carts: {function: NAME}}``.

    Args:
        name: the name.
        function: returns the merged document for a list of documents, the oldest first, or None to leave the conflict
            open. It must return the same result on every node, so it uses nothing else than its argument.
        version: a text that you change with the result of the function. While nodes have different ones, conflicts stay
            open. Without it, the source counts: of the function, and of your code that it uses.
    """

    name: str
    function: Callable[[Sequence[Mapping[str, Any]]], Mapping[str, Any] | None]
    version: str = ""


@dataclass(frozen=True, slots=True)
class DocumentDatabaseSettings:
    """The settings of a database."""

    # The strategy by collection. None leaves conflicts to people.
    strategies: Mapping[str, Strategy | None] = field(default_factory=dict)
    revisions: Mapping[str, int] = field(default_factory=dict)  # the number of retained revisions by collection
    # The fields with an index by collection; an empty name stands for all documents.
    indexes: Mapping[str, Sequence[str]] = field(default_factory=dict)

    def strategy(self, collection: str) -> Strategy | None:
        """Return the strategy for the conflicts of a collection; None if people resolve them."""
        return self.strategies.get(collection, self.strategies.get(DEFAULT))

    def revisions_of(self, collection: str) -> int:
        """Return how many revisions of a document a collection keeps; 0 for none."""
        return self.revisions.get(collection, self.revisions.get(DEFAULT, 0))

    @classmethod
    def of(
        cls,
        settings: Mapping[str, Any],
        resolvers: Mapping[str, ConflictResolver] | None = None,
        *,
        is_stored: bool = False,
    ) -> DocumentDatabaseSettings:
        """Return the settings of a mapping, as it stands in YAML and in the record of a database.

        Args:
            settings: the mapping.
            resolvers: the functions that it can name; None if they are not known here. Their conflicts stay open then.
            is_stored: whether the settings were accepted before. Earlier versions also took strategies that never work.

        Raises:
            DatabaseSettingsError: a setting is unknown or has a wrong value.
        """
        for key in settings:
            if key not in KEYS:
                raise DatabaseSettingsError(key, f"there is no such setting; there are {', '.join(KEYS)}", key)
        strategies = {
            collection: _read_strategy(f"conflicts.{collection}", value, resolvers, is_stored=is_stored)
            for collection, value in _read_mapping("conflicts", settings.get("conflicts")).items()
        }
        revisions = _read_mapping("revisions", settings.get("revisions"))
        for collection, count in revisions.items():
            if not isinstance(count, int) or isinstance(count, bool) or not 0 <= count <= REVISIONS_MAX:
                raise DatabaseSettingsError(f"revisions.{collection}", f"write a number up to {REVISIONS_MAX:,}", count)
        indexes = {
            "" if collection == DEFAULT else collection: _fields(f"indexes.{collection}", fields)
            for collection, fields in _read_mapping("indexes", settings.get("indexes")).items()
        }
        return cls(strategies, dict(revisions), indexes)


def _read_mapping(key: str, value: object) -> Mapping[str, Any]:
    if value is None:
        return {}
    if not isinstance(value, Mapping):
        raise DatabaseSettingsError(key, "write one line for each collection, and `default` for all others", value)
    return value


def _fields(key: str, value: object) -> Sequence[str]:
    """Return the names of fields in the form that queries use."""
    if not isinstance(value, list | tuple) or len(value) > INDEXES_MAX:
        raise DatabaseSettingsError(key, f"write a list with up to {INDEXES_MAX} fields, such as [Name, {TEXT}]", value)
    try:
        return [TEXT if name == TEXT else parse_path(name, key).name for name in value]
    except DocumentQueryError as error:
        raise DatabaseSettingsError(key, error.detail, value) from None


def _read_strategy(
    key: str, value: object, resolvers: Mapping[str, ConflictResolver] | None, *, is_stored: bool
) -> Strategy | None:
    if value == "manual":
        return None
    if value == "latest":
        return latest
    if isinstance(value, Mapping):
        if set(value) == {"node"} and isinstance(tag := value["node"], str):
            if not (is_stored or _TAG.match(tag)):
                raise DatabaseSettingsError(key, "write the tag of a node, such as A, as change vectors show it", value)
            return of_node(tag)
        if (
            "union" in value
            and set(value) <= {"union", "by"}
            and all(isinstance(option, str) for option in value.values())
        ):
            if not is_stored:
                for name in value.values():
                    _check_union(key, name, value)
            return union_of(value["union"], value.get("by", ""))
        if set(value) == {"function"}:
            return None if resolvers is None else _find_resolver(key, value["function"], resolvers)
    raise DatabaseSettingsError(key, f"write one of {', '.join(STRATEGIES)}", value)


def _check_union(key: str, name: str, value: object) -> None:
    """Refuse a field that no document can have."""
    advice = 'write the name of a field, such as Items or Order.Items, or "Line.Items" in quotes for a name with a dot'
    try:
        path = parse_path(name)
    except DocumentQueryError:
        raise DatabaseSettingsError(key, advice, value) from None
    if path.lists or name.startswith("@"):
        raise DatabaseSettingsError(key, advice, value)


def _find_resolver(key: str, name: object, resolvers: Mapping[str, ConflictResolver]) -> Strategy:
    resolver = resolvers.get(str(name))
    if resolver is None:
        hint = did_you_mean(near_matches(str(name), resolvers)) or "Provide a component ConflictResolver of this name"
        raise DatabaseSettingsError(key, f"there is no such function. {hint}", name)
    return merged_by(resolver.function)
