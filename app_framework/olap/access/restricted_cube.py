"""The cube that somebody sees who may read only a part of a cube."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from functools import cached_property, partial
from hashlib import blake2b
from typing import TYPE_CHECKING, cast, override

from app_framework.database.versions.branches import MASTER
from app_framework.olap.access.crowd import Crowd
from app_framework.olap.access.crowd_statement import Member, MemberRule
from app_framework.olap.access.own_rows import OwnRows, track_members
from app_framework.olap.access.restricted_model import bind_rows, bind_rule, read_rule, readable_model
from app_framework.olap.cellset import CellSet
from app_framework.olap.cube import Cube, milliseconds_since
from app_framework.olap.long_queries import is_long
from app_framework.olap.model.cube_model import CubeModel, MaterializationPolicy
from app_framework.security.cube_rules import ReadablePart

if TYPE_CHECKING:
    from app_framework._internal.result_warnings import ResultWarning
    from app_framework._internal.tabular.rows import Row
    from app_framework.olap.aggregates.store import AggregateStore
    from app_framework.olap.builder.query_measures import DefinedMeasures
    from app_framework.olap.calendars.membership import CalendarRoles
    from app_framework.olap.errors import QueryProblem
    from app_framework.olap.execution.cube_reader import Reading
    from app_framework.olap.execution.fetching import Fetching
    from app_framework.olap.model.dimension import JoinTree
    from app_framework.olap.planner.plan import QueryPlan
    from app_framework.olap.query import CubeQuery

MASK = "…"
"""Stands for a text that may contain members or hidden names."""

_BLANKS = {"base": "", "expression": "", "default": None, "order": MASK}
"""The parts of a description that quote the model, with their replacements."""


class ReadableCube(Cube):
    """A cube that behaves as if its database had only the rows, and its model only the names, of a readable part.

    It shares the data and the aggregates of the whole cube. All readers of the same rules also share the blank cube,
    which is that of a user whose attributes have no values. It has their model, the definitions of their queries and
    their plain plans. Run by mistake, it reads nobody's own rows. Whatever rows decide stays with each reader.

    Args:
        whole: the whole cube.
        part: the readable part.
        is_blank: whether this is the blank cube.

    Raises:
        ModelError: the part does not fit the cube.
    """

    def __init__(self, whole: Cube, part: ReadablePart, *, is_blank: bool = False) -> None:
        self._whole = whole
        self._part = part
        self._blank: ReadableCube = self if is_blank else _find_blank(whole, part.blank)
        if is_blank:
            model = replace(readable_model(whole.model, part), keeping=MaterializationPolicy(automatic=False))
        else:
            model = self._add_own_rows(self._blank.model, whole.model)
        super().__init__(
            model,
            whole.database,
            node=whole.node,
            rows_max=whole.rows_max,
            bitmaps_from=whole.bitmaps_from,
            aggregations=whole.aggregations,
            outside=whole.outside,
            rewrites=whole.rewrites,
        )
        self.reader.share_memory(whole.reader)

    @property
    @override
    def is_part(self) -> bool:
        return True

    @cached_property
    def _own_rows(self) -> OwnRows | None:
        members = track_members(self._whole, self.model.joins.rule) if self.outside is None else None
        return None if members is None else OwnRows(self.database, members)

    @override
    def find_own_rows(self) -> OwnRows | None:
        return self._own_rows

    def _add_own_rows(self, shared: CubeModel, whole: CubeModel) -> CubeModel:
        return bind_rows(shared, bind_rule(shared.joins, read_rule(whole, self._part.rows)))

    def _find_model(self, query: CubeQuery | None = None) -> CubeModel:
        roles = super()._find_model(query).roles
        return self._blank.models.find_model(roles) if roles else self._blank.model

    def _find_defined(self, model: CubeModel) -> DefinedMeasures:
        return Cube._find_defined(self._blank, model)  # noqa: SLF001

    def _model_for(self, query: CubeQuery) -> tuple[CubeModel, tuple[QueryProblem, ...]]:
        shared, problems = self._define(query)
        if shared is self._blank.model:
            return self.model, problems
        return bind_rows(shared, self._bind_tree(shared.joins, shared.roles)), problems

    def _bind_plan(self, shared: QueryPlan) -> QueryPlan:
        return replace(shared, tree=self._bind_tree(shared.tree, shared.roles))

    def _bind_tree(self, shared: JoinTree, roles: CalendarRoles | None) -> JoinTree:
        if shared is self._blank.model.joins:
            return self.model.joins
        own = self.models.find_model(roles) if roles else self.model
        return bind_rule(shared, own.joins.rule)

    @cached_property
    def _crowd(self) -> Crowd | None:
        """The readers who may share their statements, None if the rule or an engine does not allow it."""
        if self._blank is not self:
            return self._blank._crowd  # noqa: SLF001
        rule = MemberRule.of(self._whole.model, self.model.joins.rule) if self.outside is None else None
        return None if rule is None else Crowd(rule, self.database, self.model.joins, self.reader)

    @cached_property
    def _member(self) -> Member | None:
        """The one member by which this reader differs from the others of its crowd; None if it belongs to none."""
        return self._crowd.rule.find_member(self.model.joins.rule) if self._crowd else None

    def reading(self) -> AbstractContextManager[None]:
        """Return a context in which the crowd knows that this member is being read."""
        return nullcontext() if self._crowd is None or self._member is None else self._crowd.reading(self._member)

    def find_crowd_plan(self, query: CubeQuery) -> QueryPlan | None:
        """Return the plan that a query can share with other tenants, or None."""
        if self._crowd is None or self._member is None or not self._crowd.takes(self._member):
            return None
        shared = None if self.reader.check_state(query) else self._find_shared_plan(query)
        return shared if shared is not None and self._crowd.rule.can_share(shared) else None

    async def _run(self, query: CubeQuery, started: float, fetching: Fetching = "rows") -> CellSet:
        crowd, member = self._crowd, self._member
        if crowd is None or member is None:
            return await super()._run(query, started, fetching)
        if (cells := self._answer_without_rows(query, crowd.rule, started)) is not None:
            return cells
        began_s = time.monotonic()
        with crowd.reading(member):
            if (shared := self.find_crowd_plan(query)) is not None:
                build = partial(self.build_cells, shared, started=started)
                if (cells := await crowd.read(shared, query, member, build)) is not None:
                    return self.annotated(cells, query, shared)
            if await crowd.wait_for_room(query, member) or shared is not None:
                left_s = query.timeout_s - (time.monotonic() - began_s)
                query = query.copy_with(timeout=max(0.001, round(left_s, 3)))
            return await super()._run(query, started, fetching)

    def _answer_without_rows(self, query: CubeQuery, rule: MemberRule, started: float) -> CellSet | None:
        """Return the result of a query that asks for no rows, as each dashboard does to hear of commits."""
        if query.limit != 0 or query.totals != "none" or not query.levels or is_long(query):
            return None
        plan = self.plan(query)
        if query.branch != MASTER or query.version is not None or not rule.can_share(replace(plan, limit=None)):
            return None
        versions = self.versions(query)
        cells = CellSet(self.name, plan.columns, rows=[], versions=versions, elapsed_ms=milliseconds_since(started))
        return self.annotated(cells, query, plan)

    def _rebuild_model(self, roles: CalendarRoles) -> CubeModel:
        whole = self._whole.models.find_model(roles)
        if self._blank is not self:
            return self._add_own_rows(self._blank.models.find_model(roles), whole)
        reason = "the rows of the calendar table do not allow it."  # the details may name hidden fields
        unavailable = dict.fromkeys(whole.unavailable.keys() & self.model.measures.keys(), reason)
        model = readable_model(whole, self._part, checks_hidden=False)
        return replace(model, keeping=self.model.keeping, unavailable=unavailable)

    @property
    def fingerprint(self) -> str:
        """The fingerprint of the model, which keeps the results and errors for users with other rights apart."""
        return self._own_fingerprint

    @cached_property
    def _own_fingerprint(self) -> str:
        # The SQL of the readable rows has the whole rule.
        text = f"{self._blank.model_fingerprint} {self.model.joins.from_clause(())}"
        own = blake2b(text.encode("utf-8", "surrogatepass"), digest_size=16).hexdigest()
        is_apart = self._part.closed or self._part.columns is not None or self.outside is not None
        return f"{own}-{self._part.digest}" if is_apart else own

    @property
    def aggregates(self) -> AggregateStore:
        """The aggregates of the whole cube. Those with the levels of the rule answer queries of the readable part."""
        return self._whole.aggregates

    @property
    @override
    def usable_aggregates(self) -> AggregateStore | None:
        return self._whole.usable_aggregates

    def _list_warnings(self, tables: Collection[str], branch: str, version: int | None) -> tuple[ResultWarning, ...]:
        warnings = super()._list_warnings(tables, branch, version)
        return without_names(warnings) if self._part.is_restricted else warnings

    def discovery(self) -> dict[str, object]:
        """Describe dimensions, hierarchies, levels and measures, without their definitions."""
        if not self._part.is_restricted:
            return super().discovery()
        model = self._find_model()
        shared = model.remember("description", partial(self._blank._describe, model))  # noqa: SLF001
        return without_definitions({**shared, "model": self.fingerprint})  # which copies all of it

    def explain_reading(self, reading: Reading[list[Row]], query: CubeQuery, elapsed_ms: float) -> dict[str, object]:
        """Return how long a query took, without the rule and the definitions of the model."""
        explained = super().explain_reading(reading, query, elapsed_ms)
        return without_statement(explained, query) if self._part.is_restricted else explained


def _find_blank(whole: Cube, blank: ReadablePart) -> ReadableCube:
    """Return the one cube of a part without values."""
    key = f"{blank.digest} {blank.is_inherited} {blank.rows!r}"  # the digest ignores the order of filters
    return whole.blanks.get(key) or whole.blanks.keep(key, ReadableCube(whole, blank, is_blank=True))


def without_names(warnings: Iterable[ResultWarning]) -> tuple[ResultWarning, ...]:
    """Return warnings without members and counts, which may be those of other users, and without tables and sources."""
    shown = ("node", "reason", "since", "moving")
    bare = [{**{key: value for key, value in warning.items() if key in shown}, "members": {}} for warning in warnings]
    return tuple(warning for i, warning in enumerate(bare) if warning not in bare[:i])


def without_definitions(described: dict[str, object]) -> dict[str, object]:
    """Return the description of a cube without the texts of its model, which may name members and hidden columns."""

    def strip(part: object) -> object:
        if isinstance(part, Mapping):
            return {
                key: _BLANKS[key] if key in _BLANKS and value is not None else strip(value)
                for key, value in part.items()
            }
        return [strip(item) for item in part] if isinstance(part, list) else part

    return cast("dict[str, object]", strip(described))


def without_statement(explained: dict[str, object], query: CubeQuery) -> dict[str, object]:
    """Return an explanation without plan and SQL, which have the members of the rule and those in the model."""
    levels = f" by {', '.join(query.levels)}" if query.levels else ""
    plan = f"{', '.join(query.measures)}{levels}. Cube rules hide the rest of the plan."
    return {**explained, "plan": plan, "rewrites": [], "sql": MASK, "parameters": []}
