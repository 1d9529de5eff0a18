"""The sender of a request: its name and its roles.

>>> ana = Principal.of("ana", ["writer"])
>>> ana.may(Role.READER), ana.may(Role.ADMIN)
(True, False)
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum


class Role(StrEnum):
    """The roles of users, from the fewest to the most rights. Each role includes those before it."""

    READER = "reader"
    WRITER = "writer"
    ADMIN = "admin"

    @property
    def included(self) -> frozenset[Role]:
        """This role and all roles that it includes."""
        roles = list(Role)
        return frozenset(roles[: roles.index(self) + 1])


@dataclass(frozen=True, slots=True)
class Principal:
    """An authenticated user or token.

    Args:
        name: the name of the user or token, for logs.
        roles: all roles, including implied ones: an admin has every role.
        groups: the groups, by which cube rules and access rules apply.
        attributes: the values that cube rules refer to, such as the regions of a user.
        expires_s: the time at which the token expires, in seconds since 1970. Open connections end then.
    """

    name: str
    roles: frozenset[str]
    groups: frozenset[str] = field(default=frozenset(), repr=False)
    attributes: Mapping[str, tuple[object, ...]] = field(default_factory=dict, repr=False, hash=False)
    expires_s: float = field(default=math.inf, repr=False, compare=False)
    # Tells a token, or an account of the identity provider, from a user of the same name. Users have none.
    _account: str = field(default="", repr=False, compare=False, kw_only=True)
    # The name that release 0.8 gave to this user, if it is another one. That release has stored idempotency keys by it.
    _former_name: str = field(default="", repr=False, compare=False, kw_only=True)

    @classmethod
    def of(
        cls,
        name: str,
        roles: Iterable[str],
        groups: Iterable[str] = (),
        attributes: Mapping[str, Iterable[object]] | None = None,
    ) -> Principal:
        """Return a principal with the given roles and all roles that they include.

        Raises:
            ValueError: when a role does not exist.
        """
        try:
            included = frozenset(included_role.value for role in roles for included_role in Role(role).included)
        except ValueError as error:
            raise ValueError(f"{error}: the roles are {', '.join(Role)}. Give your own roles as `groups`") from None
        values = {attribute: tuple(members) for attribute, members in (attributes or {}).items()}
        return cls(name, included, frozenset(groups), values)

    def may(self, role: Role) -> bool:
        """Return whether the principal has a role, directly or included in another one."""
        return role.value in self.roles
