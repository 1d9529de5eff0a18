"""One replica of a partition of a keyed table: who may answer, and how replicas stay equal.

A table has a fixed number of partitions, and each key belongs to one. The consensus store has a record for each
partition: its epoch and its active replicas. The first active replica is the owner. Only the owner accepts writes and
answers reads. It numbers the changes, and a write is acknowledged when every active replica has it.

A partition that nobody uses rests: its owner lets the lease end, and its followers stop pulling. Meanwhile, they know
from the announcements of their nodes that the others are alive. The next request renews the lease in one round trip.

A replica gives up rows only in `_discard`, after the owner has compared their logs; see `history`. For that, no two
histories may share an epoch, so an owner begins a new one with a random number after each start.

All methods are called inside a transaction of the table's file, and return the effects that follow when it has ended.
There is no clock and no network here, so tests run the same code in simulated time.
"""

from __future__ import annotations

import math
import secrets
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple, Protocol

from app_framework.tables.copy_window import CopyWindow
from app_framework.tables.history import Epochs, Fate, ReplicaId, Restart, fate_after, restarts_after
from app_framework.tables.partition_messages import Back, Merge, Offer, Page, Pull, ReplicaMessage, Rest, Wake

LEASE_S = 1.0
"""An owner answers reads only while every active replica has confirmed it within this time."""
SILENCE_S = 2.5
"""An owner removes an active replica that has not pulled for this time."""
PULL_AGAIN_S = 0.6
"""The time after which a follower repeats a request. It is doubled once, because an overloaded owner may need
longer."""
NEW_OWNER_WAITS_S = 1.2
"""A new owner gives the other replicas this time for their first pull, because the former owner is probably dead."""
REQUEST_TIMEOUT_S = 4.0
REST_AFTER_S = 3.0
"""The time without a request after which a partition rests."""
REST_S = 600.0
"""The longest rest. Then followers pull once, in case that they have missed something."""
ANNOUNCED_S = 1.5
"""The longest time between two announcements of a node whose replicas may rest."""
TRACES_KEPT_S = 300.0
"""The time for which traces of removed rows are kept. A replica that was away for less need not copy everything."""
PAGE_ROWS = 1_000
"""The number of rows in one message."""
PAGE_BYTES_MAX = 1 << 20
"""The size after which a page ends, unless it is for an active replica."""
EPOCHS_MAX = 1_000
"""The number of epochs with changes that a log remembers. Feeds that have read less begin again."""
EPOCHS_LEFT_OUT = 1 << 20
"""The largest number of epochs that are left out if an owner begins one without having met an active replica since its
node started. This one may know later epochs, because the consensus store may have returned to an earlier state."""
LOST_NUMBERS = 1 << 40
"""The numbers that are left out after an older copy, because clients may know changes with them that it lacks."""


@dataclass(frozen=True, slots=True)
class PartitionRecord:
    """The entry of the consensus store for one partition. It is changed by compare-and-set.

    Args:
        revision: a number that grows with every change of the record.
        epoch: a number that grows with every new owner.
        active: the replicas that have every acknowledged write. The first one is the owner.
        nodes: the nodes that should have a replica.
    """

    revision: int
    epoch: int
    active: tuple[ReplicaId, ...]
    nodes: tuple[str, ...]

    @property
    def owner(self) -> ReplicaId:
        """The replica that accepts writes and answers reads."""
        return self.active[0]

    @property
    def order(self) -> tuple[int, int]:
        """The order of the records of a partition. A later epoch has later records."""
        return self.epoch, self.revision

    def change(self, **changes: Any) -> PartitionRecord:
        """Return the next record with some changes."""
        return replace(self, revision=self.revision + 1, **changes)

    def leap(self, after: int = 0, **changes: Any) -> PartitionRecord:
        """Return the next record with an epoch that no lost state has used; see `EPOCHS_LEFT_OUT`."""
        return self.change(epoch=max(self.epoch, after) + 2 + secrets.randbelow(EPOCHS_LEFT_OUT), **changes)

    def leap_over(self, forgotten: PartitionRecord) -> PartitionRecord:
        """Return the next record after a forgotten one. Its replicas stay active, as the owner's file may be gone."""
        # They have every write only if the owner was alone and has not leapt since, which it does before it writes.
        is_unchanged = len(self.active) == 1 and forgotten.epoch <= self.epoch + 1
        later = (each for each in forgotten.active if is_unchanged and each[0] != self.owner[0])
        return self.leap(after=forgotten.epoch, active=(*self.active, *later))

    def as_json(self) -> list[Any]:
        """Return the record as a list for JSON."""
        return [self.revision, self.epoch, [list(each) for each in self.active], list(self.nodes)]

    @classmethod
    def from_json(cls, parts: Sequence[Any]) -> PartitionRecord:
        """Return the record of such a list."""
        revision, epoch, active, nodes = parts
        return cls(revision, epoch, tuple((node, file) for node, file in active), tuple(nodes))


class Row(NamedTuple):
    """A row of a partition.

    Args:
        key: its key.
        sequence: the number of its last change.
        value: its value as text; None for the trace of a removed row.
    """

    key: str
    sequence: int
    value: str | None


class RowStore(Protocol):
    """The stored rows of one replica of a partition."""

    def get(self, key: str) -> Row | None:
        """Return a row, or the trace of a removed one."""

    def put(self, rows: Iterable[Row]) -> None:
        """Write rows with their numbers."""

    def after(self, sequence: int, limit: int) -> Iterator[Row]:
        """Return the rows with larger numbers, in their order."""

    def page(self, after_key: str, limit: int) -> Iterator[Row]:
        """Return the rows with larger keys, in their order."""

    def keys(self, after_key: str, limit: int) -> list[str]:
        """Return the larger keys of rows that are not removed, in their order."""

    def top(self) -> int:
        """Return the largest number of a row; 0 without rows."""

    def drop(self, keys: Iterable[str]) -> None:
        """Remove rows without a trace."""

    def drop_traces(self, until: int) -> int:
        """Remove the traces of removed rows with numbers up to this one. Return the largest of them; 0 for none."""

    def clear(self) -> None:
        """Remove everything."""

    @property
    def keep(self) -> Callable[[Iterable[Row]], None]:
        """Keeps rows for people, because others with their keys replace them."""


