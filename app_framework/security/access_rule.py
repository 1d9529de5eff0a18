"""One access rule: the paths and methods to which it applies, and the role that it needs."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from enum import Enum
from typing import Final, Literal, TypeAlias

from app_framework.security.principal import Role


class Anonymous(Enum):
    """Marker for endpoints that need no authentication."""

    ANYONE = "anyone"


ANYONE: Final = Anonymous.ANYONE
Needs: TypeAlias = Role | Literal[Anonymous.ANYONE]
READS = frozenset({"GET", "HEAD", "OPTIONS", "TRACE"})
WEBSOCKET = "WEBSOCKET"
"""The value used as the method of a WebSocket."""
_STEPS = {"*": "/[^/]+", "**": "(/.*)?"}
_PATTERN = re.compile(r"(/|(/[^/*]+|/\*)*(/\*\*)?)\Z")
PATH_FORM = "write /steps/like/this, with * for any one step and /** at the end for any number of them"


@dataclass(frozen=True, slots=True)
class AccessRule:
    """The role that requests to some paths need.

    Args:
        path: the path. ``*`` stands for one step, ``**`` at the end for any number of steps, also none.
        needs: the role, or `ANYONE`.
        methods: the methods to which the rule applies; empty for all.
        groups: the groups of which the sender needs one; empty if the role is enough.
        has_role: whether the rule names a role. Otherwise it only adds the groups to what other rules require.
        owner: whose routes the rule is for; None if it does not say so.

    Raises:
        ValueError: when the path is invalid.
    """

    path: str
    needs: Needs
    methods: frozenset[str] = frozenset()
    groups: frozenset[str] = frozenset()
    has_role: bool = True
    owner: Literal["application", "node"] | None = None
    position: int | None = field(default=None, kw_only=True, compare=False)  # in `security.access-rules`
    is_of_starter: bool = field(default=False, kw_only=True)  # written for many applications, as a starter's default
    only_restricts: bool = field(default=False, kw_only=True)  # derived from another rule, for the paths below it
    _matches: re.Pattern[str] | None = field(default=None, init=False, repr=False, compare=False)
    prefix: str = field(default="", init=False, repr=False, compare=False)  # the path before its first wildcard

    def __post_init__(self) -> None:
        if not is_path(self.path):
            raise ValueError(f"{self.path!r} is not a path: {PATH_FORM}")
        object.__setattr__(self, "prefix", self.path.partition("*")[0].rstrip("/"))

    def _compile(self) -> re.Pattern[str]:
        """Compile the path on first use. A node without logins uses few of its rules."""
        steps = [_STEPS.get(step) or f"/{re.escape(step)}" for step in self.path.split("/") if step]
        pattern = re.compile("".join([*steps, r"/?\Z"]), re.DOTALL)
        object.__setattr__(self, "_matches", pattern)
        return pattern

    @property
    def first_step(self) -> str | None:
        """The first step of the path, or None if it is a wildcard."""
        first = self.path[1:].partition("/")[0]
        return None if first in _STEPS else first

    def leads(self, method: str, path: str) -> bool:
        """Return whether the rule applies to a request. A HEAD request counts as GET."""
        has_method = not self.methods or method in self.methods or (method == "HEAD" and "GET" in self.methods)
        return has_method and (self._matches or self._compile()).match(path) is not None

    def is_within(self, *steps: str) -> bool:
        """Return whether the rule applies to anything at or below a path.

        >>> rule = AccessRule("/databases/Spade/docs/secrets/**", Role.ADMIN)
        >>> rule.is_within("databases", "Spade", "docs"), rule.is_within("databases", "Other", "docs")
        (True, False)
        """
        own = [step for step in self.path.split("/") if step]
        for number, step in enumerate(steps):
            if number >= len(own) or own[number] not in (step, "*", "**"):
                return False
            if own[number] == "**":
                return True
        return True

    def names(self, step: str) -> bool:
        """Return whether the path contains a step literally, not as a ``*``."""
        return step in self.path.split("/")


def is_path(text: str) -> bool:
    """Return whether a text is a valid path of an access rule.

    >>> is_path("/orders/*/lines/**"), is_path("orders"), is_path("/o*")
    (True, False, False)
    """
    return bool(text) and _PATTERN.match(text) is not None
