"""Warnings at the start about settings that do less, or more, than their author may expect."""

from __future__ import annotations

import logging
import re
from typing import TYPE_CHECKING

from app_framework.security import AccessRule, AccessRules, Role
from app_framework.security.rule_owners import NodeRules, Reach

if TYPE_CHECKING:
    from app_framework.boot import EndpointRegistry
    from app_framework.web.application.ownership import Owners

_logger = logging.getLogger(__name__)
_THROUGH_CUBE = re.compile(r"/cubes/[^/]+/(tables|branches)\b")
"""The writes that also need the rights of the same route below `/database`."""


def warn_of_unclear_access(owners: Owners, rules: AccessRules | None) -> None:
    """Warn of rules that fit routes of both owners, and of guards that nobody can pass because there are no `rules`."""
    if not owners.sources.has_routes:
        return
    owners.log_hidden_routes()
    if rules is not None:
        for rule in rules._given:
            _warn_of_rule(owners, rule)
    elif guarded := next((route for route in owners.tree if route.guards), None):
        _logger.warning(
            "%s has %r, but nobody can log in, so it always answers 401. Configure security.users, or provide an "
            "Authenticator",
            guarded.path,
            guarded.guards[0],
        )


def log_opened_writes(rules: NodeRules, registry: EndpointRegistry) -> None:
    """List the changes on the node that each wildcard gives to readers or to anyone."""
    endpoints = [("POST", f"{registry.base_path}/{endpoint.id}") for endpoint in registry.exposed if endpoint.writable]
    for rule in rules._given:
        writes = [*rules.list_opened_writes(rule, endpoints)]
        if not writes:
            continue
        shown = rule.path, rule.needs.value, ", ".join(map(" ".join, writes))
        if all(_THROUGH_CUBE.match(path) for _, path in writes):
            _logger.info(
                "the access rule for %s (role: %s) also covers these writes, which still need the rights of "
                "/database/tables and /database/branches: %s",
                *shown,
            )
        elif rule.methods:
            _logger.info("the access rule for %s (role: %s) opens these writes: %s", *shown)
        else:
            _logger.warning(
                "the access rule for %s (role: %s) also opens these writes: %s. List the `methods` that it is meant "
                "for, such as [GET]",
                *shown,
            )


def _warn_of_rule(owners: Owners, rule: AccessRule) -> None:
    reach = owners.reach_of(rule)
    prefixes = ", ".join(owners.prefixes_under(rule))
    if reach is Reach.EVERYTHING or not prefixes or not rule.has_role or rule.needs is Role.ADMIN:
        return
    effect = (
        f"It also opens the node's routes that only read (below {prefixes}), but not those that write or administer"
        if reach is Reach.READS
        else f"It does not open the node's routes below {prefixes}"
    )
    _logger.warning(
        "the access rule for %s (role: %s) covers routes of the application. %s. Add `for: application` or "
        "`for: node` to say whose routes it is for",
        rule.path,
        rule.needs.value,
        effect,
    )