@dataclass(slots=True)
class PartitionState:
    """The state that a replica stores besides its rows.

    Args:
        record: the newest known record.
        epoch: the highest epoch that the replica has seen. It follows only the owner of this epoch.
        end: the number of the last change.
        epochs: the epochs of the log, each with the number after which it began.
        copying: the last key of a copy that is under way; None if the copy is complete.
        copied_at: epoch and end of the owner's log when the copy began.
        is_whole: whether the rows are a state that an owner had.
        forgotten: traces of removed rows up to this number are gone.
        admitted: the replica that this owner is adding to the active ones, and already waits for.
        restarts: the places of the log after which acknowledged changes may be missing.
        acknowledged: changes up to this number were acknowledged. It lags, so that writes do not pay for it.
        is_older: whether the rows are from an older copy of the file. They stay until the owner has compared them.
    """

    record: PartitionRecord | None = None
    epoch: int = 0
    end: int = 0
    epochs: list[tuple[int, int]] = field(default_factory=list)
    copying: str | None = ""
    copied_at: tuple[int, int] = (0, 0)
    is_whole: bool = False
    forgotten: int = 0
    admitted: tuple[ReplicaId, ...] = ()
    restarts: tuple[Restart, ...] = ()
    acknowledged: int = 0
    is_older: bool = False

    def restored(self, record: PartitionRecord) -> PartitionState:
        """Return the state with which the only replica goes on after its file was replaced by an older copy.

        No number is given out twice, and feeds begin again, because they may know changes that are lost.
        """
        end = self.end + LOST_NUMBERS
        epochs = [*self.epochs, (record.epoch, self.end)]
        restarts = (*self.restarts, Restart(self.end, is_older=True, id=secrets.randbits(40)))
        return PartitionState(record, record.epoch, end, epochs, None, is_whole=True, forgotten=end, restarts=restarts)

    def has_changed_since(self, saved: PartitionState | None) -> bool:
        """Return whether something else than `end` differs from a state that was saved."""
        return saved is None or (
            self.record is not saved.record
            or self.copying != saved.copying
            or self.is_whole != saved.is_whole
            or self.forgotten != saved.forgotten
            or self.epoch != saved.epoch
            or self.admitted != saved.admitted
            or self.copied_at != saved.copied_at
            or self.epochs != saved.epochs
            or self.restarts != saved.restarts
            or self.acknowledged != saved.acknowledged
            or self.is_older != saved.is_older
        )

    def as_json(self) -> dict[str, Any]:
        """Return the state for JSON."""
        return {
            "record": self.record.as_json() if self.record else None,
            "epoch": self.epoch,
            "end": self.end,
            "epochs": self.epochs,
            "copying": self.copying,
            "copied_at": self.copied_at,
            "is_whole": self.is_whole,
            "forgotten": self.forgotten,
            "admitted": self.admitted,
            "restarts": self.restarts,
            "acknowledged": self.acknowledged,
            "is_older": self.is_older,
        }

    @classmethod
    def from_json(cls, stored: Mapping[str, Any]) -> PartitionState:
        """Return the state of such a document."""
        record = stored["record"]
        return cls(
            PartitionRecord.from_json(record) if record else None,
            stored["epoch"],
            stored["end"],
            [(epoch, start) for epoch, start in stored["epochs"]],
            stored["copying"],
            (stored["copied_at"][0], stored["copied_at"][1]),
            stored["is_whole"],
            stored["forgotten"],
            tuple((node, file) for node, file in stored["admitted"]),
            tuple(Restart(*each) for each in stored.get("restarts", ())),
            stored.get("acknowledged", 0),
            stored.get("is_older", False),
        )


@dataclass(frozen=True, slots=True)
class FeedPosition:
    """The place up to which a feed has read the changes of a partition.

    Args:
        epoch: the epoch of the last change that it has; -1 before it has read anything.
        sequence: the number of this change.
        complete_to: the number up to which it misses no removal. It is larger than `sequence` during a first copy.
        mark: the position in a table with ``on-split: available``, as its copies write it.
    """

    epoch: int = -1
    sequence: int = 0
    complete_to: int = 0
    mark: str = ""


@dataclass(frozen=True, slots=True)
class PartitionChanges:
    """The changes of a partition after a position.

    Args:
        begins_again: whether the position is unknown, so that these are the first rows of a new copy.
        position: the position after these changes.
        is_whole: whether the partition once had this state. Otherwise, more rows follow.
        rows: the changed rows, and the traces of removed ones.
    """

    begins_again: bool
    position: FeedPosition
    is_whole: bool
    rows: Sequence[Row]


# -- effects -----------------------------------------------------------------------------------------------------------


class ClientReply(NamedTuple):
    """The answer to a client.

    Args:
        request: the id of the request.
        outcome: ``ok``; ``refused`` if nothing was done; ``unknown`` if the write may still count.
        result: the result of the work.
    """

    request: int
    outcome: str
    result: Any = None


class Send(NamedTuple):
    """A message for the replica of another node."""

    node: str
    message: ReplicaMessage


@dataclass(frozen=True, slots=True)
class Propose:
    """A new record for the consensus store. It counts only if the present one is its predecessor."""

    record: PartitionRecord


@dataclass(frozen=True, slots=True)
class FetchRecord:
    """A request to read the record again, because another replica knows a newer epoch."""


class ReplaceFile(NamedTuple):
    """A follower has changes of this owner that the owner lacks: its file is an older copy of itself."""


Effect = ClientReply | Send | Propose | FetchRecord | ReplaceFile
Work = Callable[[RowStore, int], tuple[list[Row], Any, int]]
"""The work of a client's request: takes the rows and the last number, and returns the changed rows, the result, and the
largest number among the rows that the result depends on. It raises nothing: an error is a result, too."""


@dataclass(slots=True)
class _Waiting:
    """A request that waits for other replicas."""

    sequence: int
    request: int
    since_s: float
    result: Any
    is_write: bool


