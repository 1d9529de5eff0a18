"""Converts the claims of the identity provider to a user of this application.

An access token is that of a program if it has no `sub`, if `sub` is the client, or if the provider marks it so. A
top-level group path such as `/employees` also matches `employees`; a nested one matches only its full path.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from app_framework.login.session import name_account
from app_framework.security import Principal, UnauthenticatedError
from app_framework.security.cube_rules import EVERYBODY
from app_framework.security.properties import OidcProperties, SecurityProperties

GOOGLE = "https://accounts.google.com"
EMAIL = "email"
VERIFIED = ("email_verified", "xms_edov")
"""The claims that say whether the provider has verified the email address. The second is that of Entra ID."""
_SEPARATOR = re.compile(r"(?<!\\)\.")
_CLIENT_CLAIMS = ("client_id", "azp")
_PROGRAM_MARKERS = {
    "gty": ("client-credentials", "client_credentials"),  # Auth0
    "grant_type": ("client_credentials",),
    "idtyp": ("app",),  # Entra ID
    "type": ("client_token",),  # Glewlwyd
}
"""The claims by which providers say that a token is for a program, with their values."""


class ClaimMapping:
    """Finds the name, the groups and the attributes of a user in claims.

    Args:
        settings: the names of the claims, and the allowed domains.
        security: the roles of groups.
    """

    def __init__(self, settings: OidcProperties, security: SecurityProperties) -> None:
        self._settings = settings
        self._security = security
        self._domains = frozenset(settings.allowed_domains) - {EVERYBODY}
        self._needed = {settings.name_claim, settings.groups_claim, *settings.attributes}
        if self._domains or EMAIL in self._needed:
            self._needed |= {EMAIL, VERIFIED[0]}

    @property
    def uses_email(self) -> bool:
        """Whether the email address decides who a user is, or what a user may see."""
        return EMAIL in self._needed

    def is_complete(self, claims: Mapping[str, Any]) -> bool:
        """Return whether the claims have everything that the configuration names."""
        return all(_get_claim(claims, name) is not None for name in self._needed)

    def principal(self, claims: Mapping[str, Any], *, is_login: bool = False) -> Principal:
        """Return the user that claims describe: those of an access token, or with `is_login` those of a person.

        Raises:
            UnauthenticatedError: the user may not log in, or would lack some groups or attributes.
        """
        settings = self._settings
        if not _read_first_claim(claims, (settings.name_claim, "client_id", "sub", "azp")):
            raise UnauthenticatedError("a token that names neither a user nor a client")
        subject = _read_first_claim(claims, ("sub",))
        client = _read_first_claim(claims, _CLIENT_CLAIMS)
        if is_login or not _is_program(claims, subject, client):
            name = _read_first_claim(claims, (settings.name_claim, "sub"))
        else:
            name = _read_first_claim(claims, (settings.name_claim, *_CLIENT_CLAIMS, "sub"))
        self._check_email(claims, name)
        groups = _add_top_level_names(_read_claim_values(claims, settings.groups_claim, name))
        attributes = {attribute: _read_claim_values(claims, attribute, name) for attribute in settings.attributes}
        principal = Principal.of(name, self._security.roles_of_groups(groups), groups, attributes)
        account = name_account(subject) if subject else f"client {(client, name)!r}"
        return replace(principal, account=account)

    def _check_email(self, claims: Mapping[str, Any], name: str) -> None:
        """Refuse an address that anybody could have typed in, and one of another domain."""
        is_google = self._settings.issuer.removesuffix("/") == GOOGLE
        # Some providers send "true" and "false" as text.
        verified = next((str(claims[claim]).lower() == "true" for claim in VERIFIED if claim in claims), None)
        if verified is False and (self.uses_email or is_google):
            raise UnauthenticatedError(f"the identity provider has not verified the email address of {name}", name)
        if not self._domains:
            return
        allowed = "security.oidc.allowed-domains"
        if not verified or "@" not in str(claims.get(EMAIL)):
            raise UnauthenticatedError(f"{name} has no verified email address, which {allowed} requires", name)
        if is_google and not claims.get("hd"):  # anybody who once had a company address can keep it for Google
            raise UnauthenticatedError(f"{name} has a private Google account, which {allowed} excludes", name)
        for domain in (str(claims[EMAIL]).rpartition("@")[2], *([str(claims["hd"])] if claims.get("hd") else ())):
            if not domain.isascii() or domain.lower() not in self._domains:
                raise UnauthenticatedError(f"the domain {domain!r} of {name} is not in {allowed}", name)


def _is_program(claims: Mapping[str, Any], subject: str, client: str) -> bool:
    """Return whether an access token was issued to a client on its own behalf."""
    is_marked = any(str(claims.get(claim)).lower() in values for claim, values in _PROGRAM_MARKERS.items())
    return subject in ("", client) or is_marked or "clientHost" in claims  # the last is Keycloak's marker


def _read_first_claim(claims: Mapping[str, Any], paths: Iterable[str]) -> str:
    """Return the first of some claims that has a value; an empty text if none has."""
    return next((str(value) for path in paths if (value := _get_claim(claims, path))), "")


def merge_user_info(id_token: Mapping[str, Any], user_info: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the claims of an ID token, completed by those of the UserInfo endpoint.

    Raises:
        UnauthenticatedError: they describe different users (OpenID Connect Core, 5.3.2).
    """
    if user_info.get("sub") != id_token["sub"]:
        raise UnauthenticatedError("the UserInfo endpoint describes another user than the ID token")
    signed = {name: value for name, value in id_token.items() if value is not None}
    if signed.get(EMAIL, user_info.get(EMAIL)) != user_info.get(EMAIL):  # it has verified another address
        user_info = {name: value for name, value in user_info.items() if name not in VERIFIED}
    elif EMAIL not in signed:
        signed = {name: value for name, value in signed.items() if name not in VERIFIED}
    return _merge_objects(signed, user_info)


