"""The messages between the replicas of a partition; `partition` has the rules for them.

A message is sent as a list for JSON: its kind, followed by its fields. Nodes of the previous release read these lists,
so the order of the fields must not change.

>>> write_message(Back(request=7, epoch=2, same=40))
('back', 7, 2, 40)
>>> read_message(["wake", ["a", "f1"], 2])
Wake(owner=('a', 'f1'), epoch=2)
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from app_framework.tables.history import Epochs, ReplicaId, Restart

SentRow = tuple[str, int, str | None]
"""The fields of a `partition.Row`."""


class Pull(NamedTuple):
    """A follower's request for changes. It also confirms everything up to `end`."""

    follower: ReplicaId
    epoch: int  # the highest one that the follower has seen
    request: int  # the number that the response repeats
    epochs: Epochs  # those of its log
    end: int  # the number up to which it has every change
    top: int  # the largest number of its rows. A copy may have newer rows than `end`.
    copying: str | None  # the last key of a copy that is under way; None if the copy is complete
    is_whole: bool  # whether its rows are a state that an owner had
    # The place in the log up to which it misses no removal. These eight fields are sent as one list.
    complete_epoch: int
    complete_to: int
    revision: int  # that of the newest record that it knows; -1 from an older copy, which must not be admitted
    is_ahead: bool  # whether it may have acknowledged changes that the consensus store has forgotten
    is_leaving: bool  # whether its node stops
    may_quiesce: bool
    acknowledged: int  # the number up to which it knows that changes were acknowledged
    last_restart: int  # the id of the last restart that it knows; 0 for none
    repair: Sequence[str]  # the keys whose changes it takes back, so that it needs the owner's rows
    echo_s: float  # `sent_s` of the last page that it has received


class Page(NamedTuple):
    """The owner's response to a pull: changes, a part of a copy, or nothing but a sign of life."""

    request: int
    epoch: int
    rows: Sequence[SentRow]
    end: int  # the number up to which the follower has every change afterwards
    copying: str | None  # the last key of these rows if the copy goes on
    is_whole: bool  # whether the follower's rows are a state of the owner afterwards
    log_end: int  # the number of the owner's last change
    epochs: Epochs  # those of the owner's log
    forgotten: int  # the tombstones up to this number are gone
    sent_s: float  # the time on the owner's clock
    acknowledged: int  # the number up to which changes were acknowledged
    restarts: Sequence[Restart]
    has_own_epoch: bool  # whether the owner has begun an epoch since its start


class Back(NamedTuple):
    """The owner's order to take back the changes that it does not have."""

    request: int
    epoch: int
    same: int  # the last number up to which both logs are the same; -1 to copy everything again
    save_after: int | None = None  # the number after which changes may have been acknowledged; not sent if None


class Merge(NamedTuple):
    """The owner's request for the next rows of a follower, whose changes after `same` it lacks."""

    request: int
    epoch: int
    same: int  # the last number up to which both logs are the same
    after: str | None = ""  # the key up to which the owner has compared everything; None at the end
    lost: Sequence[str] = ()  # keys whose changes the owner did not take, because it has later ones


class Offer(NamedTuple):
    """A follower's response to `Merge`."""

    follower: ReplicaId
    request: int
    epoch: int
    same: int
    after: str  # the rows have larger keys
    until: str | None  # the last key of the rows; None if no more follow
    top: int  # the largest number that the follower knows
    rows: Sequence[SentRow]  # those up to `same` come without their values


class Quiesce(NamedTuple):
    """The owner's permission to stop pulling. It responds to the last pull when it has changes, or needs a lease."""

    request: int
    epoch: int


class Wake(NamedTuple):
    """The owner's request for a pull, because it has none of a follower that may be quiescent."""

    owner: ReplicaId
    epoch: int


ReplicaMessage = Pull | Page | Back | Merge | Offer | Quiesce | Wake
Addressed = tuple[int, ReplicaMessage]
"""The number of a partition, and a message for its replica."""

_KINDS = {Pull: "pull", Page: "page", Back: "back", Merge: "merge", Offer: "offer", Quiesce: "rest", Wake: "wake"}
_NESTED = slice(Pull._fields.index("complete_epoch"), Pull._fields.index("repair"))


def write_messages(messages: Iterable[Addressed]) -> list[tuple[int, tuple[Any, ...]]]:
    """Return messages for JSON."""
    return [(_flip(number, message), write_message(message)) for number, message in messages]


def read_messages(written: Iterable[Sequence[Any]]) -> list[Addressed]:
    """Return the messages from `write_messages`."""
    messages = ((number, read_message(parts)) for number, parts in written)
    return [(_flip(number, message), message) for number, message in messages]


def write_message(message: ReplicaMessage) -> tuple[Any, ...]:
    """Return a message for JSON."""
    kind = _KINDS[type(message)]
    if isinstance(message, Pull):
        return (kind, *message[: _NESTED.start], message[_NESTED], *message[_NESTED.stop :])
    if isinstance(message, Back) and message.save_after is None:
        return (kind, message.request, message.epoch, message.same)
    return (kind, *message)


def read_message(parts: Sequence[Any]) -> ReplicaMessage:
    """Return the message from `write_message`."""
    match parts:
        case ["pull", (node, file), *position, nested, repair, echo_s]:
            return Pull._make(((node, file), *position, *nested, repair, echo_s))
        case ["page", *fields, restarts, has_own_epoch]:
            return Page._make((*fields, tuple(map(Restart._make, restarts)), has_own_epoch))
        case ["back", *fields]:
            return Back(*fields)
        case ["merge", *fields]:
            return Merge(*fields)
        case ["offer", (node, file), *fields]:
            return Offer((node, file), *fields)
        case ["rest", *fields]:
            return Quiesce(*fields)
        case ["wake", (node, file), epoch]:
            return Wake((node, file), epoch)
    raise ValueError(f"replicas send no message of the kind {parts[0]!r}")


def _flip(number: int, message: ReplicaMessage) -> int:
    """Convert the number of a partition to its form on the wire, or back. It is negative for two kinds."""
    return ~number if isinstance(message, Quiesce | Wake) else number