class PartitionReplica:
    """One replica of a partition.

    Args:
        me: the node and the file of this replica.
        rows: its rows.
        state: what it has stored.
        now_s: the present time on a clock that only this process uses.
        starting_s: how much longer than usual to wait for the other active replicas, whose nodes may be starting, too.
        numbers_after: the number after which this owner's changes come at least. No earlier state of the disk has given
            a larger one, see `number_gaps`.
        is_ahead: whether the consensus store has returned to an earlier state. Then the owner may lack changes of this
            replica that were acknowledged.
        announced_s: returns the time at which the node of another replica last announced it. Without announcements,
            only a partition with one replica rests.
        window: limits the pages for replicas that copy. All partitions of a table share it.

    Attributes:
        used_s: the time of the last request or new record.
    """

    def __init__(
        self,
        me: ReplicaId,
        rows: RowStore,
        state: PartitionState,
        now_s: float,
        *,
        starting_s: float = 0.0,
        numbers_after: int = 0,
        is_ahead: bool = False,
        announced_s: Callable[[ReplicaId], float] = lambda replica: -math.inf,
        window: CopyWindow | None = None,
    ) -> None:
        self._window = window or CopyWindow()
        self.is_ahead = is_ahead
        self.used_s = now_s
        self._announced_s = announced_s
        self.rests_until_s = -math.inf
        """The time until which `tick` has nothing to do, as long as the other replicas are announced."""
        self._may_rest: set[ReplicaId] = set()
        """The followers whose last pull said that they can rest."""
        self._resting: set[ReplicaId] = set()
        """The followers whose last pull was answered with a rest. It stays parked."""
        self._woken_s = -math.inf
        self._numbers_after = numbers_after
        self.me = me
        self.rows = rows
        self.state = state
        self.serves_after_s = now_s + LEASE_S
        self._committed_then: deque[tuple[float, int]] = deque()
        """Earlier results of `committed`, each with its time."""
        self._tidied = 0
        self._stored: dict[ReplicaId, int] = {}
        """For each follower, the number up to which it has everything."""
        self._confirmed_s: dict[ReplicaId, float] = {}
        """For each follower, the time at which this owner sent the newest page that the follower has confirmed."""
        self._sent_s: dict[ReplicaId, float] = {}
        """For each follower, the time at which this owner sent its last page."""
        self._received_s = now_s - 10
        """The time at which this follower received its last page. The owner's lease ends at most one lease later."""
        self._heard_s = dict.fromkeys(state.record.active if state.record else (), now_s + starting_s)
        self._needs_traces: dict[ReplicaId, int] = {}
        self._parked: dict[ReplicaId, Pull] = {}
        """For each follower, the pull that waits for its answer."""
        self._waiting: list[_Waiting] = []
        self.met = {me} if state.record is None else set[ReplicaId]()
        """The replicas with which this one has exchanged changes since its start. An owner does not write before it has
        met the other active ones, and itself: by beginning an epoch, or by following an owner that has done so."""
        self._request = secrets.randbits(40)
        self._repeats = 0
        """The number of requests before the last one that asked for the same. A late page for one of them counts."""
        self._requested_s = now_s - 10
        self._answered_within_s = PULL_AGAIN_S
        self._repair: tuple[str, ...] = ()
        self._back_to: int | None = None
        self._echo_s = -10.0
        self.is_owner = self.is_leaving = False
        """Whether this replica is the owner, as far as it knows; whether its node stops, so that others take over."""
        self._others: set[ReplicaId] = set()
        self._follow_record()
        self.is_current = False
        """Whether this replica has followed an owner since its start, or has noted the restart in its log."""
        self._acknowledged = state.acknowledged
        self._proposed_epochs: deque[int] = deque(maxlen=64)
        self._diverged: dict[ReplicaId, tuple[Epochs, int]] = {}
        """The logs of the followers whose changes this owner has yet to merge."""
        self._merged: dict[ReplicaId, tuple[Epochs, int]] = {}
        """The logs that it has merged."""
        self._awaited: set[str] = set()
        """The nodes that may have what the older copy of this owner lacks. It waits for them while all are starting."""
        restored_at = {each.after for each in state.restarts if each.is_older}
        if self.is_owner and state.record and state.epochs and state.epochs[-1][1] in restored_at:
            self._awaited = {*state.record.nodes} - {me[0]}
            self.serves_after_s += starting_s if self._awaited else 0.0

    def _follow_record(self) -> None:
        """Take over who is the owner, and who must have a write. Both are needed often and change seldom."""
        record = self.state.record
        self.is_owner = record is not None and record.owner == self.me
        self._others = self._required() if record is not None else set()

    def _required(self) -> set[ReplicaId]:
        """Return the other replicas that must have a write before it is acknowledged."""
        assert self.state.record is not None
        return {*self.state.record.active, *self.state.admitted} - {self.me}

    @property
    def has_met(self) -> bool:
        """Whether this replica has met all other active ones; see `met`."""
        return self.me in self.met and self._others <= self.met

    def committed(self) -> int:
        """Return the number up to which every active replica has everything."""
        if not self._others:
            return self.state.end
        return min(self.state.end, *(self._stored.get(other, 0) for other in self._others))

    def lease_until_s(self) -> float:
        """Return until when this owner may answer reads without asking anybody."""
        if not self.is_owner:
            return 0.0
        if not self._others:
            return math.inf
        return min(self._confirmed_s.get(other, -10.0) + LEASE_S for other in self._others)

    # -- events --------------------------------------------------------------------------------------------------------

    def receive_record(self, record: PartitionRecord, now_s: float) -> list[Effect]:
        """Take over a new record of the consensus store."""
        state = self.state
        effects = list[Effect]()
        if state.record is not None and record.order <= state.record.order:
            return effects
        was_owner = self.is_owner
        former = state.record.owner if state.record is not None else None
        others = self._others
        is_heard = now_s - self._received_s <= LEASE_S or (now_s < self.rests_until_s and self.rests(now_s))
        self.used_s, self.rests_until_s = now_s, -math.inf
        is_confirmed = record.epoch == state.epoch and now_s - self._received_s < SILENCE_S
        state.record = record
        state.admitted = ()
        state.acknowledged = self._acknowledged
        self._follow_record()
        # A replica that is not active any more may have removed its rows. If it has them, its next pull tells so.
        self._stored = {other: end for other, end in self._stored.items() if other in self._others}
        if record.epoch > state.epoch:
            if record.epoch == 1:
                self.serves_after_s = now_s  # nobody has owned this partition before
            state.epoch = record.epoch
            self._stored = {}
            self._confirmed_s = {}
            self._sent_s = {}
            self._needs_traces = {}
            self._parked = {}
            self._resting.clear()
            self._committed_then.clear()
            self._tidied = 0
            self._heard_s = dict.fromkeys(record.active, now_s - SILENCE_S + NEW_OWNER_WAITS_S)
            if former is not None and not is_heard:
                self._heard_s[former] = now_s - SILENCE_S  # it was silent for some time, so nobody waits for it
            if self.is_owner:
                effects += self._begin_epoch()
        if not self.is_owner:
            # If only the next owner can have the writes, too, its first page tells whether it has them.
            is_told = was_owner and others == {record.owner} and {*record.active} == {self.me, record.owner}
            effects += self._give_up(lambda each: not (is_told and each.is_write))
        if self._has_moved and is_confirmed and not self._is_empty:
            self._discard(-1)  # the owner has just compared the logs. Otherwise, the next pull lets it do so.
        if not self.is_owner:
            return effects + self._pull(now_s)
        return effects + self._settle(now_s)

    def _begin_epoch(self) -> list[Effect]:
        """Continue the log as its owner. The other replicas follow it from now on."""
        state = self.state
        self._repair = ()
        self._back_to = None
        self._diverged = {}
        self._merged = {}
        if state.epoch in self._proposed_epochs:  # otherwise, a lost state of this disk may have used the epoch
            self.met.add(self.me)
        used = [each for each in state.epochs if each[1] < state.end]  # the others have no changes
        state.epochs = [*used, (state.epoch, state.end)][-EPOCHS_MAX:]
        if not self.is_current and state.epoch > 1:
            earlier = (each for each in state.restarts if each.after != state.end or each.is_older)
            state.restarts = (*earlier, Restart(state.end, is_older=False, id=secrets.randbits(40)))[-EPOCHS_MAX:]
        self.is_current = True
        if state.epoch > 1:  # the previous owner may answer reads until the lease that this replica gave it has ended
            self.serves_after_s = max(self.serves_after_s, self._received_s + LEASE_S)
        return [] if state.is_whole else [ReplaceFile()]

    @property
    def _has_moved(self) -> bool:
        """Whether all copies of the partition are on other nodes."""
        record = self.state.record
        return record is not None and self.me[0] not in record.nodes and self.me not in record.active

    @property
    def _is_empty(self) -> bool:
        return not self.state.is_whole and self.state.copying == ""

    def _give_up(self, is_over: Callable[[_Waiting], bool]) -> list[Effect]:
        """Answer requests that this replica cannot finish."""
        over = [each for each in self._waiting if is_over(each)]
        self._waiting = [each for each in self._waiting if not is_over(each)]
        return [ClientReply(each.request, "unknown" if each.is_write else "refused") for each in over]

    def _discard(self, after: int, save_after: int | None = None) -> None:
        """Give up changes, as the owner has decided after comparing the logs.

        Args:
            after: the number after which the owner's next page replaces them; -1 to remove all, and begin as a copy.
            save_after: the number after which they may have been acknowledged, although the owner lacks them.
        """
        state = self.state
        if save_after is not None:
            self.rows.keep(self.rows.after(save_after, -1))
        if after >= 0:
            self._back_to, self._repair = after, tuple(row.key for row in self.rows.after(after, -1))
            return
        self.rows.clear()
        state.end = 0
        state.epochs = []
        state.is_whole = False
        state.copying = ""
        state.restarts = ()
        state.is_older = False
        state.forgotten = state.acknowledged = self._acknowledged = 0
        self._repair = ()
        self._back_to = None
        self._repeats = 0
        self._request += 1  # the answer to an earlier request would continue rows that are gone

    def execute(self, request: int, work: Work, now_s: float) -> list[Effect]:
        """Do the work of a client's request. The reply follows when every active replica has what it depends on."""
        if not self.is_owner or now_s < self.serves_after_s or not self.has_met or (self.is_leaving and self._others):
            return [ClientReply(request, "refused")]
        self.used_s = now_s
        rows, result, depends_on = work(self.rows, max(self.state.end, self._numbers_after))
        if rows:
            self.rows.put(rows)
            self.state.end = depends_on = rows[-1].sequence
        depends_on = min(depends_on, self.state.end)  # a repeated request depends on everything that is there
        if not self._parked and not self._others:
            self._acknowledged = self.state.end
            return [ClientReply(request, "ok", result)]
        self._waiting.append(_Waiting(depends_on, request, now_s, result, bool(rows)))
        return self._settle(now_s)

    def read_changes(self, request: int, after: FeedPosition, now_s: float) -> list[Effect]:
        """Read the changes after a position. The reply follows when no failure can undo them."""
        state = self.state
        if not self.is_owner or now_s < self.serves_after_s:
            return [ClientReply(request, "refused")]
        self.used_s = now_s
        begins_again = after.sequence > 0 and (
            after.sequence > state.end
            or max(after.sequence, after.complete_to) < state.forgotten
            or _epoch_at(state.epochs, after.sequence)[0] != after.epoch
        )
        if begins_again or not after.sequence:
            after = FeedPosition(complete_to=state.end)
        rows, is_whole = _take_page(self.rows.after(after.sequence, PAGE_ROWS + 1))
        end = state.end if is_whole else rows[-1].sequence
        position = FeedPosition(_epoch_at(state.epochs, end)[0], end, max(end, after.complete_to))
        result = PartitionChanges(begins_again, position, is_whole, rows)
        self._waiting.append(_Waiting(state.end, request, now_s, result, is_write=False))
        return self._settle(now_s)

    def renew_lease(self, request: int, now_s: float) -> list[Effect]:
        """Get one lease, and go on resting afterwards. The reply follows when this owner has it."""
        if not self.is_owner:
            return [ClientReply(request, "refused")]
        self._waiting.append(_Waiting(0, request, now_s, None, is_write=False))
        return self._settle(now_s)

    def leave(self, now_s: float) -> list[Effect]:
        """Let the other replicas go on without this one. As the owner, it accepts no writes from now on."""
        self.is_leaving, self.rests_until_s = True, -math.inf
        self.state.acknowledged = self._acknowledged
        return [] if self.is_owner else self._pull(now_s)

    def rests(self, now_s: float) -> bool:
        """Return whether `tick` may be left out now."""
        record = self.state.record
        if record is None or self.rests_until_s == math.inf:
            return True
        if now_s >= self.rests_until_s or self.is_leaving:
            return False
        return all(self._is_announced(each, now_s) for each in (self._others if self.is_owner else (record.owner,)))

    def _is_announced(self, other: ReplicaId, now_s: float) -> bool:
        return now_s - self._announced_s(other) <= ANNOUNCED_S

    def tick(self, now_s: float) -> list[Effect]:
        """Do what is due: pull again, give up old requests, add and remove active replicas, forget old traces."""
        state = self.state
        if state.record is None:
            return []
        effects = self._give_up(lambda each: now_s - each.since_s > REQUEST_TIMEOUT_S)
        if not self.is_owner:
            if now_s - self._requested_s < self._answered_within_s or self.rests(now_s):
                return effects
            self._answered_within_s = 2 * PULL_AGAIN_S
            return effects + self._pull(now_s, is_repeated=True)
        effects += self._change_active(state.record, now_s)
        needed = [number for other, number in self._needs_traces.items() if now_s - self._heard(other) < SILENCE_S]
        until = min([self._committed_before(now_s), *needed])
        if until > self._tidied:
            self._tidied = until
            state.forgotten = max(state.forgotten, self.rows.drop_traces(until))
        effects += self._wake_followers(now_s) + self._settle(now_s)
        rest_s = REST_S if self._tidied >= state.end else TRACES_KEPT_S / 8
        self.rests_until_s = _end_of_rest(now_s, rest_s) if self._is_quiet(now_s) else -math.inf
        return effects

    def _wake_followers(self, now_s: float) -> list[Effect]:
        """Ask active followers for a pull that is overdue. They may rest, if a page was lost or this owner is new."""
        if now_s - self._woken_s < PULL_AGAIN_S:
            return []
        absent = (each for each in self._others - self._parked.keys() if self._is_announced(each, now_s))
        late = [each for each in absent if now_s - self._sent_s.get(each, -10.0) > PULL_AGAIN_S]
        if late:
            self._woken_s = now_s
        return [Send(node, Wake(self.me, self.state.epoch)) for node, _ in sorted(late)]

    def _is_quiet(self, now_s: float) -> bool:
        """Return whether this owner has no requests, and all of its followers rest."""
        if now_s - self.used_s < REST_AFTER_S or self._waiting or self.state.admitted:
            return False
        copying = (other for other, heard_s in self._heard_s.items() if now_s - heard_s < SILENCE_S)
        return self._resting >= self._others >= {*copying} - {self.me} and self.has_met

    def _committed_before(self, now_s: float) -> int:
        """Return the number up to which every active replica had everything when the oldest kept traces were made."""
        then = self._committed_then
        kept_s = TRACES_KEPT_S
        if not then or now_s - then[-1][0] >= kept_s / 8:
            then.append((now_s, self.committed()))
        while len(then) > 1 and now_s - then[1][0] >= kept_s:
            then.popleft()
        return then[0][1] if now_s - then[0][0] >= kept_s else 0

    def _change_active(self, record: PartitionRecord, now_s: float) -> list[Effect]:
        """Remove active replicas that are silent, or add one that has everything."""
        state = self.state
        silent = {other for other in record.active[1:] if now_s - self._heard(other) > SILENCE_S}
        if state.admitted or self.is_leaving:  # nodes that stop together all stay active
            silent.clear()
        if silent or (self.me not in self.met and self._others <= self.met):
            remaining = tuple(each for each in record.active if each not in silent)
            proposed = (record.change if {self.me, *silent} <= self.met else record.leap)(active=remaining)
            self._proposed_epochs.append(proposed.epoch)
            return [Propose(proposed)]
        if self._awaited and now_s < self.serves_after_s:
            return []
        complete = max(self.committed(), state.epochs[-1][1] if state.epochs else 0)
        ready = [
            other
            for other, number in self._stored.items()
            if other not in record.active and other[0] in record.nodes and number >= complete
            if now_s - self._heard(other) < SILENCE_S
        ]
        if not ready and not state.admitted:
            return []
        # Stored before it is requested: after a crash, this owner still waits for the replica that may be active now.
        state.admitted = state.admitted or (ready[0],)
        self._follow_record()
        return [Propose(record.change(active=record.active + state.admitted))]

    def _heard(self, other: ReplicaId) -> float:
        heard_s = self._heard_s.get(other, -10.0)
        return max(heard_s, self._announced_s(other)) if other in self._resting else heard_s

    def receive(self, message: ReplicaMessage, now_s: float) -> list[Effect]:
        """Handle a message of another replica."""
        match message:
            case Pull():
                return self._receive_pull(message, now_s)
            case Page():
                return self._receive_page(message, now_s)
            case Back():
                return self._receive_back(message, now_s)
            case Merge():
                return self._receive_merge(message, now_s)
            case Offer():
                return self._receive_offer(message, now_s)
            case Rest():
                return self._receive_rest(message, now_s)
            case Wake():
                return self._receive_wake(message, now_s)

    def is_confirmed_by(self, message: ReplicaMessage) -> bool:
        """Return whether a message only tells that a follower has everything. Handling it changes no file."""
        if isinstance(message, Rest | Wake):
            return True
        if not isinstance(message, Pull) or not self.is_owner or message.epoch != self.state.epoch:
            return False
        has_everything = message.end == message.top == self.state.end and message.is_whole
        return has_everything and message.copying is None and not message.repair

    # -- followers -----------------------------------------------------------------------------------------------------

    def _pull(self, now_s: float, *, is_repeated: bool = False) -> list[Effect]:
        """Request the owner's changes. The request confirms everything up to `end`."""
        state = self.state
        assert state.record is not None
        self.rests_until_s = -math.inf
        if self._has_moved and self._is_empty:
            self.rests_until_s = math.inf if not self._waiting else -math.inf  # the partition is on other nodes
            return []
        self._request += 1
        self._repeats = self._repeats + 1 if is_repeated else 0
        self._requested_s = now_s
        end = state.end if self._back_to is None else min(state.end, self._back_to)
        complete_epoch, complete_to = (_epoch_at(state.epochs, end)[0], end) if state.is_whole else state.copied_at
        pull = Pull(
            follower=self.me,
            epoch=state.epoch,
            request=self._request,
            epochs=state.epochs,
            end=end,
            top=max(end, self.rows.top()) if self._back_to is None else end,
            copying=state.copying,
            is_whole=state.is_whole,
            complete_epoch=complete_epoch,
            complete_to=complete_to,
            revision=-1 if state.is_older else state.record.revision,
            is_ahead=self.is_ahead,
            is_leaving=self.is_leaving,
            may_rest=not self._waiting and not self.is_leaving,
            acknowledged=max(self._acknowledged, state.forgotten),
            last_restart=state.restarts[-1].id if state.restarts else 0,
            repair=self._repair,
            echo_s=self._echo_s,
        )
        owner = state.record.owner[0]
        return [Send(owner, pull)] if owner != self.me[0] else []

    def _is_awaited(self, answer: Back | Merge | Rest) -> bool:
        """Return whether the present owner answers the last pull of this follower."""
        return answer.request == self._request and answer.epoch == self.state.epoch and not self.is_owner

    def _receive_rest(self, rest: Rest, now_s: float) -> list[Effect]:
        """Stop pulling."""
        if self._is_awaited(rest):
            self.rests_until_s = _end_of_rest(now_s, REST_S)
            self._answered_within_s = PULL_AGAIN_S
        return []

    def _receive_wake(self, wake: Wake, now_s: float) -> list[Effect]:
        """Pull again, if this follower rests."""
        is_resting = now_s < self.rests_until_s and not self.is_owner and self.state.record is not None
        if not is_resting or wake.epoch != self.state.epoch or wake.owner[0] == self.me[0]:
            return []
        return self._pull(now_s)

    def _receive_back(self, back: Back, now_s: float) -> list[Effect]:
        """Prepare to take back the changes that the owner does not have."""
        if not self._is_awaited(back):
            return []
        self._discard(back.same, back.save_after)
        return self._pull(now_s)

    def _receive_merge(self, merge: Merge, now_s: float) -> list[Effect]:
        """Offer the next rows to the owner. At the end, give up the changes that it has taken over."""
        state = self.state
        same = merge.same
        if not self._is_awaited(merge) or state.record is None:
            return []
        self.rows.keep(row for key in merge.lost if (row := self.rows.get(key)) is not None)
        if merge.after is None:
            self._discard(same if self.me in state.record.active else -1)  # an active one may become the owner
            return self._pull(now_s)
        self._requested_s = now_s + SILENCE_S  # a repeated request would begin again
        self._repeats = 0
        rows, is_last = _take_page(self.rows.page(merge.after, PAGE_ROWS + 1))
        offer = Offer(
            follower=self.me,
            request=merge.request,
            epoch=merge.epoch,
            same=same,
            after=merge.after,
            until=None if is_last else rows[-1].key,
            top=max(state.end, self.rows.top()),
            rows=[(key, sequence, value if sequence > same else None) for key, sequence, value in rows],
        )
        return [Send(state.record.owner[0], offer), *self._give_up(lambda each: True)]

    def _receive_page(self, page: Page, now_s: float) -> list[Effect]:
        """Take over a page of the owner."""
        state = self.state
        # Rows may take longer than the pause between requests.
        oldest = self._request - (self._repeats if page.rows else 0)
        if not oldest <= page.request <= self._request or page.epoch != state.epoch or self.is_owner:
            return []
        self._received_s = now_s
        self._answered_within_s = PULL_AGAIN_S
        if state.record is not None:
            self.met.add(state.record.owner)
        if page.has_own_epoch:
            self.met.add(self.me)
        effects = self._finish_writes()
        if self._has_moved or state.is_older:  # a page shows that the owner lacks nothing of this replica
            self._discard(-1)
        else:
            self._apply_page(page)
        return effects + self._pull(now_s)

    def _apply_page(self, page: Page) -> None:
        """Store the rows of a page, and move to its place in the owner's log."""
        state = self.state
        if self._back_to is not None:
            state.forgotten = min(state.forgotten, self._back_to)
            state.acknowledged = self._acknowledged = min(self._acknowledged, self._back_to)
        self.rows.drop(self._repair)
        self.rows.put(Row(*row) for row in page.rows)
        if state.copying == "":
            state.copied_at = (page.epoch, page.log_end)
        elif state.copying is None and state.is_whole and not page.is_whole:
            state.copied_at = (_epoch_at(state.epochs, state.end)[0], state.end)
        if self._back_to is not None and state.copied_at[1] > self._back_to:
            state.copied_at = (page.epoch, self._back_to)
        if state.copying is None:
            state.end = page.end
        else:
            state.end = state.copied_at[1] if page.copying is None else 0
        state.copying = page.copying
        state.is_whole = page.is_whole
        self._echo_s = page.sent_s
        self.is_ahead = False
        self.is_current = True
        self._acknowledged = max(self._acknowledged, min(page.acknowledged, state.end))
        state.restarts = tuple(page.restarts)
        self._repair = ()
        self._back_to = None
        state.epochs = [(number, start) for number, start in page.epochs]
        state.forgotten = max(state.forgotten, page.forgotten)
        if page.is_whole:
            self.rows.drop_traces(page.forgotten)

    def _finish_writes(self) -> list[Effect]:
        """Answer the writes of a former owner: the next one has those that this replica need not take back."""
        if self.state.copying is not None or not self.state.is_whole:
            return self._give_up(lambda each: True)
        end = self.state.end if self._back_to is None else self._back_to
        writes, self._waiting = self._waiting, []
        return [ClientReply(each.request, "ok" if each.sequence <= end else "refused", each.result) for each in writes]

    # -- the owner -----------------------------------------------------------------------------------------------------

    def _receive_pull(self, pull: Pull, now_s: float) -> list[Effect]:
        """Note what a follower has, and let it wait for the next changes."""
        state = self.state
        other = pull.follower
        if pull.epoch > state.epoch:
            return [FetchRecord()]
        if not self.is_owner or pull.epoch != state.epoch:
            return []
        self._resting.discard(other)
        if pull.may_rest:
            self._may_rest.add(other)
        else:
            self._may_rest.discard(other)
        # The follower knows from this owner where the epoch began.
        began = next((start for epoch, start in pull.epochs if epoch == pull.epoch), None)
        if began is not None and (pull.top > state.end or began != dict(state.epochs).get(pull.epoch, began)):
            return [ReplaceFile()]
        same = _common_end(pull.epochs, pull.top, state.epochs, state.end)
        save_after = None
        if same < pull.top:
            self.rests_until_s = -math.inf
            fate = self._decide_fate(pull, same)
            if self.me not in self.met or (fate == "merge" and pull.is_whole):
                return self._begin_merge(pull, same, now_s)
            if fate != "drop":
                save_after = same
        self._note_follower(pull, now_s)
        if self._needs_traces[other] < state.forgotten:
            same = -1  # it has missed removals that are forgotten, so it copies everything again
        if same < pull.top:
            return [Send(other[0], Back(pull.request, state.epoch, same, save_after))]
        self.met.add(other)
        assert state.record is not None
        if pull.is_whole and (other in self._others or pull.revision >= state.record.revision):
            self._stored[other] = pull.end
            # Another time is that of another owner, whose clock differs.
            if pull.echo_s == self._sent_s.get(other):
                self._confirmed_s[other] = pull.echo_s
        self._parked[other] = pull
        return self._settle(now_s)

    def _decide_fate(self, pull: Pull, same: int) -> Fate:
        """Return what becomes of a follower's changes after `same`, which this owner lacks."""
        merged = (log for each, log in self._merged.items() if each != pull.follower)
        if any(_common_end(pull.epochs, pull.top, *log) == pull.top for log in merged):
            return "drop"  # another follower has brought the same changes
        acknowledged = pull.top if pull.is_ahead else pull.acknowledged
        restarts = restarts_after(pull.last_restart, self.state.restarts)
        return fate_after(same, self.state.epochs, restarts, acknowledged)

    def _begin_merge(self, pull: Pull, same: int, now_s: float) -> list[Effect]:
        """Request the changes of a follower after `same`, as soon as it is its turn."""
        other = pull.follower
        self._heard_s[other], self._diverged[other] = now_s, (pull.epochs, pull.top)
        self.met.add(other)
        if not self._may_merge(other, now_s):
            return []
        return [Send(other[0], Merge(pull.request, pull.epoch, same))]

    def _note_follower(self, pull: Pull, now_s: float) -> None:
        """Note that a follower is there and has nothing to merge, and which traces of removed rows it needs."""
        other = pull.follower
        self._diverged.pop(other, None)
        if other[0] in self._awaited:
            self._awaited.remove(other[0])
            if not self._awaited:
                self.serves_after_s = min(self.serves_after_s, now_s + LEASE_S)
        if pull.copying == "":
            self._needs_traces[other] = self.state.end
        else:
            later = (start for epoch, start in self.state.epochs if epoch > pull.complete_epoch)
            self._needs_traces[other] = min([pull.complete_to, *later])
        # A replica that leaves counts as silent. It still confirms changes until it is not active any more.
        self._heard_s[other] = now_s - SILENCE_S if pull.is_leaving else now_s
        if other not in self._others:
            for former in self._others:
                if former[0] == other[0]:  # its node is back with another file, so nobody waits for this one
                    self._heard_s[former] = min(self._heard(former), now_s)

    def _may_merge(self, follower: ReplicaId, now_s: float) -> bool:
        """Return whether it is the turn of a follower. The longest log comes first, because it has the last values."""
        is_waiting = now_s < self.serves_after_s and self._awaited - {node for node, _ in self._diverged}
        if self.me not in self.met or is_waiting:
            return False
        present = (each for each in self._diverged if now_s - self._heard(each) < 2 * SILENCE_S)
        return follower == max(present, key=lambda each: (self._diverged[each][1], each))

    def _receive_offer(self, offer: Offer, now_s: float) -> list[Effect]:
        """Take over what a follower has changed after `same`, except for keys that were also changed here."""
        state = self.state
        other = offer.follower
        same = offer.same
        if not self.is_owner or offer.epoch != state.epoch or other not in self._diverged:
            return []
        self._heard_s[other] = now_s
        page, is_last = _take_page(self.rows.page(offer.after, PAGE_ROWS + 1))
        ends = ([offer.until] if offer.until is not None else []) + ([] if is_last else [page[-1].key])
        end = min(ends, default=None)
        ours = {row.key: row for row in page if end is None or row.key <= end}
        theirs = {row.key: row for row in (Row(*each) for each in offer.rows) if end is None or row.key <= end}
        state.end = max(state.end, offer.top)  # clients may know these numbers
        taken = list[Row]()
        lost = list[str]()
        for key in sorted({*ours, *theirs}):
            our = ours.get(key)
            their = theirs.get(key)
            value = their.value if their is not None else None  # a removal that the follower has forgotten
            differs = value != (our.value if our is not None else None)
            if their.sequence <= same if their is not None else not differs:
                continue
            # Also the removal of a key that is not here, because a third replica may still bring the key.
            if our is None or our.sequence <= same:
                state.end = max(state.end, self._numbers_after) + 1
                taken.append(Row(key, state.end, value))
            elif their is not None and differs:
                lost.append(key)
        self.rows.put(taken)
        state.acknowledged = self._acknowledged = state.end  # the follower gives them up, so no failover may undo them
        if end is None:
            self._merged[other] = self._diverged[other]
        return [Send(other[0], Merge(offer.request, offer.epoch, same, end, lost)), *self._settle(now_s)]

    def _settle(self, now_s: float) -> list[Effect]:
        """Answer what every active replica has, and send changes to the followers that wait for them."""
        done = self.committed()
        fresh = self.lease_until_s() >= now_s
        self._acknowledged = max(self._acknowledged, done)
        effects: list[Effect] = []
        waiting = []
        for each in self._waiting:
            if each.sequence <= done and (each.is_write or fresh):
                effects.append(ClientReply(each.request, "ok", each.result))
            else:
                waiting.append(each)
        self._waiting = waiting
        is_unused = not waiting and now_s - self.used_s >= REST_AFTER_S
        for follower, pull in tuple(self._parked.items()):
            position = pull.end, pull.copying
            if follower not in self._others and not self._window.admits(follower, id(self), position, now_s):
                continue
            # One that is not active may lack the present record, and confirms nothing until it has it.
            last_s = self._confirmed_s if follower in self._others else self._sent_s
            is_old = now_s - last_s.get(follower, -10.0) > LEASE_S / 3
            if pull.end < self.state.end or pull.copying is not None or pull.repair:
                effects.append(self._answer(follower, now_s))
            elif is_unused and self._can_rest(follower, now_s):
                if follower not in self._resting:
                    self._resting.add(follower)
                    effects.append(Send(follower[0], Rest(pull.request, self.state.epoch)))
            elif is_old:
                effects.append(self._answer(follower, now_s))
        if now_s < self.rests_until_s and not self._is_quiet(now_s):
            self.rests_until_s = -math.inf
        return effects

    def _can_rest(self, follower: ReplicaId, now_s: float) -> bool:
        is_complete = follower in self._others and self._stored.get(follower) == self.state.end
        return is_complete and follower in self._may_rest and self._is_announced(follower, now_s)

    def _answer(self, follower: ReplicaId, now_s: float) -> Send:
        state = self.state
        pull = self._parked.pop(follower)
        end = pull.end
        copying = pull.copying
        if follower in self._resting:
            self._heard_s[follower] = self._heard(follower)
            self._resting.discard(follower)
        if copying is not None:  # a first copy goes by key, which is quicker to write
            rows, is_last = _take_page(self.rows.page(copying, PAGE_ROWS + 1))
            copying = None if is_last else rows[-1].key
            last = 0
            is_whole = False
        elif follower in self._others:  # it gets everything in one page, so that it never has half a transaction
            rows = [*self.rows.after(end, -1)]
            last = state.end
            is_whole = True
        else:
            rows, is_whole = _take_page(self.rows.after(end, PAGE_ROWS + 1))
            last = state.end if is_whole else rows[-1].sequence
        rows += [row for key in pull.repair if (row := self.rows.get(key)) is not None]
        if follower not in self._others:
            self._window.add(follower, id(self), (pull.end, pull.copying), sum(map(_size_of, rows)), now_s)
        self._sent_s[follower] = now_s
        page = Page(
            request=pull.request,
            epoch=state.epoch,
            rows=rows,
            end=last,
            copying=copying,
            is_whole=is_whole,
            log_end=state.end,
            epochs=state.epochs,
            forgotten=state.forgotten,
            sent_s=now_s,
            acknowledged=self._acknowledged,
            restarts=state.restarts,
            has_own_epoch=self.me in self.met,
        )
        return Send(follower[0], page)


