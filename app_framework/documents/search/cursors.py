"""Cursors of queries over documents. They have all that the next page needs, so any replica can continue a query."""

from __future__ import annotations

import base64
import hashlib
import json
import math
from dataclasses import dataclass
from typing import Any

from app_framework.documents.errors import CursorExpiredError, DocumentQueryError
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.search.plan import parse_search
from app_framework.documents.search.relevance import TextStatistics


@dataclass(frozen=True, slots=True)
class Cursor:
    """The end of a page.

    Args:
        position: the values of the order and the id of the last document; empty before the first page.
        statistics: those that define the ranks of an order by relevance.
        has_gaps: whether the index lacked documents, which this page or an earlier one may have left out.
        start: for a search, the log id of the replica that has last read it, and the last change that it needs there.
    """

    position: tuple[object, ...] = ()
    statistics: TextStatistics | None = None
    has_gaps: bool = False
    start: tuple[str, int] | None = None

    def encode(self, query: DocumentQuery) -> str:
        """Return the text for a client."""
        content = [_hash_query(query), *self.position]
        extras: dict[str, object] = {}
        if self.has_gaps:
            extras["gaps"] = True
        elif self.statistics is not None:
            extras["statistics"] = [self.statistics.average_length, *self.statistics.weights]
        if self.start is not None:
            extras["start"] = self.start
        if extras:
            content.append(extras)
        text = json.dumps(content, separators=(",", ":"))
        return base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")

    @classmethod
    def of(cls, query: DocumentQuery) -> Cursor:
        """Return the cursor of a query.

        Raises:
            DocumentQueryError: it belongs to another query.
            CursorExpiredError: it cannot be continued.
        """
        if not query.cursor:
            return cls()
        try:
            text = base64.urlsafe_b64decode(query.cursor + "=" * (-len(query.cursor) % 4))
            fingerprint, *position = json.loads(text)
            extras = position.pop() if isinstance(position[-1], dict) else {}
            statistics = _read_statistics(query, extras["statistics"]) if "statistics" in extras else None
            start = _read_start(extras["start"]) if "start" in extras else None
            is_position = all(value is None or isinstance(value, str | float) for value in position)
            terms = len(query.order) or (query.search is not None)
            if fingerprint != _hash_query(query) or len(position) != 2 * terms + 1 or not is_position:
                raise ValueError
        except ValueError, TypeError, IndexError, RecursionError:
            raise DocumentQueryError(
                "cursor", "the cursor belongs to another query; repeat the query that returned it"
            ) from None
        has_gaps = bool(extras.get("gaps"))
        if has_gaps and not query.order:  # the ranks of the first page came from an incomplete index
            raise CursorExpiredError("the page before was stale, because the index for full text lacked documents")
        return cls(tuple(position), statistics, has_gaps, start)


def _read_start(content: object) -> tuple[str, int]:
    """Return the start of a cursor.

    Raises:
        ValueError: it is not a log id and a number.
    """
    match content:
        case [str(log), int(number)] if number >= 0:
            return log, number
    raise ValueError


def _read_statistics(query: DocumentQuery, numbers: Any) -> TextStatistics:
    """Return the statistics of a cursor.

    Raises:
        ValueError: they do not fit the query.
    """
    if query.search is None or len(numbers) != 1 + len(parse_search(query.search).phrases):
        raise ValueError
    if not all(isinstance(number, float) and 0 < number < math.inf for number in numbers):
        raise ValueError
    return TextStatistics(numbers[0], tuple(numbers[1:]))


def _hash_query(query: DocumentQuery) -> str:
    """Return a hash of what all pages of a query have in common. A cursor with another one is refused."""
    same = (query.collection, query.where, query.any, query.search, query.order)
    return hashlib.blake2s(repr(same).encode(), digest_size=8).hexdigest()
