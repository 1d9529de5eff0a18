"""The header with the user of a typed request, whose rights the answering listener has on any node.

>>> ana = Principal.of("ana", ["reader"], ["sales"], {"regions": ["EU"]})
>>> read_user(write_user(ana)) == ana, read_user(write_user(None)), write_user(NoUser.APPLICATION)
(True, None, {})
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from enum import Enum

from app_framework._internal.current_user import NoUser
from app_framework.security.principal import Principal

USER_HEADER = "Af-User"
"""The user as JSON; null without a login. The application's own requests lack it, like those of other NATS clients."""


def write_user(user: Principal | NoUser | None) -> dict[str, str]:
    """Return the headers of a request for a user. They have the rights of the user, and no credentials."""
    if user is NoUser.APPLICATION:
        return {}
    if not isinstance(user, Principal):
        return {USER_HEADER: json.dumps(user, default=_write_value)}
    fields = {
        "name": user.name,
        "roles": sorted(user.roles),
        "groups": sorted(user.groups),
        "attributes": {name: list(values) for name, values in user.attributes.items()},
        "account": user.account,
        "tenant": user.tenant,
        "time_zone": user.time_zone,
    }
    return {USER_HEADER: json.dumps(fields, separators=(",", ":"), default=_write_value)}


def read_user(headers: Mapping[str, str]) -> Principal | NoUser | None:
    """Return the user of a request. If its header cannot be read, the user is unknown and reads no cube with rules."""
    if USER_HEADER not in headers:
        return NoUser.APPLICATION
    try:
        fields = json.loads(headers[USER_HEADER])
        if fields is None:
            return None
        return Principal(
            fields["name"],
            frozenset(fields["roles"]),
            frozenset(fields["groups"]),
            {name: tuple(values) for name, values in fields["attributes"].items()},
            account=fields["account"],
            tenant=fields["tenant"],
            time_zone=fields["time_zone"],
        )
    except AttributeError, KeyError, TypeError, ValueError:
        return NoUser.UNKNOWN


def _write_value(value: object) -> object:
    """Return a value that JSON lacks. Cube rules match a UUID, a date or a decimal by its text, too."""
    return value.value if isinstance(value, Enum) else str(value)