def next_record(
    record: PartitionRecord, alive: Callable[[ReplicaId], bool], met: Callable[[ReplicaId], bool] = lambda replica: True
) -> PartitionRecord | None:
    """Return the record that the cluster's leader proposes; None if the present one is right.

    A dead owner is replaced by another active replica. It stays among the active ones, because only a living owner may
    remove a replica: the new owner's disk may be lost, too. Replicas on nodes that should not have one are removed when
    all the others are active.

    Args:
        record: the present record.
        alive: returns whether a node answers and has this file.
        met: returns whether it has answered since the leader started.
    """
    owner = record.owner
    active = record.active
    if not alive(owner):
        heirs = [each for each in active[1:] if alive(each)]
        if heirs:
            rest = tuple(each for each in active if each != heirs[0])
            active = (heirs[0], *rest)
            return record.change(epoch=record.epoch + 1, active=active) if met(owner) else record.leap(active=active)
    kept = tuple(each for each in active if each[0] in record.nodes)
    if len(kept) == len(record.nodes) < len(active) and alive(kept[0]):
        return record.change(epoch=record.epoch + (kept[0] != owner), active=kept)
    return None


def without_older_copy(record: PartitionRecord, node: str, file: str) -> PartitionRecord:
    """Return the record after a node has got an older copy of its file back, which lacks acknowledged writes.

    The other active replicas have them, so the node leaves them, and copies everything again. A node that is alone
    keeps what it has.

    Args:
        record: the present record.
        node: the node.
        file: the new id of its file.
    """
    others = tuple(each for each in record.active if each[0] != node)
    if others == record.active:
        return record
    active = others or ((node, file),)
    return (record.change if active[0] == record.owner else record.leap)(active=active)


