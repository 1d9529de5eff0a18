"""The results of the queries that check the data, because a change of the model leaves most of them as they were."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from app_framework._internal.tabular.rows import Row
from app_framework.database.versions.history import LIST_VIEWED_TABLES
from app_framework.inference.profile import Reader

CACHED_ROWS_MAX = 1_000
"""The most rows of a result that is cached."""


class CachingReader:
    """A reader for one check, which reuses the results of the last check of the same rows.

    Attributes:
        results: those of this check, by their SQL. Others are forgotten, so that they do not pile up.
    """

    def __init__(self, reader: Reader, earlier: Mapping[str, list[Row]]) -> None:
        self.results: dict[str, list[Row]] = {}
        self._reader = reader
        self._earlier = earlier

    def rows(self, sql: str, parameters: Sequence[object] = (), rows_max: int | None = None) -> list[Row]:
        """Return the rows of a query."""
        # A scenario can turn a table into a view without a new version.
        if parameters or rows_max is not None or LIST_VIEWED_TABLES in sql:
            return self._reader.rows(sql, parameters, rows_max)
        rows = self._earlier[sql] if sql in self._earlier else self._reader.rows(sql)
        if len(rows) <= CACHED_ROWS_MAX:
            self.results[sql] = rows
        return [*rows]
