"""Quiet queries by the members whose rows they can read, so that a commit costs nothing for those of other tenants."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from app_framework.database.commits.commit_listener import CommitNews
    from app_framework.olap.access.changed_members import ChangedMembers
    from app_framework.olap.access.own_rows import OwnRows


class _Shelf(NamedTuple):
    """What the queries have in common whose members one look at the changes decides."""

    changes: ChangedMembers
    level: str
    whole_state: str
    shared: OwnRows  # the rows without the members

    def list_changed(self, news: CommitNews, since: int, whole_state: str) -> list[str] | None:
        """Return the members that the commits after a version have changed, None if they may concern all queries."""
        if self.whole_state != whole_state or (news.tables is None and not self.shared.has_vague_news):
            return None
        if self.changes.version < news.version or self.shared.find_last_change(news.version) > since:
            return None
        return self.changes.list_changed(self.level, since)


_Places = tuple[tuple[_Shelf, frozenset[str]], ...]


class MemberIndex[Q: Hashable]:
    """The queries of one cube that can read only the rows of some members. All calls come from one event loop."""

    def __init__(self) -> None:
        self._shelves: dict[_Shelf, dict[str, list[Q]]] = {}
        self._places: dict[Q, _Places] = {}
        self._version = 0  # that of the last news

    def __len__(self) -> int:
        return len(self._places)

    def __contains__(self, query: Q) -> bool:
        return query in self._places

    def place(self, query: Q, own: OwnRows | None, whole_state: str = "") -> bool:
        """Index a query by its rows, or remove it if they have no members. Return whether it has moved."""
        places: _Places = ()
        if own is not None:
            shared = replace(own, members=())
            places = tuple(
                (_Shelf(listed.changes, listed.level, whole_state, shared), listed.members)
                for listed in own.members
                if listed.members
            )
        if places == self._places.get(query, ()):
            return False
        self._remove(query)
        for shelf, members in places:
            for member in members:
                self._shelves.setdefault(shelf, {}).setdefault(member, []).append(query)
        if places:
            self._places[query] = places
        return True

    async def list_concerned(self, news: CommitNews, read_whole_state: Callable[[], str]) -> dict[Q, None]:
        """Return the queries that the commits since the last call may concern, in the order of their changes."""
        for shelf in tuple(self._shelves):
            await shelf.changes.catch_up(news.version)
        whole_state = read_whole_state()
        concerned: dict[Q, None] = {}
        for shelf, queries in self._shelves.items():
            members = shelf.list_changed(news, self._version, whole_state)
            for member in queries if members is None else members:
                concerned.update(dict.fromkeys(queries.get(member, ())))
        self._version = news.version
        return concerned

    def _remove(self, query: Q) -> None:
        for shelf, members in self._places.pop(query, ()):
            queries = self._shelves[shelf]
            for member in members:
                queries[member].remove(query)
                if not queries[member]:
                    del queries[member]
            if not queries:
                del self._shelves[shelf]