def _take_page(rows: Iterable[Row]) -> tuple[list[Row], bool]:
    """Return the rows of one page, and whether these are all. A page has at least one row, however large."""
    page = list[Row]()
    size = 0
    for row in rows:
        if len(page) >= PAGE_ROWS or size >= PAGE_BYTES_MAX:
            return page, False
        page.append(row)
        size += _size_of(row)
    return page, True


def _size_of(row: Row) -> int:
    return len(row.key) + len(row.value or "")


def _end_of_rest(now_s: float, rest_s: float) -> float:
    """Return the end of a rest. It is the same for all partitions, so that they share transactions and messages."""
    return (now_s // rest_s + 1) * rest_s


def _epoch_at(epochs: Iterable[Sequence[int]], sequence: int) -> tuple[int, int]:
    return max(((epoch, start) for epoch, start in epochs if start < sequence), default=(0, 0))


def _common_end(
    first: Iterable[Sequence[int]], first_end: int, second: Iterable[Sequence[int]], second_end: int
) -> int:
    """Return the last number up to which two logs are the same."""
    first = list(first)
    second = list(second)
    at = min(first_end, second_end)
    while at > 0:
        one = _epoch_at(first, at)
        other = _epoch_at(second, at)
        if one[0] == other[0]:
            return at
        at = min(at - 1, max(one, other)[1])
    return 0