def _merge_objects(first: Mapping[str, Any], second: Mapping[str, Any]) -> dict[str, Any]:
    """Merge objects such as ``resource_access`` field by field. The first one takes precedence."""
    nested = {name for name in first if isinstance(first[name], dict) and isinstance(second.get(name), dict)}
    return {**second, **first, **{name: _merge_objects(first[name], second[name]) for name in nested}}


def _add_top_level_names(groups: tuple[str, ...]) -> tuple[str, ...]:
    """Return groups together with the names of those at the top level, which Keycloak sends as paths.

    A subgroup keeps only its path, because whoever manages another group can choose its name.

    >>> _add_top_level_names(("/employees", "/other/admins", "sales"))
    ('/employees', '/other/admins', 'sales', 'employees')
    """
    return (*groups, *(group[1:] for group in groups if group.rfind("/") == 0 and group != "/"))


def _get_claim(claims: Mapping[str, Any], path: str) -> Any:
    r"""Return a claim by its name, or by a dotted path such as ``realm_access.roles``.

    A name in the path may contain dots, which can be escaped as in Keycloak.

    >>> claims = {"access": {"shop.example": {"roles": ["sales"]}}}
    >>> _get_claim(claims, "access.shop.example.roles"), _get_claim(claims, r"access.shop\.example.roles")
    (['sales'], ['sales'])
    """
    if path in claims:
        return claims[path]
    return _follow_path(claims, _split_path(path))


def _split_path(path: str) -> list[str]:
    return [step.replace("\\.", ".") for step in _SEPARATOR.split(path)]


def _follow_path(value: Any, steps: Sequence[str]) -> Any:
    """Return the value at a path. Several steps count as one name only if the shorter names lead nowhere."""
    if not steps:
        return value
    if not isinstance(value, Mapping):
        return None
    for length in range(1, len(steps) + 1):
        found = _follow_path(value.get(".".join(steps[:length])), steps[length:])
        if found is not None:
            return found
    return None


def _read_claim_values(claims: Mapping[str, Any], path: str, name: str) -> tuple[str, ...]:
    """Return the texts in a claim: one value, a list, or the keys of an object, as ZITADEL sends roles.

    Raises:
        UnauthenticatedError: some of them would be lost.
    """
    found = _get_claim(claims, path)
    elsewhere = claims.get("_claim_names")
    is_distributed = isinstance(elsewhere, dict) and ".".join(_split_path(path)) in elsewhere
    is_elsewhere = is_distributed or (path == "groups" and claims.get("hasgroups"))
    if is_elsewhere and not found:
        raise UnauthenticatedError(
            f"the identity provider sent no {path} for {name}, because there are too many."
            " Administrators can use roles: groups-claim: roles",
            name,
        )
    values = list(found) if isinstance(found, list | dict) else [found]
    if any(isinstance(value, list | dict) for value in values):
        raise UnauthenticatedError(f"the claim {path!r} of {name} has objects or lists instead of names", name)
    return tuple(str(value) for value in values if value is not None)
