"""One replica of a partition of a keyed table: who may serve requests, and how replicas stay equal.

A table has a fixed number of partitions, and each key belongs to one. The consensus store has a record for each
partition: its epoch and its active replicas. The first active replica is the owner. Only the owner accepts writes and
serves reads. It numbers the changes, and a write is acknowledged when every active replica has it.

An unused partition is quiescent: its owner lets the lease end, and its followers stop pulling. Meanwhile, they know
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
from app_framework.tables.partition_messages import Back, Merge, Offer, Page, Pull, Quiesce, ReplicaMessage, Wake
from app_framework.tables.progress import FollowerProgress, PullState

LEASE_S = 1.0
"""An owner serves reads only while every active replica has confirmed it within this time."""
SILENCE_S = 2.5
"""An owner removes an active replica that has not pulled for this time."""
PULL_AGAIN_S = 0.6
"""The time after which a follower retries a request. It is doubled once, because an overloaded owner may need
longer."""
NEW_OWNER_WAITS_S = 1.2
"""A new owner gives the other replicas this time for their first pull, because the former owner is probably dead."""
REQUEST_TIMEOUT_S = 4.0
QUIESCE_AFTER_S = 3.0
"""The time without a request after which a partition quiesces."""
QUIESCENCE_S = 600.0
"""The longest quiescence. Then followers pull once, in case they have missed something."""
ANNOUNCED_S = 1.5
"""The longest time between two announcements of a node whose replicas may quiesce."""
TOMBSTONE_RETENTION_S = 300.0
"""The time for which tombstones are retained. A replica that was away for less need not copy everything."""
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
        """The replica that accepts writes and serves reads."""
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
        active = self.active
        if is_unchanged:
            active += tuple(replica for replica in forgotten.active if replica[0] != self.owner[0])
        return self.leap(after=forgotten.epoch, active=active)

    def as_json(self) -> list[Any]:
        """Return the record as a list for JSON."""
        return [self.revision, self.epoch, [list(replica) for replica in self.active], list(self.nodes)]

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
        value: its value as text; None for a tombstone.
    """

    key: str
    sequence: int
    value: str | None


class RowStore(Protocol):
    """The stored rows of one replica of a partition."""

    def get(self, key: str) -> Row | None:
        """Return a row, or its tombstone."""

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
        """Remove rows without leaving tombstones."""

    def drop_tombstones(self, until: int) -> int:
        """Remove the tombstones with numbers up to this one. Return the largest of them; 0 for none."""

    def clear(self) -> None:
        """Remove everything."""

    @property
    def quarantine(self) -> Callable[[Iterable[Row]], None]:
        """Saves rows for an operator, because others with their keys replace them."""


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
        forgotten: the tombstones up to this number are gone.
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
            tuple(Restart(*fields) for fields in stored.get("restarts", ())),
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
        rows: the changed rows and the tombstones.
    """

    begins_again: bool
    position: FeedPosition
    is_whole: bool
    rows: Sequence[Row]


# -- effects -----------------------------------------------------------------------------------------------------------


class ClientReply(NamedTuple):
    """The response to a client.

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
class _PendingRequest:
    """A request that waits for other replicas."""

    sequence: int
    request: int
    since_s: float
    result: Any
    is_write: bool


class _CommitSample(NamedTuple):
    """An earlier result of `PartitionReplica.committed`."""

    time_s: float
    committed: int


class _Log(NamedTuple):
    """The log of a follower, as far as it is needed to compare it with another one."""

    epochs: Epochs
    end: int


