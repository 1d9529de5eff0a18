"""The manager that a user sees if rules restrict her: with the readable parts of the cubes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast, override

from app_framework.olap.access.column_guard import ColumnGuard
from app_framework.olap.access.cube_proxies import BranchGuard, CheckChange, find_branch_refusal, hide_branches
from app_framework.olap.catalog import Catalog
from app_framework.olap.cube import Cube
from app_framework.olap.errors import QueryError
from app_framework.olap.interfaces import CubeRequest, Queryable
from app_framework.olap.manager import Manager
from app_framework.olap.model.hidden_columns import list_unused_columns
from app_framework.security.cube_rules import WHOLE, AllOf, UserValues

if TYPE_CHECKING:
    from app_framework.olap.modeler import ModelChange, Modeler
    from app_framework.olap.query import CubeQuery
    from app_framework.security.closed_tables import ClosedTables
    from app_framework.security.cube_rules import CubeRules, ReadablePart
    from app_framework.security.principal import Principal

PartOf = Callable[[str], "ReadablePart | None"]
"""Returns the readable part of a cube, None if the cube does not exist for the user."""


class ReadableManager(Manager):
    """The cubes of a manager as users with the same rights see them.

    A change of the model through it changes the cubes of the whole manager.

    Args:
        whole: the manager with the whole cubes.
        part_of: returns the readable parts.
        is_restricted: whether cube rules take something from the users, in any cube.
    """

    def __init__(self, whole: Manager, part_of: PartOf, *, is_restricted: bool = False) -> None:
        super().__init__((), name=whole.name, batch_max=whole.batch_max, batch_rows_max=whole.batch_rows_max)
        self._whole = whole
        self._part_of = part_of
        self._is_restricted = is_restricted
        self.check_change: CheckChange = lambda change: None
        self._read: tuple[Mapping[str, Catalog], dict[str, Queryable]] = ({}, {})

    @property
    def cubes(self) -> Mapping[str, Queryable]:
        """The readable cubes of all catalogs by name."""
        return self._readable(self._whole.cubes)

    @property
    def catalogs(self) -> Mapping[str, Catalog]:
        """The catalogs by name, with the readable cubes."""
        return {
            name: catalog.with_cubes(self._readable(catalog.cubes)) for name, catalog in self._whole.catalogs.items()
        }

    def unrestricted(self) -> Manager:
        """Return the manager with the whole cubes."""
        return self._whole.unrestricted()

    def seen_by(self, principal: Principal | None) -> Manager:
        """Return this manager. Only `unrestricted` leads to the rights of another user."""
        return self

    def listen(self, listener: Callable[[ModelChange], None]) -> None:
        """Call `listener` after each change of the model, in the thread that makes it."""
        self._whole.listen(listener)

    def restricts(self, cube: str) -> bool:
        """Return whether the user sees only some rows or names of a cube."""
        part = self._part_of(cube)
        return part is None or part.is_restricted

    def explain_rules(self, cube: str, principal: Principal) -> dict[str, object]:
        """Return what a user would see of a cube. See `Manager.explain_rules`."""
        return self._whole.explain_rules(cube, principal)

    @override
    async def exchange_model(self, change: Callable[[Modeler], tuple[list[Catalog], ModelChange]]) -> ModelChange:
        return await self._whole.exchange_model(change)

    async def run_batch[T](
        self, run: Callable[[Manager, Sequence[CubeRequest]], Awaitable[list[T]]], requests: Sequence[CubeRequest]
    ) -> list[T]:
        """Check branches and columns here, because queries that share their work do not call their cube."""
        closed = self.closed_branches
        checked = [request if isinstance(request, Exception) else self._check_request(request) for request in requests]
        results = await run(self, checked)
        if closed:
            for result in results:
                hide_branches(closed, result)
        return results

    def _check_request(self, request: tuple[str, CubeQuery]) -> CubeRequest:
        """Return a request of a batch, or its refusal."""
        name, query = request
        cube: object = self.cubes.get(name) if query.define else None
        if type(cube) is ColumnGuard:  # a proxy has the class of its cube
            try:
                cube.af_rights.check_query(query)
            except QueryError as error:
                return error
        return find_branch_refusal(self.closed_branches, query.branch) or request

    @override
    def is_distributed(self, cube: str) -> bool:
        return self._whole.is_distributed(cube)

    def describe_sources(self, cube: str) -> dict[str, object]:
        """Leave out what other sources know about the whole cube."""
        return {} if self.restricts(cube) else self._whole.describe_sources(cube)

    def _readable(self, cubes: Mapping[str, Queryable]) -> Mapping[str, Queryable]:
        return _ReadableCubes(cubes, self._part_of, self._made(), self._restrict)

    def _restrict(self, cube: Queryable, part: ReadablePart) -> Queryable:
        """Return a cube as the user gets it."""
        # Only a readable part keeps the address of its engine out of errors.
        hides_engine = self._is_restricted and isinstance(cube, Cube) and cube.outside is not None
        return self._guard(cube if _is_whole(cube, part) and not hides_engine else cube.readable(part), part)

    def _guard(self, cube: Queryable, part: ReadablePart) -> Queryable:
        """Return the readable part of a cube behind the checks of the user's requests."""
        if part.columns is not None:
            return cast("Queryable", ColumnGuard(cube, self.closed_branches, self.check_change, part.columns))
        if self.closed_branches or hasattr(cube, "insert"):  # only query cubes have writes
            return cast("Queryable", BranchGuard(cube, self.closed_branches, self.check_change))
        return cube

    def _made(self) -> dict[str, Queryable]:
        """Return the cubes that were made for the present model."""
        catalogs, made = self._read
        if catalogs is not self._whole.catalogs:
            made = {}
            self._read = self._whole.catalogs, made
        return made


