"""The decision whether a user may change rows or branches. Every write on behalf of a user calls `check_change`.

Rules are written for the paths below `/database`, so a change needs the rights of these paths, whichever way it takes.

>>> from app_framework.security import AccessRule, Role
>>> rules = AccessRules([AccessRule("/database/branches/master/**", Role.ADMIN)])
>>> planner = Author(Principal.of("ana", ["writer"]))
>>> check_change(planner, DataChange("insert", "draft", ["plans"]), rules, rules.protected)
>>> check_change(planner, DataChange("insert", "master", ["plans"]), rules, rules.protected)  # doctest: +ELLIPSIS
Traceback (most recent call last):
app_framework.security.errors.MissingRoleError: changing master needs the role 'admin', ...
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Literal, NamedTuple

from app_framework.security.access_rule import ANYONE, AccessRule, Needs
from app_framework.security.access_rules import AccessRules
from app_framework.security.authorization import require
from app_framework.security.errors import RestrictedChangeError, ViewerRouteError
from app_framework.security.principal import Principal
from app_framework.security.protected_data import ProtectedData, build_refusal

_MASTER = "master"
_BRANCHES = "/database/branches"
_STEPS = {"insert": ("rows",), "delete": ("delete",), "fast-forward": ("rows", "delete")}
"""The routes of a table whose rights each action needs. A branch can both add and remove rows."""


@dataclass(frozen=True, slots=True)
class Author:
    """The user on whose behalf a change is made."""

    principal: Principal | None  # None without a login
    # False if a handler or a component makes the change. The rule for the handler's own path has admitted the user, so
    # the change needs no role, and no rule of a table applies.
    is_direct: bool = True


@dataclass(frozen=True, slots=True)
class DataChange:
    """A change of the analytic database."""

    action: Literal["insert", "delete", "create-branch", "delete-branch", "fast-forward"]
    branch: str
    tables: Collection[str] = ()  # for a fast-forward, those that its branch has changed
    cube: str = ""  # the cube through which it is made, whose tables may be on other nodes

    @property
    def changes_branches(self) -> bool:
        """Whether it changes a branch as a whole, and not only rows."""
        return self.action not in ("insert", "delete")

    @property
    def branch_route(self) -> tuple[str, str]:
        """The method and the path of the request that makes this change of a branch."""
        if self.action == "create-branch":
            return "POST", _BRANCHES
        if self.action == "delete-branch":
            return "DELETE", f"{_BRANCHES}/{self.branch}"
        return "POST", f"{_BRANCHES}/{self.branch}/fast-forward"

    def list_table_paths(self) -> Iterator[tuple[str, str]]:
        """Yield each table with the path of a request that changes it in this way."""
        for table in sorted(self.tables):
            for step in _STEPS[self.action]:
                yield table, f"/database/tables/{table}/{step}"


class _Requirement(NamedTuple):
    """A role and groups that a change needs."""

    subject: str  # what a refusal names
    needs: Needs
    missing_groups: frozenset[str]


def check_change(author: Author, change: DataChange, rules: AccessRules | None, protected: ProtectedData) -> None:
    """Refuse a change that a user may not make.

    Args:
        author: the user.
        change: the change.
        rules: the access rules of this node; None if it has no web server or no logins.
        protected: the cube rules, with the tables behind each cube.

    Raises:
        UnauthenticatedError: the change needs a login.
        ForbiddenError: a role or a group is missing, or a cube rule restricts the user.
    """
    if author.principal is not None and author.principal.is_viewer:
        raise ViewerRouteError(author.principal.name, "a change of data")
    if change.cube and not author.is_direct:
        _check_whole_cubes(author.principal, change, protected)
    if rules is not None:
        for subject, needs, missing_groups in _list_requirements(author, change, rules):
            require(author.principal, needs, missing_groups, subject)
    if change.changes_branches and not protected.allows_branches(author.principal, *change.branch_route):
        raise build_refusal(author.principal, *change.branch_route)
    for table, path in change.list_table_paths():
        if not protected.allows_table(author.principal, path, table, change.cube):
            raise build_refusal(author.principal, "POST", path)


def _check_whole_cubes(principal: Principal | None, change: DataChange, protected: ProtectedData) -> None:
    """Refuse a change through the cubes of a user who sees only a part of its data. Inside cubes, nobody is exempt."""
    for cube in protected.rules.restricting(principal):
        behind = protected.find_tables(cube)
        is_affected = bool(behind) if change.changes_branches else any(table in behind for table in change.tables)
        if is_affected or cube == change.cube:
            raise RestrictedChangeError("its branches" if change.changes_branches else f"table {min(change.tables)!r}")


def _list_requirements(author: Author, change: DataChange, rules: AccessRules) -> Iterator[_Requirement]:
    groups = author.principal.groups if author.principal else frozenset()

    def describe(method: str, path: str, *, with_role: bool = False, subject: str = "") -> _Requirement:
        needs = rules.needs(method, path) if with_role else rules.restriction(method, path)
        return _Requirement(subject or f"{method} {path}", needs, rules.missing_groups(groups, method, path))

    if change.changes_branches:
        yield describe(*change.branch_route, with_role=author.is_direct)
    if author.is_direct:
        for table, path in change.list_table_paths():
            if change.changes_branches:
                subject = f"branch {change.branch!r} has changed table {table!r}, so its fast-forward"
                yield describe("POST", path, subject=subject)
            else:
                yield describe("POST", path, with_role=True)
    if change.action == "fast-forward" or (change.branch == _MASTER and not change.changes_branches):
        yield _describe_master(rules, groups)
    elif change.action != "delete-branch" and change.branch != _MASTER:
        yield describe("POST", f"{_BRANCHES}/{change.branch}")


def _describe_master(rules: AccessRules, groups: frozenset[str]) -> _Requirement:
    """Return what a change of master needs. Only rules that name it count, because wildcards are for scenarios."""
    naming = [rule for rule in rules.given if _is_for_master(rule)]
    needs = next((rule.needs for rule in naming if rule.has_role), ANYONE)
    wanted = naming[0].groups if naming else frozenset()
    return _Requirement(f"changing {_MASTER}", needs, wanted if wanted.isdisjoint(groups) else frozenset())


def _is_for_master(rule: AccessRule) -> bool:
    # No request to these paths can succeed, so a rule for either one can only mean the changes of master.
    paths = (f"{_BRANCHES}/{_MASTER}", f"{_BRANCHES}/{_MASTER}/fast-forward")
    return rule.path.split("/")[3:4] == [_MASTER] and any(rule.leads("POST", path) for path in paths)


def list_unmet_branch_rules(principal: Principal | None, rules: AccessRules) -> tuple[tuple[int, bool, bool], ...]:
    """Return the places of the rules for branches that a user does not meet, and whether role and groups are missing.

    If two users have the same result and the same cube rules, the cubes of a handler allow them the same changes.
    """
    groups = principal.groups if principal else frozenset()
    unmet = []
    for place, rule in enumerate(rules.given):
        lacks_role = rule.needs is not ANYONE and not (principal and principal.may(rule.needs))
        lacks_groups = bool(rule.groups) and rule.groups.isdisjoint(groups)
        if (lacks_role or lacks_groups) and rule.is_within("database", "branches"):
            unmet.append((place, lacks_role, lacks_groups))
    return tuple(unmet)
