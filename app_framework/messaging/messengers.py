"""The messengers of a node by name, so that the definition of a cube can choose one."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType

from app_framework.errors import UserError, did_you_mean, near_matches
from app_framework.messaging.bus import Bus
from app_framework.messaging.messenger import Messenger

ALIASES: Mapping[str, str] = MappingProxyType({"netty": "nats", "local": "in-memory", "memory": "in-memory"})
"""Names used by other products. Atoti's Netty messenger is NATS with direct streams, its local one is in memory."""


def canonical_name(name: str) -> str:
    """Return the protocol that a name or alias stands for, regardless of case.

    >>> canonical_name("Netty"), canonical_name("IN_MEMORY")
    ('nats', 'in-memory')
    """
    name = name.strip().lower().replace("_", "-")
    return ALIASES.get(name, name)


def protocol_of(bus: Bus | type) -> str:
    """Return the name of the messenger for a connection, or for a class of connections."""
    return str(getattr(bus, "protocol", "in-memory"))


class UnknownMessengerError(UserError):
    """Raised when the node has no messenger with the given name.

    Attributes:
        name: the name.
        known: the names of the existing messengers.
        near: the existing names that were probably meant.
    """

    code = "NOT_FOUND"

    def __init__(self, name: str, known: tuple[str, ...]) -> None:
        self.name = name
        self.known = known
        self.near = near_matches(name, (*known, *ALIASES))
        super().__init__(name, known)

    def __str__(self) -> str:
        if canonical_name(self.name) == "nats":
            return "this node has no NATS messenger: set messaging.type: nats, or give the node a cluster"
        hint = did_you_mean(self.near)
        return f"this node has no messenger {self.name!r}; it has {', '.join(self.known)}" + (
            f". {hint}" if hint else ""
        )


class Messengers:
    """All messengers of one node. The name of each is its protocol, such as ``in-memory`` or ``nats``.

    Args:
        messengers: one messenger for each protocol. The first is the default if `default` is empty.
        default: the name of the default messenger.

    Raises:
        UnknownMessengerError: when the default messenger does not exist.
    """

    def __init__(self, *messengers: Messenger, default: str = "") -> None:
        if not messengers:
            raise ValueError("a node has at least one messenger")
        self._by_name = {messenger.protocol: messenger for messenger in messengers}
        self.default = self.get(default or messengers[0].protocol)

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the existing messengers."""
        return tuple(self._by_name)

    @property
    def for_streams(self) -> Messenger:
        """The messenger that reaches JetStream. Without NATS it is the default one, on which tests simulate that."""
        return self._by_name.get("nats", self.default)

    def get(self, name: str = "") -> Messenger:
        """Return the messenger with a name or alias, regardless of case, or the default one for an empty name.

        Raises:
            UnknownMessengerError: when it does not exist.
        """
        if not name:
            return self.default
        messenger = self._by_name.get(canonical_name(name))
        if messenger is None:
            raise UnknownMessengerError(name.strip().lower().replace("_", "-"), self.names)
        return messenger

    def __iter__(self) -> Iterator[Messenger]:
        return iter(self._by_name.values())

    def __len__(self) -> int:
        return len(self._by_name)

    def __repr__(self) -> str:
        return f"<Messengers {', '.join(self._by_name)}; default {self.default.protocol}>"