class WholeManager(ReadableManager):
    """The whole cubes of a manager that itself has the rights of its caller."""

    def __init__(self, whole: Manager) -> None:
        super().__init__(whole, lambda cube: WHOLE)
        self.rules = whole.rules
        self.modeler = whole.modeler
        self.sources = whole.sources

    @property
    def cubes(self) -> Mapping[str, Queryable]:
        """The cubes of all catalogs by name."""
        return self._whole.current.cubes

    @property
    def catalogs(self) -> Mapping[str, Catalog]:
        """The catalogs by name."""
        return self._whole.current.catalogs

    def seen_by(self, principal: Principal | None) -> Manager:
        """Return the manager with the parts of the cubes that a user may read."""
        return self._whole.seen_by(principal)

    @override
    def announce_change(self, change: ModelChange) -> None:
        self._whole.announce_change(change)


def find_part(
    cube: str, principal: Principal | None, rules: CubeRules | None, closed: ClosedTables | None
) -> ReadablePart | None:
    """Return the part of a cube that both cube rules and access rules leave to a user."""
    part = rules.part(cube, principal) if rules else WHOLE
    return replace(part, closed=closed) if part and closed else part


def explain_rules(whole: Queryable, seen: Manager, rules: CubeRules, principal: Principal) -> dict[str, object]:
    """Return the visible and hidden names of a cube for a user, and the meaning of each rule."""
    every = _names(whole)
    visible = _names(seen.cubes[whole.name]) if whole.name in seen.cubes else []
    parts = [{"cube": part, **_explain_rows(part, rules, principal)} for part in rules.list_ruled_parts(whole.name)]
    return {
        "cube": whole.name,
        "groups": sorted(principal.groups),
        "visible": visible,
        "hidden": [name for name in every if name not in visible],
        **_explain_rows(whole.name, rules, principal),
        **({"parts": parts} if parts else {}),
    }


def _explain_rows(cube: str, rules: CubeRules, principal: Principal) -> dict[str, object]:
    part = rules.part(cube, principal)
    reason = rules.explain_refusal(cube, principal)
    return {
        "rows": None if part is None else [{name: _shown(body) for name, body in where.items()} for where in part.rows],
        **({} if part is None or part.columns is None else {"columns": list(part.columns)}),
        **({"reason": reason} if reason else {}),
        "rules": [
            {
                "groups": sorted(rule.groups),
                "where": "all" if rule.gives_all_rows else rule.where,
                "hide": sorted(rule.hide),
                "meaning": meaning,
            }
            for rule, meaning in rules.describe_meanings(cube, principal)
        ],
    }


def _names(cube: Queryable) -> list[str]:
    """Return the names of the levels and measures of a cube."""
    found = cube.discovery()
    dimensions = cast("list[dict[str, Any]]", found["dimensions"])
    levels = [level["name"] for dimension in dimensions for h in dimension["hierarchies"] for level in h["levels"]]
    return [*levels, *(measure["name"] for measure in cast("list[dict[str, Any]]", found["measures"]))]


def _shown(body: object) -> object:
    if isinstance(body, AllOf):
        return {"all of": [*map(_shown, body.bodies)]}
    return list(body.values) if isinstance(body, UserValues) else body


def _is_whole(cube: Queryable, part: ReadablePart) -> bool:
    if isinstance(cube, Cube) and not part.is_restricted:
        return not list_unused_columns(cube.model, part.closed)
    return part == WHOLE


class _ReadableCubes(Mapping[str, Queryable]):
    """The readable parts of some cubes. Each is made when it is first needed."""

    def __init__(
        self,
        whole: Mapping[str, Queryable],
        part_of: PartOf,
        made: dict[str, Queryable],
        restrict: Callable[[Queryable, ReadablePart], Queryable],
    ) -> None:
        self._restrict = restrict
        self._whole = whole
        self._part_of = part_of
        self._made = made

    def __getitem__(self, name: str) -> Queryable:
        if name not in self._made:
            cube = self._whole[name]
            part = self._part_of(name)
            if part is None:
                raise KeyError(name)
            self._made[name] = self._restrict(cube, part)
        return self._made[name]

    def __iter__(self) -> Iterator[str]:
        return (name for name in self._whole if self._part_of(name) is not None)

    def __len__(self) -> int:
        return sum(1 for _ in self)
