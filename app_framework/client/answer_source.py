"""The cube and the query behind an answer, from which its pivot tables and charts get what the answer lacks."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from app_framework._internal.result_warnings import has_faults
from app_framework.client.access.modes import BlockedLoopError, complete
from app_framework.client.description import Document, levels_of
from app_framework.errors import ServiceUnavailableError, UserError

if TYPE_CHECKING:
    from app_framework.client.answer import Answer
    from app_framework.client.async_cubes import AsyncCube
    from app_framework.client.charts import ChartModel

OF_DETAILS = ("totals", "having", "top", "order", "limit", "offset", "all-members")
"""The fields of a query that do not change its totals."""
MEMBERS_NAMED = 3


@dataclass(frozen=True, slots=True)
class AnswerSource:
    """The cube that ran the query, and the query itself."""

    cube: AsyncCube
    query: Document

    @property
    def _blocking(self) -> AsyncCube:
        """The cube for `complete`, because pivot tables and charts are not awaited."""
        return type(self.cube)(self.cube.access.with_mode(is_blocking=True), self.cube.name)

    def query_totals(self, answer: Answer, kept: Sequence[int]) -> Answer:
        """Return the totals of an answer by the levels at some positions, for the same version of the data.

        Raises:
            UserError: if the node refuses, for example because it no longer has this version.
            ServiceUnavailableError: if it cannot respond now, or its data has changed.
        """
        query = {key: value for key, value in self.query.items() if key not in (*OF_DETAILS, "fresh")}
        query["levels"] = [self.query["levels"][at] for at in kept]
        query |= {} if has_faults(answer.missing) else {"version": dict(answer.versions)}
        totals = complete(self._blocking.access.query(self.cube.name, query))
        if (totals.versions, totals.missing) != (answer.versions, answer.missing):
            raise ServiceUnavailableError("the data has changed since the query")
        return totals

    def describe_for_chart(self, answer: Answer) -> ChartModel:
        """Return the captions, members and filters for a chart."""
        from app_framework.client.charts import MEMBERS_MAX, ChartModel

        cube = complete(self._blocking.discovery())
        fields = {str(measure["name"]): measure for measure in cube["measures"]}
        for level in levels_of(cube):
            fields |= {level.name: level.document, str(level.document["full_name"]): level.document}
        fields = {alias: field for field in fields.values() for alias in field.get("aliases", ())} | fields
        filters = {**self.query.get("where", {}), **self.query.get("having", {})}
        words = [
            f"{fields.get(name, {}).get('caption', name)}: {_describe(condition)}"
            for name, condition in filters.items()
        ]
        words += [" or ".join(map(_describe, self.query["any"]))] if self.query.get("any") else []
        words += [f"Branch: {self.query['branch']}"] if self.query.get("branch") else []
        details = len(answer) - sum(map(bool, answer.grouping))
        is_cut = self.query.get("top") or self.query.get("offset") or self.query.get("limit") == details
        notes = [f"The query keeps only {details:,} rows. Others are not shown."] if is_cut else []

        def list_members(level: str) -> list[Any]:
            try:
                return complete(self._blocking.members(level, limit=MEMBERS_MAX, unavailable="partial"))
            except UserError, BlockedLoopError:  # a user may have no right to list members
                return list(answer[level])

        return ChartModel(fields, list_members, " \u00b7 ".join(words), notes)


def _describe(kept: object) -> str:
    """Return a filter in a few words."""
    if isinstance(kept, dict):
        return ", ".join(f"{key} {_describe(operand)}".removeprefix("relative ") for key, operand in kept.items())
    if isinstance(kept, list):
        more = f" and {len(kept) - MEMBERS_NAMED} more" if len(kept) > MEMBERS_NAMED else ""
        return ", ".join(map(_describe, kept[:MEMBERS_NAMED])) + more
    if kept is None:
        return "N/A"
    if isinstance(kept, bool):
        return json.dumps(kept)
    return str(kept)
