"""Compares the tables and cubes that access rules name with those of the application, so that no rule is lost."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelError, ModelProblem
from app_framework.database.versions.branches import MASTER
from app_framework.security.access_rule import AccessRule
from app_framework.security.access_rules import AccessRules, is_lower
from app_framework.security.unmatched_rules import (
    Kind,
    RuleProblem,
    find_name_step,
    find_unknown_names,
    list_restricting,
)

if TYPE_CHECKING:
    from app_framework.database.model.schema import Table

_TABLE_ROUTES = (("GET", "rows"), ("POST", "rows"), ("POST", "delete"))


def check_renamed_tables(rules: Sequence[AccessRule], tables: Sequence[Table]) -> None:
    """Refuse a rename that would leave a table without the protection of a node's rule for its former name.

    Raises:
        ModelError: it names each such rule.
    """
    renamed = [table for table in tables if table.renamed_from]
    if problems := [problem for table in renamed for problem in _list_lost_rules(rules, table)]:
        raise ModelError(problems)


def _list_lost_rules(rules: Sequence[AccessRule], table: Table) -> Iterator[ModelProblem]:
    for rule in rules:
        place = find_name_step(rule, "table")
        steps = rule.path.split("/")
        # Case does not count in `renamed-from`, but it does in paths.
        if place is None or steps[place] == table.name or steps[place].casefold() != table.renamed_from.casefold():
            continue
        steps[place] = table.name
        moved = replace(rule, path="/".join(steps))
        requests = ((method, "/".join([*steps[: place + 1], step])) for method, step in _TABLE_ROUTES)
        if any(_loses_protection(rules, moved, method, path) for method, path in requests):
            text = (
                f"the access rule for {rule.path} names the former name of table {table.name!r}, so the table would"
                f" lose its protection. Change its path in security.access-rules to {moved.path}, or add such a rule."
            )
            yield ModelProblem((*table.path, "renamed-from"), "INVALID_NAME", text)


def _loses_protection(rules: Sequence[AccessRule], moved: AccessRule, method: str, path: str) -> bool:
    """Return whether a request needs less than a rule would demand with the new name, and no other rule names that."""
    place = find_name_step(moved, "table")
    assert place is not None, "the rule names a table"
    name = moved.path.split("/")[place]
    naming = (rule for rule in rules if rule.path.split("/")[place : place + 1] == [name])
    if not moved.leads(method, path) or any(rule.leads(method, path) for rule in naming):
        return False
    present = AccessRules(rules)
    has_groups = not moved.groups or any(groups <= moved.groups for groups in present.list_groups(method, path))
    return not has_groups or is_lower(present.needs(method, path), moved.needs)


def list_unknown_targets(
    rules: Sequence[AccessRule],
    tables: Collection[str] | None,
    cubes: Collection[str] | None,
    *,
    is_distributed: bool,
    has_viewers: bool = False,
) -> list[ModelProblem]:
    """Return a problem for each rule that restricts a table or a cube that is not declared, or misspells `master`.

    Args:
        rules: the access rules that are meant for the node.
        tables: the names of the analytic tables; None to check only cubes.
        cubes: the names of the cubes; None if they are unknown.
        is_distributed: whether its cubes span nodes, which share their rules but declare other tables and cubes.
        has_viewers: whether users without a role may read cubes.
    """
    problems: list[RuleProblem] = []
    if cubes is not None:
        problems += find_unknown_names(rules, "cube", cubes, may_be_elsewhere=is_distributed, has_viewers=has_viewers)
    if tables is not None:
        problems += find_unknown_names(rules, "table", tables, may_be_elsewhere=is_distributed)
        problems += find_unknown_names(rules, "branch", [MASTER], may_be_elsewhere=True)
    return [ModelProblem(_locate(problem.rule), "INVALID_NAME", problem.text) for problem in problems]


def list_confused_tables(rules: Sequence[AccessRule], analytic: Collection[str]) -> list[ModelProblem]:
    """Return a problem for each rule that names an analytic table at the path of a keyed table.

    Args:
        rules: the access rules that are meant for the node.
        analytic: the names of the analytic tables, without those that a declared keyed table has too.
    """
    ruled = {_read_name(rule, "table") for rule in rules}
    problems = []
    for rule in list_restricting(rules):
        name = _read_name(rule, "keyed table")
        if name in analytic and name not in ruled and not rule.only_restricts:
            text = (
                f"the access rule for {rule.path} is for a keyed table, but {name!r} is an analytic one. Write"
                f" /database/tables/{name}. If there is such a keyed table too, declare it in `tables`."
            )
            problems.append(ModelProblem(_locate(rule), "INVALID_NAME", text))
    return problems


def _read_name(rule: AccessRule, kind: Kind) -> str | None:
    place = find_name_step(rule, kind)
    return None if place is None else rule.path.split("/")[place]


def _locate(rule: AccessRule) -> tuple[str | int, ...]:
    return () if rule.position is None else ("security", "access-rules", rule.position, "path")
