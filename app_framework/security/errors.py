"""The errors about credentials and secrets. None of them contains a secret.

UserError
├── UnauthenticatedError    UNAUTHENTICATED: credentials are missing or wrong
├── ForbiddenError          FORBIDDEN: an authenticated user does not have the required role
│   ├── MissingGroupError   … is in none of the required groups
│   └── RestrictedDataError … may reach the data only through a cube with rules
├── InvalidHashError        a text is not a valid password hash
├── InvalidPasswordError    a password is not allowed: empty or too long
├── SecretTooShortError     a secret could be guessed
└── TlsFileError            a certificate or key cannot be used
ServiceUnavailableError
└── TooManyAttemptsError    OVERLOADED: too many credentials are waiting to be checked
FrameworkError
├── RulesWithoutUsersError  there are rules that restrict, but nobody can log in
└── UnmatchedRulesError     access rules match no route or name, and so protect nothing
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from pathlib import Path

from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError
from app_framework.security.principal import Principal

ROLELESS = "none of the groups of this user has a role here. Contact an administrator"
GROUPS_SHOWN_MAX = 20
GROUP_CHARS_MAX = 100


class UnauthenticatedError(UserError):
    """Raised when credentials are missing or wrong. The message does not reveal if the name or the password is wrong.

    Attributes:
        reason: ``no credentials``, ``wrong name or password`` ….
        name: the claimed name, for the audit log, if such a user exists. Otherwise it is empty, because users sometimes
            type their password in place of the name.
        needs: the role that the request needs, if known.
        endpoint: the method and the path; set together with `needs`.
    """

    code = "UNAUTHENTICATED"
    field = "Authorization"
    tenant = ""  # of a refused viewer, for the audit log

    def __init__(self, reason: str, name: str = "", *, needs: str | None = None, endpoint: str = "") -> None:
        self.reason = reason
        self.name = name
        self.needs = needs
        self.endpoint = endpoint
        super().__init__(reason)

    def __str__(self) -> str:
        if self.needs is not None:
            return (
                f"{self.reason}: {self.endpoint} needs the role {self.needs!r}; "
                "send the name and password of a user who has it (Basic), or such a token (Bearer)"
            )
        return f"{self.reason}; send the name and password of a user (Basic) or a token (Bearer)"


class RefusedViewerError(UnauthenticatedError):
    """Raised when a viewer is known, but cannot log in."""

    def __init__(self, reason: str, viewer: Principal) -> None:
        super().__init__(reason, viewer.name)
        self.tenant = viewer.tenant


class ForbiddenError(UserError):
    """Raised when an authenticated user does not have the role that a request needs.

    Attributes:
        name: the name of the user or token.
        needs: the missing role.
        roles: the roles of the user or token.
        endpoint: the method and the path.
    """

    code = "FORBIDDEN"
    field = "Authorization"
    tenant = ""  # of a refused viewer, for the audit log

    def __init__(self, name: str, needs: str, roles: Collection[str], endpoint: str) -> None:
        self.name = name
        self.needs = needs
        self.roles = tuple(sorted(roles))
        self.endpoint = endpoint
        super().__init__(name, needs, self.roles, endpoint)

    def __str__(self) -> str:
        has = f"has {', '.join(self.roles)}" if self.roles else f"has none: {ROLELESS}"
        return f"{self.endpoint} needs the role {self.needs!r}, and {self.name!r} {has}"


class MissingRoleError(ForbiddenError):
    """Raised when the role of a request is missing. A user without any role learns which groups have arrived."""

    def __init__(self, principal: Principal, needs: str, endpoint: str) -> None:
        super().__init__(principal.name, needs, principal.roles, endpoint)
        self._groups = principal.groups

    def __str__(self) -> str:
        return super().__str__() + ("" if self.roles else f". {describe_groups(self._groups)}")


def describe_groups(groups: Collection[str]) -> str:
    """Return a sentence with the groups of a user, each as it arrived.

    >>> describe_groups({"/b", "b", "/a/b"}), describe_groups(())
    ("These groups arrived: '/a/b', '/b'", 'No groups arrived')
    """
    arrived = sorted(group for group in groups if f"/{group}" not in groups)
    shown = ", ".join(repr(group[:GROUP_CHARS_MAX]) for group in arrived[:GROUPS_SHOWN_MAX])
    more = f", and {len(arrived) - GROUPS_SHOWN_MAX} more" if len(arrived) > GROUPS_SHOWN_MAX else ""
    return f"These groups arrived: {shown}{more}" if arrived else "No groups arrived"


class MissingGroupError(ForbiddenError):
    """Raised when an authenticated user is in none of the groups that a request needs."""

    def __init__(self, name: str, groups: Collection[str], endpoint: str) -> None:
        super().__init__(name, "", (), endpoint)
        self.groups = tuple(sorted(groups))

    def __str__(self) -> str:
        return f"{self.endpoint} is for the group {' or '.join(self.groups)}, and {self.name!r} is not in it"


class ViewerRouteError(ForbiddenError):
    """Raised when a viewer requests something that is closed to viewers."""

    closed_to_viewers = True

    def __init__(self, name: str, endpoint: str, needs: str = "") -> None:
        super().__init__(name, needs or "reader", (), endpoint)
        self._rule = f", because an access rule requires the role {needs!r}" if needs else ""

    def __str__(self) -> str:
        return f"{self.endpoint} is closed to viewers{self._rule}"


class RestrictedDataError(ForbiddenError):
    """Raised when a user whom a cube rule restricts asks for the data behind the cube. It does not name the cube."""

    def __init__(self, name: str, endpoint: str) -> None:
        super().__init__(name, "admin", (), endpoint)

    def __str__(self) -> str:
        return (
            f"{self.endpoint} reaches data that security.cube-rules restrict for {self.name!r}. It needs a cube rule"
            " without `where` and `hide`, the role 'admin', or an access rule that opens it"
        )


class RestrictedChangeError(ForbiddenError):
    """Raised when a handler changes data through a cube for a user who sees only a part of that data."""

    def __init__(self, subject: str) -> None:
        super().__init__("", "", (), subject)

    def __str__(self) -> str:
        return f"security.cube-rules show you only a part of this data, so you cannot change {self.endpoint}."


@dataclass(eq=False)
class InvalidHashError(UserError):
    """Raised when a text is not a valid password hash."""

    reason: str  # the error, without the hash itself

    def __str__(self) -> str:
        return f"the password hash cannot be read: {self.reason}. Generate a new one with: af security hash"


@dataclass(eq=False)
class InvalidPasswordError(UserError):
    """Raised when a text is not allowed as a password."""

    reason: str  # the error

    def __str__(self) -> str:
        return f"that cannot be a password: {self.reason}"


@dataclass(eq=False)
class SecretTooShortError(UserError):
    """Raised when a secret is so short that it could be guessed."""

    what: str  # the name of the secret: ``cluster.secret``
    length: int  # its length in bytes
    minimum: int  # the required length in bytes

    def __str__(self) -> str:
        return (
            f"{self.what} has {self.length} bytes, at least {self.minimum} are needed; "
            "generate one with `af security secret` and give it to every node through the environment"
        )


@dataclass(eq=False)
class TlsFileError(UserError):
    """Raised when a certificate or key cannot be used."""

    setting: str  # the setting that names the file, below the section
    file: Path | None  # the file; None if the setting itself is wrong
    reason: str  # what is wrong with it
    advice: str  # what to do
    section: str = "server.ssl"  # the section of the configuration

    def within(self, section: str) -> TlsFileError:
        """Return the same error for another section."""
        reason, advice = (text.replace(self.section, section) for text in (self.reason, self.advice))
        return TlsFileError(self.setting, self.file, reason, advice, section)

    def __str__(self) -> str:
        return f"{f'{self.file} ' if self.file else ''}{self.reason}. {self.advice}"


@dataclass(eq=False)
class TooManyAttemptsError(ServiceUnavailableError):
    """Raised when too many credentials are waiting to be checked."""

    code = "OVERLOADED"
    limit: int  # the maximum number

    def __str__(self) -> str:
        return f"{self.limit} passwords are being checked or wait for it (security.max-checks); try again"


@dataclass(eq=False)
class RulesWithoutUsersError(FrameworkError):
    """Raised at the start when there are rules that restrict, but nobody can log in."""

    setting: str = "security.cube-rules"

    def __str__(self) -> str:
        return f"{self.setting} needs users or tokens: without them, no rule applies to anybody."


@dataclass(eq=False)
class UnmatchedRulesError(FrameworkError):
    """Raised at the start when access rules that restrict match no route or no declared name."""

    problems: Sequence[tuple[int | None, str]]  # the place of each rule in `security.access-rules`, and its problem

    def __str__(self) -> str:
        return "\n".join(text for _, text in self.problems)
