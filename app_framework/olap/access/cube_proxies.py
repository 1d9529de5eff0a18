"""Proxies that apply a user's rights to every read of a cube, whatever its kind is."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, Literal, Protocol, cast

from app_framework.database.errors import NoSuchBranchError
from app_framework.database.versions.branches import MASTER
from app_framework.olap.access.reads import READS, CubeProxy, find_request
from app_framework.olap.errors import UNKNOWN_BRANCH, QueryError, QueryProblem
from app_framework.security.changes import DataChange

if TYPE_CHECKING:
    from app_framework.olap.interfaces import Queryable
    from app_framework.security.closed_tables import ClosedBranches

CheckChange = Callable[[DataChange], None]
"""Refuses a change that the user of a cube may not make."""
_CHECKS = frozenset({"check", "check_drillthrough"})
_Write = Literal["insert", "delete"]
_WRITES: Mapping[str, _Write] = {"insert": "insert", "delete": "delete"}


class VisibleCubes(Protocol):
    """The cubes that one user may read."""

    @property
    def cubes(self) -> Mapping[str, Queryable]:
        """The cubes by name."""

    def cube(self, name: str) -> Queryable:
        """Return a cube, or raise `UnknownCubeError`."""


class _CallerCube(CubeProxy):
    """A cube that has the rights of its caller at each use."""

    __slots__ = ("_af_for_caller", "_af_name")

    def __init__(self, for_caller: Callable[[], VisibleCubes], name: str) -> None:
        self._af_for_caller = for_caller
        self._af_name = name

    def _af_find(self) -> Queryable:
        return self._af_for_caller().cube(self._af_name)


class CallerCubes(Mapping[str, "Queryable"]):
    """The cubes of a manager, or some of them. A component may keep one: each use has the rights of its caller."""

    def __init__(self, for_caller: Callable[[], VisibleCubes], among: Mapping[str, Queryable]) -> None:
        self._for_caller = for_caller
        self._among = among

    def __getitem__(self, name: str) -> Queryable:
        if name not in self._among or name not in self._for_caller().cubes:
            raise KeyError(name)
        return cast("Queryable", _CallerCube(self._for_caller, name))

    def __iter__(self) -> Iterator[str]:
        return (name for name in self._for_caller().cubes if name in self._among)

    def __len__(self) -> int:
        return sum(1 for _ in self)


class BranchGuard(CubeProxy):
    """A cube that neither reads nor suggests the branches that are closed to its user, and checks the user's writes."""

    __slots__ = ("_af_check_change", "_af_closed", "_af_cube")

    def __init__(self, cube: Queryable, closed: ClosedBranches, check_change: CheckChange) -> None:
        self._af_cube = cube
        self._af_closed = closed
        self._af_check_change = check_change

    def _af_find(self) -> Queryable:
        return self._af_cube

    def __getattr__(self, name: str) -> Any:
        found = super().__getattr__(name)  # only query cubes have writes
        return partial(self._af_write, _WRITES[name]) if name in _WRITES else found

    async def _af_write(self, action: _Write, /, table: str, *args: Any, **kwargs: Any) -> Any:
        self._af_check_change(DataChange(action, kwargs.get("branch", MASTER), [table], self._af_cube.name))
        return await self._af_await(getattr(self._af_cube, action)(table, *args, **kwargs))

    def _af_read(self, method: str, /, *args: Any, **kwargs: Any) -> Any:
        closed = self._af_closed
        request = find_request(method, args, kwargs)
        query = request.query if request is not None and READS[method] == "drillthrough" else request
        branch = kwargs.get("branch", MASTER) if query is None else query.branch
        if refusal := find_branch_refusal(closed, branch):
            if method in _CHECKS:
                return refusal.problems
            raise refusal
        with hiding_branches(closed):
            result = super()._af_read(method, *args, **kwargs)
        if method in _CHECKS:
            return _hide_in_problems(closed, result)
        return self._af_await(result) if isawaitable(result) else result

    async def _af_await(self, result: Any) -> Any:
        with hiding_branches(self._af_closed):
            return await result


def find_branch_refusal(closed: ClosedBranches, branch: str, field: str = "branch") -> QueryError | None:
    """Return the error for a branch that is closed to a user, None for any other one."""
    if branch == MASTER or branch not in closed.names:
        return None
    return QueryError.of([QueryProblem("FORBIDDEN", field, f"an access rule keeps you from branch {branch!r}.")])


@contextmanager
def hiding_branches(closed: ClosedBranches) -> Iterator[None]:
    """Remove closed branches from the suggestions of an error that a block raises."""
    try:
        yield
    except (QueryError, NoSuchBranchError) as error:
        hide_branches(closed, error)
        raise


def hide_branches(closed: ClosedBranches, result: object) -> None:
    """Remove closed branches from the suggestions of a result that is an error."""
    if isinstance(result, QueryError):
        result.problems = _hide_in_problems(closed, result.problems)
    elif isinstance(result, NoSuchBranchError):
        result.near = _list_open(closed, result.near)


def _hide_in_problems(closed: ClosedBranches, problems: Iterable[QueryProblem]) -> tuple[QueryProblem, ...]:
    return tuple(
        replace(problem, near=_list_open(closed, problem.near) or (MASTER,))
        if problem.code == UNKNOWN_BRANCH
        else problem
        for problem in problems
    )


def _list_open(closed: ClosedBranches, names: Iterable[str]) -> tuple[str, ...]:
    return tuple(name for name in names if name == MASTER or (closed.may_list and name not in closed.names))