_UNKNOWN_FOLLOWER = FollowerProgress()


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
            only a partition with one replica quiesces.
        window: limits the pages for replicas that copy. All partitions of a table share it.

    Attributes:
        used_s: the time of the last request or new record.
        quiescent_until_s: the time until which `tick` has nothing to do, as long as the other replicas are announced.
        serves_after_s: the time at which the leases of earlier owners have ended.
        is_owner: whether this replica is the owner, as far as it knows.
        is_leaving: whether its node stops, so that others take over.
        is_current: whether it has followed an owner since its start, or has noted the restart in its log.
        met: the replicas with which it has exchanged changes since its start. An owner does not write before it has met
            the other active ones, and itself: by beginning an epoch, or by following an owner that has done so.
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
        self.me = me
        self.rows = rows
        self.state = state
        self.used_s = now_s
        self.quiescent_until_s = -math.inf
        self.serves_after_s = now_s + LEASE_S
        self.is_ahead = is_ahead
        self.is_owner = False
        self.is_leaving = False
        self.is_current = False
        self.met = {me} if state.record is None else set[ReplicaId]()
        self._window = window or CopyWindow()
        self._announced_s = announced_s
        self._numbers_after = numbers_after
        self._acknowledged = state.acknowledged
        self._others: set[ReplicaId] = set()  # see `_required`
        self._pending: list[_PendingRequest] = []

        # As a follower.
        self._pulling = PullState(requested_s=now_s - 10, received_s=now_s - 10, timeout_s=PULL_AGAIN_S)

        # As the owner.
        active = state.record.active if state.record else ()
        self._followers = {replica: FollowerProgress(contact_s=now_s + starting_s) for replica in active}
        self._parked: dict[ReplicaId, Pull] = {}  # the pulls that wait for a response, in the order of their arrival
        self._woken_s = -math.inf
        self._proposed_epochs: deque[int] = deque(maxlen=64)
        self._commit_samples: deque[_CommitSample] = deque()
        self._purged_to = 0  # the number up to which tombstones were removed in this epoch
        self._diverged: dict[ReplicaId, _Log] = {}  # the logs of the followers whose changes have yet to be merged
        self._merged: dict[ReplicaId, _Log] = {}
        self._awaited: set[str] = set()  # the nodes that may have what the older copy of this owner lacks

        self._follow_record()
        restored_at = {restart.after for restart in state.restarts if restart.is_older}
        if self.is_owner and state.record and state.epochs and state.epochs[-1][1] in restored_at:
            self._awaited = {*state.record.nodes} - {me[0]}
            if self._awaited:  # they may be starting, too
                self.serves_after_s += starting_s

    def _follow_record(self) -> None:
        """Cache who is the owner, and who must have a write. Both are needed often and change seldom."""
        record = self.state.record
        self.is_owner = record is not None and record.owner == self.me
        self._others = self._required() if record is not None else set()

    def _required(self) -> set[ReplicaId]:
        """Return the other replicas that must have a write before it is acknowledged."""
        assert self.state.record is not None
        return {*self.state.record.active, *self.state.admitted} - {self.me}

    def _progress_of(self, follower: ReplicaId) -> FollowerProgress:
        """Return the progress of a follower for reading. Change only what `_track` returns."""
        return self._followers.get(follower, _UNKNOWN_FOLLOWER)

    def _track(self, follower: ReplicaId) -> FollowerProgress:
        """Return the progress of a follower for changing it."""
        if follower not in self._followers:
            self._followers[follower] = FollowerProgress()
        return self._followers[follower]

    @property
    def has_met(self) -> bool:
        """Whether this replica has met all other active ones; see `met`."""
        return self.me in self.met and self._others <= self.met

    def committed(self) -> int:
        """Return the number up to which every active replica has everything."""
        if not self._others:
            return self.state.end
        return min(self.state.end, *(self._progress_of(other).stored or 0 for other in self._others))

    def lease_until_s(self) -> float:
        """Return until when this owner may serve reads without contacting the other replicas."""
        if not self.is_owner:
            return 0.0
        if not self._others:
            return math.inf
        return min(self._progress_of(other).confirmed_s for other in self._others) + LEASE_S

    # -- events --------------------------------------------------------------------------------------------------------

    def receive_record(self, record: PartitionRecord, now_s: float) -> list[Effect]:
        """Adopt a new record of the consensus store."""
        state = self.state
        former = state.record
        if former is not None and record.order <= former.order:
            return []
        # If only the next owner can have this owner's writes, too, its first page shows whether it has them.
        is_handover = self.is_owner and self._others == {record.owner} and {*record.active} == {self.me, record.owner}
        silence_s = now_s - self._pulling.received_s
        was_owner_alive = silence_s <= LEASE_S or (now_s < self.quiescent_until_s and self.is_quiescent(now_s))
        is_log_compared = record.epoch == state.epoch and silence_s < SILENCE_S

        self._store_record(record, now_s)
        effects: list[Effect] = []
        if record.epoch > state.epoch:
            self._enter_epoch(record, now_s)
            if former is not None and not was_owner_alive:
                self._track(former.owner).contact_s = now_s - SILENCE_S  # nobody waits for it
            if self.is_owner:
                effects += self._begin_epoch()
        if not self.is_owner:
            effects += self._fail_pending(lambda pending: not (is_handover and pending.is_write))
        if self._has_moved and is_log_compared and not self._is_empty:
            self._discard(-1)  # otherwise, the next pull lets the owner compare the logs
        if self.is_owner:
            return effects + self._settle(now_s)
        return effects + self._pull(now_s)

    def _store_record(self, record: PartitionRecord, now_s: float) -> None:
        self.used_s = now_s
        self.quiescent_until_s = -math.inf
        self.state.record = record
        self.state.admitted = ()
        self.state.acknowledged = self._acknowledged
        self._follow_record()
        # A replica that is not active any more may have removed its rows. If it has them, its next pull says so.
        for follower, progress in self._followers.items():
            if follower not in self._others:
                progress.stored = None

    def _enter_epoch(self, record: PartitionRecord, now_s: float) -> None:
        """Forget the progress of all followers, which only counts in the epoch in which they reported it."""
        if record.epoch == 1:
            self.serves_after_s = now_s  # nobody has owned this partition before
        self.state.epoch = record.epoch
        contact_s = now_s - SILENCE_S + NEW_OWNER_WAITS_S
        self._followers = {replica: FollowerProgress(contact_s=contact_s) for replica in record.active}
        self._parked = {}
        self._commit_samples.clear()
        self._purged_to = 0

    def _begin_epoch(self) -> list[Effect]:
        """Continue the log as its owner. The other replicas follow it from now on."""
        state = self.state
        self._pulling.clear_rollback()
        self._diverged = {}
        self._merged = {}
        if state.epoch in self._proposed_epochs:  # otherwise, a lost state of this disk may have used the epoch
            self.met.add(self.me)
        with_changes = [(epoch, start) for epoch, start in state.epochs if start < state.end]
        state.epochs = [*with_changes, (state.epoch, state.end)][-EPOCHS_MAX:]
        if not self.is_current and state.epoch > 1:
            earlier = (restart for restart in state.restarts if restart.after != state.end or restart.is_older)
            state.restarts = (*earlier, Restart(state.end, is_older=False, id=secrets.randbits(40)))[-EPOCHS_MAX:]
        self.is_current = True
        if state.epoch > 1:  # the previous owner may serve reads until the lease that this replica gave it has ended
            self.serves_after_s = max(self.serves_after_s, self._pulling.received_s + LEASE_S)
        return [] if state.is_whole else [ReplaceFile()]

    @property
    def _has_moved(self) -> bool:
        """Whether all copies of the partition are on other nodes."""
        record = self.state.record
        return record is not None and self.me[0] not in record.nodes and self.me not in record.active

    @property
    def _is_empty(self) -> bool:
        return not self.state.is_whole and self.state.copying == ""

    def _fail_pending(self, should_fail: Callable[[_PendingRequest], bool] = lambda pending: True) -> list[Effect]:
        """Respond to requests that this replica cannot finish; by default, to all."""
        failed = [pending for pending in self._pending if should_fail(pending)]
        self._pending = [pending for pending in self._pending if not should_fail(pending)]
        return [ClientReply(pending.request, "unknown" if pending.is_write else "refused") for pending in failed]

    def _discard(self, after: int, save_after: int | None = None) -> None:
        """Give up changes, as the owner has decided after comparing the logs.

        Args:
            after: the number after which the owner's next page replaces them; -1 to remove all, and begin as a copy.
            save_after: the number after which they may have been acknowledged, although the owner lacks them.
        """
        state = self.state
        pulling = self._pulling
        if save_after is not None:
            self.rows.quarantine(self.rows.after(save_after, -1))
        if after >= 0:
            pulling.rollback_keys = tuple(row.key for row in self.rows.after(after, -1))
            pulling.rollback_to = after
            return
        self.rows.clear()
        state.end = 0
        state.epochs = []
        state.is_whole = False
        state.copying = ""
        state.restarts = ()
        state.is_older = False
        state.forgotten = 0
        state.acknowledged = self._acknowledged = 0
        pulling.clear_rollback()
        pulling.retries = 0
        pulling.request += 1  # the response to an earlier request would continue rows that are gone

    def execute(self, request: int, work: Work, now_s: float) -> list[Effect]:
        """Do the work of a client's request. The reply follows when every active replica has what it depends on."""
        if not self.is_owner or now_s < self.serves_after_s or not self.has_met or (self.is_leaving and self._others):
            return [ClientReply(request, "refused")]
        self.used_s = now_s
        rows, result, depends_on = work(self.rows, max(self.state.end, self._numbers_after))
        if rows:
            self.rows.put(rows)
            self.state.end = depends_on = rows[-1].sequence
        depends_on = min(depends_on, self.state.end)  # a retried request depends on everything that is there
        if not self._parked and not self._others:
            self._acknowledged = self.state.end
            return [ClientReply(request, "ok", result)]
        self._pending.append(_PendingRequest(depends_on, request, now_s, result, is_write=bool(rows)))
        return self._settle(now_s)

    def read_changes(self, request: int, after: FeedPosition, now_s: float) -> list[Effect]:
        """Read the changes after a position. The reply follows when no failure can undo them."""
        state = self.state
        if not self.is_owner or now_s < self.serves_after_s:
            return [ClientReply(request, "refused")]
        self.used_s = now_s
        begins_again = after.sequence > 0 and not self._can_continue(after)
        if begins_again or not after.sequence:
            after = FeedPosition(complete_to=state.end)
        rows, is_whole = _take_page(self.rows.after(after.sequence, PAGE_ROWS + 1))
        end = state.end if is_whole else rows[-1].sequence
        position = FeedPosition(_find_epoch(state.epochs, end)[0], end, max(end, after.complete_to))
        result = PartitionChanges(begins_again, position, is_whole, rows)
        self._pending.append(_PendingRequest(state.end, request, now_s, result, is_write=False))
        return self._settle(now_s)

    def _can_continue(self, position: FeedPosition) -> bool:
        """Return whether a position is in this log, and all tombstones after it are still there."""
        state = self.state
        is_in_log = position.sequence <= state.end and _find_epoch(state.epochs, position.sequence)[0] == position.epoch
        return is_in_log and max(position.sequence, position.complete_to) >= state.forgotten

    def renew_lease(self, request: int, now_s: float) -> list[Effect]:
        """Get one lease, and stay quiescent afterwards. The reply follows when this owner has it."""
        if not self.is_owner:
            return [ClientReply(request, "refused")]
        self._pending.append(_PendingRequest(0, request, now_s, None, is_write=False))
        return self._settle(now_s)

    def leave(self, now_s: float) -> list[Effect]:
        """Let the other replicas go on without this one. As the owner, it accepts no writes from now on."""
        self.is_leaving = True
        self.quiescent_until_s = -math.inf
        self.state.acknowledged = self._acknowledged
        return [] if self.is_owner else self._pull(now_s)

    def is_quiescent(self, now_s: float) -> bool:
        """Return whether `tick` may be left out now."""
        record = self.state.record
        if record is None or self.quiescent_until_s == math.inf:
            return True
        if now_s >= self.quiescent_until_s or self.is_leaving:
            return False
        if self.is_owner:
            return all(self._is_announced(other, now_s) for other in self._others)
        return self._is_announced(record.owner, now_s)

    def _is_announced(self, other: ReplicaId, now_s: float) -> bool:
        return now_s - self._announced_s(other) <= ANNOUNCED_S

    def tick(self, now_s: float) -> list[Effect]:
        """Do what is due: pull again, fail old requests, add and remove active replicas, purge old tombstones."""
        state = self.state
        if state.record is None:
            return []
        effects = self._fail_pending(lambda pending: now_s - pending.since_s > REQUEST_TIMEOUT_S)
        if not self.is_owner:
            return effects + self._retry_pull(now_s)
        effects += self._change_active(state.record, now_s)
        self._purge_tombstones(now_s)
        effects += self._wake_followers(now_s)
        effects += self._settle(now_s)
        if self._is_idle(now_s):
            # Tombstones are only purged in a tick.
            duration_s = QUIESCENCE_S if self._purged_to >= state.end else TOMBSTONE_RETENTION_S / 8
            self.quiescent_until_s = _compute_quiescence_end(now_s, duration_s)
        else:
            self.quiescent_until_s = -math.inf
        return effects

    def _purge_tombstones(self, now_s: float) -> None:
        """Remove the tombstones that are older than their retention, and that no live follower needs."""
        until = self._committed_before_retention(now_s)
        for follower, progress in self._followers.items():
            if progress.needs_tombstones_after is not None and self._silence_s(follower, now_s) < SILENCE_S:
                until = min(until, progress.needs_tombstones_after)
        if until > self._purged_to:
            self._purged_to = until
            self.state.forgotten = max(self.state.forgotten, self.rows.drop_tombstones(until))

    def _committed_before_retention(self, now_s: float) -> int:
        """Return what `committed` returned at least `TOMBSTONE_RETENTION_S` ago; 0 if this owner is younger."""
        samples = self._commit_samples
        if not samples or now_s - samples[-1].time_s >= TOMBSTONE_RETENTION_S / 8:
            samples.append(_CommitSample(now_s, self.committed()))
        while len(samples) > 1 and now_s - samples[1].time_s >= TOMBSTONE_RETENTION_S:
            samples.popleft()
        oldest = samples[0]
        return oldest.committed if now_s - oldest.time_s >= TOMBSTONE_RETENTION_S else 0

    def _wake_followers(self, now_s: float) -> list[Effect]:
        """Request overdue pulls. Active followers may be quiescent, if a page was lost or this owner is new."""
        if now_s - self._woken_s < PULL_AGAIN_S:
            return []
        overdue = [
            follower
            for follower in self._others - self._parked.keys()
            if self._is_announced(follower, now_s) and now_s - self._progress_of(follower).sent_s > PULL_AGAIN_S
        ]
        if overdue:
            self._woken_s = now_s
        return [Send(node, Wake(self.me, self.state.epoch)) for node, _ in sorted(overdue)]

    def _is_idle(self, now_s: float) -> bool:
        """Return whether this owner has no requests, its active followers are quiescent, and no other one copies."""
        if now_s - self.used_s < QUIESCE_AFTER_S or self._pending or self.state.admitted or not self.has_met:
            return False
        is_copying = any(
            now_s - progress.contact_s < SILENCE_S
            for follower, progress in self._followers.items()
            if follower != self.me and follower not in self._others
        )
        return not is_copying and all(self._progress_of(other).is_quiescent for other in self._others)

    def _change_active(self, record: PartitionRecord, now_s: float) -> list[Effect]:
        """Remove active replicas that are silent, or add one that has everything."""
        silent: set[ReplicaId] = set()
        if not self.state.admitted and not self.is_leaving:  # nodes that stop together all stay active
            silent = {other for other in record.active[1:] if self._silence_s(other, now_s) > SILENCE_S}
        needs_own_epoch = self.me not in self.met and self._others <= self.met
        if silent or needs_own_epoch:
            remaining = tuple(replica for replica in record.active if replica not in silent)
            if {self.me, *silent} <= self.met:
                proposed = record.change(active=remaining)
            else:
                proposed = record.leap(active=remaining)
            self._proposed_epochs.append(proposed.epoch)
            return [Propose(proposed)]
        if self._awaited and now_s < self.serves_after_s:
            return []
        return self._admit_follower(record, now_s)

    def _admit_follower(self, record: PartitionRecord, now_s: float) -> list[Effect]:
        """Propose a follower that has caught up as an active replica, or retry that proposal."""
        state = self.state
        if not state.admitted:
            follower = self._find_caught_up(record, now_s)
            if follower is None:
                return []
            # Stored before it is proposed: after a crash, this owner still waits for a replica that may be active now.
            state.admitted = (follower,)
        self._follow_record()
        return [Propose(record.change(active=record.active + state.admitted))]

    def _find_caught_up(self, record: PartitionRecord, now_s: float) -> ReplicaId | None:
        """Return a live follower that should be active, and has every write that may have been acknowledged."""
        epoch_start = self.state.epochs[-1][1] if self.state.epochs else 0
        needed = max(self.committed(), epoch_start)
        for follower, progress in self._followers.items():
            is_wanted = follower not in record.active and follower[0] in record.nodes
            has_everything = progress.stored is not None and progress.stored >= needed
            if is_wanted and has_everything and self._silence_s(follower, now_s) < SILENCE_S:
                return follower
        return None

    def _last_contact_s(self, follower: ReplicaId) -> float:
        """Return when a follower was last known to be alive. While it is quiescent, its announcements count."""
        progress = self._progress_of(follower)
        if progress.is_quiescent:
            return max(progress.contact_s, self._announced_s(follower))
        return progress.contact_s

    def _silence_s(self, follower: ReplicaId, now_s: float) -> float:
        return now_s - self._last_contact_s(follower)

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
            case Quiesce():
                return self._receive_quiesce(message, now_s)
            case Wake():
                return self._receive_wake(message, now_s)

    def is_confirmed_by(self, message: ReplicaMessage) -> bool:
        """Return whether a message only confirms that a follower has everything. Handling it changes no file."""
        if isinstance(message, Quiesce | Wake):
            return True
        if not isinstance(message, Pull) or not self.is_owner or message.epoch != self.state.epoch:
            return False
        has_everything = message.end == message.top == self.state.end and message.is_whole
        return has_everything and message.copying is None and not message.repair

    # -- followers -----------------------------------------------------------------------------------------------------

    def _retry_pull(self, now_s: float) -> list[Effect]:
        """Send the last pull again, if its response is overdue."""
        pulling = self._pulling
        if now_s - pulling.requested_s < pulling.timeout_s or self.is_quiescent(now_s):
            return []
        pulling.timeout_s = 2 * PULL_AGAIN_S
        return self._pull(now_s, is_retry=True)

    def _pull(self, now_s: float, *, is_retry: bool = False) -> list[Effect]:
        """Request the owner's changes. The request confirms everything up to `end`."""
        assert self.state.record is not None
        self.quiescent_until_s = -math.inf
        if self._has_moved and self._is_empty:  # the partition is on other nodes
            if not self._pending:
                self.quiescent_until_s = math.inf
            return []
        pulling = self._pulling
        pulling.request += 1
        pulling.retries = pulling.retries + 1 if is_retry else 0
        pulling.requested_s = now_s
        owner_node = self.state.record.owner[0]
        if owner_node == self.me[0]:  # the owner is an earlier file of this node
            return []
        return [Send(owner_node, self._create_pull(self.state.record))]

    def _create_pull(self, record: PartitionRecord) -> Pull:
        state = self.state
        pulling = self._pulling
        if pulling.rollback_to is None:
            end = state.end
            top = max(end, self.rows.top())
        else:
            end = top = min(state.end, pulling.rollback_to)
        if state.is_whole:
            complete_epoch = _find_epoch(state.epochs, end)[0]
            complete_to = end
        else:
            complete_epoch, complete_to = state.copied_at
        return Pull(
            follower=self.me,
            epoch=state.epoch,
            request=pulling.request,
            epochs=state.epochs,
            end=end,
            top=top,
            copying=state.copying,
            is_whole=state.is_whole,
            complete_epoch=complete_epoch,
            complete_to=complete_to,
            revision=-1 if state.is_older else record.revision,
            is_ahead=self.is_ahead,
            is_leaving=self.is_leaving,
            may_quiesce=not self._pending and not self.is_leaving,
            acknowledged=max(self._acknowledged, state.forgotten),
            last_restart=state.restarts[-1].id if state.restarts else 0,
            repair=pulling.rollback_keys,
            echo_s=pulling.echo_s,
        )

    def _is_awaited(self, response: Back | Merge | Quiesce) -> bool:
        """Return whether a message is the present owner's response to the last pull of this follower."""
        return response.request == self._pulling.request and response.epoch == self.state.epoch and not self.is_owner

    def _receive_quiesce(self, quiesce: Quiesce, now_s: float) -> list[Effect]:
        """Stop pulling."""
        if self._is_awaited(quiesce):
            self.quiescent_until_s = _compute_quiescence_end(now_s, QUIESCENCE_S)
            self._pulling.timeout_s = PULL_AGAIN_S
        return []

    def _receive_wake(self, wake: Wake, now_s: float) -> list[Effect]:
        """Pull again, if this follower is quiescent."""
        is_quiescent = now_s < self.quiescent_until_s and not self.is_owner and self.state.record is not None
        if not is_quiescent or wake.epoch != self.state.epoch or wake.owner[0] == self.me[0]:
            return []
        return self._pull(now_s)

    def _receive_back(self, back: Back, now_s: float) -> list[Effect]:
        """Prepare to roll back the changes that the owner does not have."""
        if not self._is_awaited(back):
            return []
        self._discard(back.same, back.save_after)
        return self._pull(now_s)

    def _receive_merge(self, merge: Merge, now_s: float) -> list[Effect]:
        """Offer the next rows to the owner. At the end, give up the changes that it has merged."""
        state = self.state
        if not self._is_awaited(merge) or state.record is None:
            return []
        self.rows.quarantine(row for key in merge.lost if (row := self.rows.get(key)) is not None)
        if merge.after is None:
            self._discard(merge.same if self.me in state.record.active else -1)  # an active one may become the owner
            return self._pull(now_s)
        self._pulling.requested_s = now_s + SILENCE_S  # a retry would begin the merge again
        self._pulling.retries = 0
        rows, is_last = _take_page(self.rows.page(merge.after, PAGE_ROWS + 1))
        offer = Offer(
            follower=self.me,
            request=merge.request,
            epoch=merge.epoch,
            same=merge.same,
            after=merge.after,
            until=None if is_last else rows[-1].key,
            top=max(state.end, self.rows.top()),
            rows=[(key, sequence, value if sequence > merge.same else None) for key, sequence, value in rows],
        )
        return [Send(state.record.owner[0], offer), *self._fail_pending()]

    def _receive_page(self, page: Page, now_s: float) -> list[Effect]:
        """Apply a page of the owner, and pull the next one."""
        state = self.state
        pulling = self._pulling
        oldest_request = pulling.request
        if page.rows:  # they may take longer than the timeout of a pull
            oldest_request -= pulling.retries
        if not oldest_request <= page.request <= pulling.request or page.epoch != state.epoch or self.is_owner:
            return []
        pulling.received_s = now_s
        pulling.timeout_s = PULL_AGAIN_S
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
        pulling = self._pulling
        if pulling.rollback_to is not None:
            state.forgotten = min(state.forgotten, pulling.rollback_to)
            state.acknowledged = self._acknowledged = min(self._acknowledged, pulling.rollback_to)
        self.rows.drop(pulling.rollback_keys)
        self.rows.put(Row(*row) for row in page.rows)
        self._advance_position(page)
        pulling.clear_rollback()
        pulling.echo_s = page.sent_s
        self.is_ahead = False
        self.is_current = True
        self._acknowledged = max(self._acknowledged, min(page.acknowledged, state.end))
        state.restarts = tuple(page.restarts)
        state.epochs = [(number, start) for number, start in page.epochs]
        state.forgotten = max(state.forgotten, page.forgotten)
        if page.is_whole:
            self.rows.drop_tombstones(page.forgotten)

    def _advance_position(self, page: Page) -> None:
        """Record how much of the owner's log this follower has after a page, and since when it is incomplete."""
        state = self.state
        rollback_to = self._pulling.rollback_to
        if state.copying == "":  # the first page of a copy
            state.copied_at = (page.epoch, page.log_end)
        elif state.copying is None and state.is_whole and not page.is_whole:  # the first of several pages of changes
            state.copied_at = (_find_epoch(state.epochs, state.end)[0], state.end)
        if rollback_to is not None and state.copied_at[1] > rollback_to:
            state.copied_at = (page.epoch, rollback_to)

        if state.copying is None:
            state.end = page.end
        elif page.copying is None:  # the copy is complete, and the changes since its beginning follow
            state.end = state.copied_at[1]
        else:
            state.end = 0
        state.copying = page.copying
        state.is_whole = page.is_whole

    def _finish_writes(self) -> list[Effect]:
        """Respond to the writes of a former owner: the next one has those that this replica need not roll back."""
        if self.state.copying is not None or not self.state.is_whole:
            return self._fail_pending()
        rollback_to = self._pulling.rollback_to
        end = self.state.end if rollback_to is None else rollback_to
        writes = self._pending
        self._pending = []
        return [
            ClientReply(write.request, "ok" if write.sequence <= end else "refused", write.result) for write in writes
        ]

    # -- the owner -----------------------------------------------------------------------------------------------------

    def _receive_pull(self, pull: Pull, now_s: float) -> list[Effect]:
        """Compare a follower's log with this one. If this one continues it, park the pull until there are changes."""
        state = self.state
        follower = pull.follower
        if pull.epoch > state.epoch:
            return [FetchRecord()]
        if not self.is_owner or pull.epoch != state.epoch:
            return []
        progress = self._track(follower)
        progress.is_quiescent = False
        progress.may_quiesce = pull.may_quiesce
        if self._has_lost_own_changes(pull):
            return [ReplaceFile()]

        same = _common_end(pull.epochs, pull.top, state.epochs, state.end)
        save_after = None
        if same < pull.top:  # the follower has changes that this owner lacks
            self.quiescent_until_s = -math.inf
            fate = self._decide_fate(pull, same)
            if self.me not in self.met or (fate == "merge" and pull.is_whole):
                return self._begin_merge(pull, same, now_s)
            if fate != "drop":
                save_after = same
        self._record_contact(pull, now_s)
        progress.needs_tombstones_after = self._find_complete_end(pull)
        if progress.needs_tombstones_after < state.forgotten:
            same = -1  # it has missed removals whose tombstones are gone, so it copies everything again
        if same < pull.top:
            return [Send(follower[0], Back(pull.request, state.epoch, same, save_after))]

        self.met.add(follower)
        assert state.record is not None
        if pull.is_whole and (follower in self._others or pull.revision >= state.record.revision):
            if progress.stored is None:  # followers are admitted in the order in which they became whole
                self._followers[follower] = self._followers.pop(follower)
            progress.stored = pull.end
            if pull.echo_s == progress.sent_s:  # any other time is from another owner, whose clock differs
                progress.confirmed_s = pull.echo_s
        self._parked[follower] = pull
        return self._settle(now_s)

    def _has_lost_own_changes(self, pull: Pull) -> bool:
        """Return whether a follower has got something from this owner, in this epoch, that the owner's file lacks."""
        their_start = next((start for epoch, start in pull.epochs if epoch == pull.epoch), None)
        if their_start is None:
            return False
        our_start = dict(self.state.epochs).get(pull.epoch, their_start)
        return pull.top > self.state.end or their_start != our_start

    def _decide_fate(self, pull: Pull, same: int) -> Fate:
        """Return what becomes of a follower's changes after `same`, which this owner lacks."""
        for follower, log in self._merged.items():
            if follower != pull.follower and _common_end(pull.epochs, pull.top, log.epochs, log.end) == pull.top:
                return "drop"  # another follower has brought the same changes
        acknowledged = pull.top if pull.is_ahead else pull.acknowledged
        restarts = restarts_after(pull.last_restart, self.state.restarts)
        return fate_after(same, self.state.epochs, restarts, acknowledged)

    def _begin_merge(self, pull: Pull, same: int, now_s: float) -> list[Effect]:
        """Request the changes of a follower after `same`, as soon as it is its turn."""
        follower = pull.follower
        self._track(follower).contact_s = now_s
        self._diverged[follower] = _Log(pull.epochs, pull.top)
        self.met.add(follower)
        if not self._may_merge(follower, now_s):
            return []
        return [Send(follower[0], Merge(pull.request, pull.epoch, same))]

    def _record_contact(self, pull: Pull, now_s: float) -> None:
        """Record that a follower is alive and has nothing to merge."""
        follower = pull.follower
        node = follower[0]
        self._diverged.pop(follower, None)
        if node in self._awaited:
            self._awaited.remove(node)
            if not self._awaited:
                self.serves_after_s = min(self.serves_after_s, now_s + LEASE_S)
        # A replica that leaves counts as silent. It still confirms changes until it is not active any more.
        self._track(follower).contact_s = now_s - SILENCE_S if pull.is_leaving else now_s
        if follower not in self._others:
            for former in self._others:
                if former[0] == node:  # its node is back with another file, so nobody waits for this one
                    self._track(former).contact_s = min(self._last_contact_s(former), now_s)

    def _find_complete_end(self, pull: Pull) -> int:
        """Return the number in this log up to which a follower misses no removal."""
        if pull.copying == "":  # it has no rows yet
            return self.state.end
        later_starts = (start for epoch, start in self.state.epochs if epoch > pull.complete_epoch)
        return min([pull.complete_to, *later_starts])

    def _may_merge(self, follower: ReplicaId, now_s: float) -> bool:
        """Return whether it is the turn of a follower. The longest log comes first, because it has the last values."""
        missing_nodes = self._awaited - {node for node, _ in self._diverged}
        if self.me not in self.met or (missing_nodes and now_s < self.serves_after_s):
            return False
        alive = (replica for replica in self._diverged if self._silence_s(replica, now_s) < 2 * SILENCE_S)
        return follower == max(alive, key=lambda replica: (self._diverged[replica].end, replica))

    def _receive_offer(self, offer: Offer, now_s: float) -> list[Effect]:
        """Merge one page of a follower's rows, and request the next one."""
        state = self.state
        follower = offer.follower
        if not self.is_owner or offer.epoch != state.epoch or follower not in self._diverged:
            return []
        self._track(follower).contact_s = now_s
        own_rows, is_last = _take_page(self.rows.page(offer.after, PAGE_ROWS + 1))
        # Both sides have read one page. They can be compared up to the end of the shorter one.
        own_until = None if is_last else own_rows[-1].key
        until = min((key for key in (offer.until, own_until) if key is not None), default=None)
        ours = _index_rows(own_rows, until)
        theirs = _index_rows(map(Row._make, offer.rows), until)
        state.end = max(state.end, offer.top)  # clients may know these numbers
        conflicts = self._merge_rows(ours, theirs, offer.same)
        state.acknowledged = self._acknowledged = state.end  # the follower gives them up, so no failover may undo them
        if until is None:
            self._merged[follower] = self._diverged[follower]
        merge = Merge(offer.request, offer.epoch, offer.same, until, conflicts)
        return [Send(follower[0], merge), *self._settle(now_s)]

    def _merge_rows(self, ours: Mapping[str, Row], theirs: Mapping[str, Row], same: int) -> list[str]:
        """Write what only a follower has changed after `same`. Return the keys that both have changed differently."""
        state = self.state
        merged: list[Row] = []
        conflicts: list[str] = []
        for key in sorted({*ours, *theirs}):
            our_row = ours.get(key)
            their_row = theirs.get(key)
            our_value = our_row.value if our_row is not None else None
            if their_row is None:  # if it had the row, it has removed it and purged the tombstone
                their_value = None
                has_changed = our_value is not None
            else:
                their_value = their_row.value
                has_changed = their_row.sequence > same
            if not has_changed:
                continue
            # Also the removal of a key that is not here, because a third replica may still bring the key.
            if our_row is None or our_row.sequence <= same:
                state.end = max(state.end, self._numbers_after) + 1
                merged.append(Row(key, state.end, their_value))
            elif their_row is not None and their_value != our_value:
                conflicts.append(key)
        self.rows.put(merged)
        return conflicts

    def _settle(self, now_s: float) -> list[Effect]:
        """Respond to the requests that every active replica has confirmed, and to the pulls that need a response."""
        effects = self._acknowledge_pending(now_s)
        is_unused = not self._pending and now_s - self.used_s >= QUIESCE_AFTER_S
        for pull in tuple(self._parked.values()):
            if response := self._respond_to_pull(pull, now_s, is_unused=is_unused):
                effects.append(response)
        if now_s < self.quiescent_until_s and not self._is_idle(now_s):
            self.quiescent_until_s = -math.inf
        return effects

    def _acknowledge_pending(self, now_s: float) -> list[Effect]:
        """Respond to the requests whose changes every active replica has. A read also needs the lease."""
        committed = self.committed()
        has_lease = self.lease_until_s() >= now_s
        self._acknowledged = max(self._acknowledged, committed)
        replies: list[Effect] = []
        remaining = []
        for pending in self._pending:
            if pending.sequence <= committed and (pending.is_write or has_lease):
                replies.append(ClientReply(pending.request, "ok", pending.result))
            else:
                remaining.append(pending)
        self._pending = remaining
        return replies

    def _respond_to_pull(self, pull: Pull, now_s: float, *, is_unused: bool) -> Send | None:
        """Return changes, the permission to quiesce, or an empty page that renews the lease; None if nothing is due."""
        follower = pull.follower
        is_active = follower in self._others
        if not is_active and not self._window.admits(follower, id(self), (pull.end, pull.copying), now_s):
            return None
        if pull.end < self.state.end or pull.copying is not None or pull.repair:
            return self._send_page(follower, now_s)
        progress = self._track(follower)
        if is_unused and self._can_quiesce(follower, now_s):
            if progress.is_quiescent:
                return None
            progress.is_quiescent = True
            return Send(follower[0], Quiesce(pull.request, self.state.epoch))
        # One that is not active may lack the present record, and confirms nothing until it has it.
        last_page_s = progress.confirmed_s if is_active else progress.sent_s
        if now_s - last_page_s > LEASE_S / 3:
            return self._send_page(follower, now_s)
        return None

    def _can_quiesce(self, follower: ReplicaId, now_s: float) -> bool:
        progress = self._progress_of(follower)
        has_everything = follower in self._others and progress.stored == self.state.end
        return has_everything and progress.may_quiesce and self._is_announced(follower, now_s)

    def _send_page(self, follower: ReplicaId, now_s: float) -> Send:
        """Respond to the parked pull of a follower with the next rows that it lacks."""
        state = self.state
        pull = self._parked.pop(follower)
        progress = self._track(follower)
        progress.contact_s = self._last_contact_s(follower)
        progress.is_quiescent = False
        progress.sent_s = now_s
        copying = None
        if pull.copying is not None:  # a first copy goes by key, which is quicker to write
            rows, is_last = _take_page(self.rows.page(pull.copying, PAGE_ROWS + 1))
            if not is_last:
                copying = rows[-1].key
            end = 0
            is_whole = False
        elif follower in self._others:  # it gets everything in one page, so that it never has half a transaction
            rows = [*self.rows.after(pull.end, -1)]
            end = state.end
            is_whole = True
        else:
            rows, is_whole = _take_page(self.rows.after(pull.end, PAGE_ROWS + 1))
            end = state.end if is_whole else rows[-1].sequence
        rows += [row for key in pull.repair if (row := self.rows.get(key)) is not None]
        if follower not in self._others:
            self._window.add(follower, id(self), (pull.end, pull.copying), sum(map(_measure_row, rows)), now_s)
        page = Page(
            request=pull.request,
            epoch=state.epoch,
            rows=rows,
            end=end,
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
        alive: returns whether a node is up and has this file.
        met: returns whether it has been up since the leader started.
    """
    owner = record.owner
    active = record.active
    if not alive(owner):
        candidates = [replica for replica in active[1:] if alive(replica)]
        if candidates:
            successor = candidates[0]
            active = (successor, *(replica for replica in active if replica != successor))
            if met(owner):
                return record.change(epoch=record.epoch + 1, active=active)
            return record.leap(active=active)
    wanted = tuple(replica for replica in active if replica[0] in record.nodes)
    if len(wanted) == len(record.nodes) < len(active) and alive(wanted[0]):
        epoch = record.epoch if wanted[0] == owner else record.epoch + 1
        return record.change(epoch=epoch, active=wanted)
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
    others = tuple(replica for replica in record.active if replica[0] != node)
    if others == record.active:
        return record
    active = others or ((node, file),)
    if active[0] == record.owner:
        return record.change(active=active)
    return record.leap(active=active)


def _take_page(rows: Iterable[Row]) -> tuple[list[Row], bool]:
    """Return the rows of one page, and whether these are all. A page has at least one row, however large."""
    page = list[Row]()
    size = 0
    for row in rows:
        if len(page) >= PAGE_ROWS or size >= PAGE_BYTES_MAX:
            return page, False
        page.append(row)
        size += _measure_row(row)
    return page, True


def _index_rows(rows: Iterable[Row], until: str | None) -> dict[str, Row]:
    """Return rows by their keys, up to a key; all for None."""
    return {row.key: row for row in rows if until is None or row.key <= until}


def _measure_row(row: Row) -> int:
    return len(row.key) + len(row.value or "")


def _compute_quiescence_end(now_s: float, duration_s: float) -> float:
    """Return a time that is the same for all partitions, so that they share transactions and messages then."""
    return (now_s // duration_s + 1) * duration_s


def _find_epoch(epochs: Iterable[Sequence[int]], sequence: int) -> tuple[int, int]:
    """Return the epoch of a change, and the number after which that epoch began."""
    return max(((epoch, start) for epoch, start in epochs if start < sequence), default=(0, 0))


def _common_end(
    first: Iterable[Sequence[int]], first_end: int, second: Iterable[Sequence[int]], second_end: int
) -> int:
    """Return the last number up to which two logs are the same."""
    first = list(first)
    second = list(second)
    at = min(first_end, second_end)
    while at > 0:
        one = _find_epoch(first, at)
        other = _find_epoch(second, at)
        if one[0] == other[0]:
            return at
        at = min(at - 1, max(one, other)[1])
    return 0
