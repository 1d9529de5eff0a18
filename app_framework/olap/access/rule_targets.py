"""Compares the tables and cubes that access rules name with those of the application, so that no rule is lost."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelError, ModelProblem
from app_framework.errors import near_matches
from app_framework.security.access_rules import AccessRule, AccessRules, _is_lower

if TYPE_CHECKING:
    from app_framework.database.model.schema import Table

_logger = logging.getLogger(__name__)
_TABLE_ROUTES = (("GET", "rows"), ("POST", "rows"), ("POST", "delete"))
_NO_CUBES = ("explain", "query")
"""The steps below `/cubes` that are routes for batches."""


def check_renamed_tables(rules: Sequence[AccessRule], tables: Sequence[Table]) -> None:
    """Refuse a rename that would leave a table without the protection of a rule for its former name.

    Raises:
        ModelError: it names each such rule.
    """
    rules = [rule for rule in rules if rule.owner != "application"]
    renamed = [table for table in tables if table.renamed_from]
    if problems := [problem for table in renamed for problem in _list_lost_rules(rules, table)]:
        raise ModelError(problems)


def _list_lost_rules(rules: Sequence[AccessRule], table: Table) -> Iterator[ModelProblem]:
    for rule in rules:
        place = _find_table_step(rule)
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
    place = _find_table_step(moved)
    assert place is not None, "the rule names a table"
    name = moved.path.split("/")[place]
    naming = (rule for rule in rules if rule.path.split("/")[place : place + 1] == [name])
    if not moved.leads(method, path) or any(rule.leads(method, path) for rule in naming):
        return False
    present = AccessRules(rules)
    has_groups = not moved.groups or any(groups <= moved.groups for groups in present._list_groups(method, path))
    return not has_groups or _is_lower(present.needs(method, path), moved.needs)


def warn_of_unknown_targets(
    rules: Sequence[AccessRule], tables: Collection[str], cubes: Collection[str] | None, *, is_distributed: bool
) -> None:
    """Warn of each rule for a table or a cube that the application does not declare.

    Args:
        rules: the access rules for the routes of the node.
        tables: the names of the analytic tables.
        cubes: the names of the cubes; None if they are unknown.
        is_distributed: whether its cubes span nodes, which share their rules but declare other tables and cubes.
    """
    for rule in rules:
        for kind, place, names in (("cube", _find_cube_step(rule), cubes), ("table", _find_table_step(rule), tables)):
            name = None if place is None else rule.path.split("/")[place]
            if name is None or names is None or name in names or rule.owner == "application":
                continue
            near = near_matches(name, names)
            text = f"the access rule for {rule.path} names the {kind} {name!r}, which this node does not declare"
            if is_distributed and not near:
                _logger.info("%s. It has an effect only if another node has that %s", text, kind)
            else:
                _logger.warning("%s, so it protects nothing here%s", text, f". Did you mean: {near[0]}" if near else "")


def _find_table_step(rule: AccessRule) -> int | None:
    """Return the place of the step that names an analytic table, None if the rule names none."""
    match rule.path.split("/"):
        case ["", "database" | "*", "tables", name, *_] if "*" not in name and name:
            return 3
        case ["", "cubes", _, "tables", name, *_] if "*" not in name and name:
            return 4
    return None


def _find_cube_step(rule: AccessRule) -> int | None:
    """Return the place of the step that names a cube, None if the rule names none."""
    match rule.path.split("/"):
        case ["", "cubes", name, *_] if "*" not in name and name not in ("", *_NO_CUBES):
            return 2
        case ["", "studio", "cubes", name, *_] if "*" not in name and name:
            return 3
    return None
