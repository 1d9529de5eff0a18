"""State machine of the leader election: when a node takes, renews and loses the leadership. All functions are pure.

Safety does not depend on this machine. Taking the leadership and every decision are compare-and-sets of one document,
so the machine only decides how long a node waits.

A voter takes the leadership at once if it was given up, or if the registry names this node as the leader although it
does not lead. It takes it after `suspect_s` without a heartbeat of the leader if the leader's route does not respond
either and a renewal of the lease is overdue. It takes it after `ttl_s` without a renewal of the lease in any case.

Before a node takes the leadership, it reads the registry again. So a node that was paused or cut off does not judge the
leader by what it saw before. And while the store does not respond, nobody can renew the lease, so that does not count.

Clocks are never compared. A lease is over when its entry has not changed for that long on this node's own monotonic
clock.

>>> state = ElectionState("b", "p1")
>>> state, effects = step(state, RegistryRead(term=3, holder="a", nonce="p0", sequence=7, rank=0), now_s=100.0)
>>> state.state, effects
('FOLLOWER', ())
>>> state, effects = step(state, Tick(), now_s=103.5)
>>> effects
(ProbeLeader(node='a'),)
>>> state, effects = step(state, ProbeFinished("a", reachable=False), now_s=103.6)
>>> effects
(TakeLease(reason='no heartbeat from a for 3.6 s, and it cannot be reached'),)
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from app_framework.cluster import defaults
from app_framework.cluster.state.view import NodeState


@dataclass(frozen=True, slots=True)
class ElectionRules:
    """Times of the leader election."""

    # The time without a renewal after which a lease is over. It is longer than an election of JetStream (4 to 9 s).
    ttl_s: float = defaults.LEASE_S
    renew_s: float = 3.0  # the time between two renewals
    suspect_s: float = defaults.SUSPECT_S  # the time without a heartbeat after which the leader's route is probed
    stagger_s: float = 0.4  # how much longer each further voter waits than the one before it
    retry_s: float = 0.25  # the time between two attempts
    margin_s: float = 0.5  # how much earlier the leader considers its own lease over than the other nodes do

    @property
    def overdue_s(self) -> float:
        """The time without a renewal after which one is overdue."""
        return self.renew_s + self.margin_s


@dataclass(frozen=True, slots=True)
class RegistryRead:
    """The registry as it was just read."""

    term: int  # the term of the registry
    holder: str | None  # the leader; None if the leadership was given up
    nonce: str  # the id of the leader's process
    sequence: int  # the number of the renewal of its lease
    rank: int | None  # the position of this node among those that may lead, 0 for the first; None if it may not
    successor: str | None = None  # the node that should take a leadership that was given up
    member: bool = True  # whether this node is a member


@dataclass(frozen=True, slots=True)
class LeaderReported:
    """A node that leads in a term sent a heartbeat."""

    node: str
    term: int


@dataclass(frozen=True, slots=True)
class NodeStopped:
    """A node announced that it stops."""

    node: str


@dataclass(frozen=True, slots=True)
class ProbeFinished:
    """The route of a node responded or did not respond."""

    node: str
    reachable: bool


@dataclass(frozen=True, slots=True)
class LeaseConfirmed:
    """The store confirmed the compare-and-set, sent at `sent_s`, that takes or renews the leadership."""

    term: int
    sequence: int
    sent_s: float


@dataclass(frozen=True, slots=True)
class LeaseFailed:
    """An attempt to take or renew the leadership failed."""

    conflict: bool = False  # whether another node wrote first; otherwise the store did not respond


@dataclass(frozen=True, slots=True)
class Tick:
    """Time has passed."""


Event = RegistryRead | LeaderReported | NodeStopped | ProbeFinished | LeaseConfirmed | LeaseFailed | Tick


@dataclass(frozen=True, slots=True)
class ProbeLeader:
    """Check whether the route of the leader's messenger responds."""

    node: str


@dataclass(frozen=True, slots=True)
class TakeLease:
    """Try to take the leadership."""

    reason: str


@dataclass(frozen=True, slots=True)
class RenewLease:
    """Renew the lease."""


@dataclass(frozen=True, slots=True)
class StartLeading:
    """This node leads from now on."""

    term: int


@dataclass(frozen=True, slots=True)
class StopLeading:
    """This node no longer leads."""

    reason: str


Effect = ProbeLeader | TakeLease | RenewLease | StartLeading | StopLeading


@dataclass(frozen=True, slots=True)
class ElectionState:
    """The state of the election at one node."""

    me: str  # this node
    nonce: str  # the id of its process
    rules: ElectionRules = ElectionRules()  # the times of the election
    state: NodeState = "PASSIVE"
    term: int = 0
    holder: str | None = None
    holder_nonce: str = ""
    sequence: int = -1
    rank: int | None = None
    successor: str | None = None
    changed_s: float = 0.0
    received_s: float = 0.0
    confirmed_s: float = 0.0  # the time at which this node sent the last write of its lease that was confirmed
    tried_s: float = -1e9
    probed_s: float = -1e9
    busy: bool = False
    leaders_seen: int = 0
    led_term: int = 0  # the last term in which this process led
    reason: str = ""  # the reason of the last attempt to take the leadership
    store_away_s: float = -1e9  # the last time at which the store did not respond

    @property
    def leads(self) -> bool:
        """True if this node leads."""
        return self.state == "LEADER"

    @property
    def valid_until_s(self) -> float:
        """The time at which this node considers its own lease over."""
        return self.confirmed_s + self.rules.ttl_s - self.rules.margin_s

    def leader(self, now_s: float) -> str | None:
        """Return the leader that this node knows; None if the lease is over."""
        if self.state == "LEADER":
            return self.me
        if self.holder is None or self.holder == self.me:
            return None
        alive_s = max(self.changed_s, self.received_s)
        return self.holder if now_s - alive_s < self.rules.ttl_s else None


def step(state: ElectionState, event: Event, now_s: float) -> tuple[ElectionState, tuple[Effect, ...]]:
    """Return the state after an event, and the actions that follow."""
    match event:
        case Tick():
            return _tick(state, now_s)
        case RegistryRead():
            return _observe(state, event, now_s)
        case LeaderReported(node=node, term=term):
            if node == state.holder and term >= state.term:
                state = replace(state, received_s=now_s)
                if state.state == "CANDIDATE" and not state.busy:
                    state = replace(state, state="FOLLOWER")
            return state, ()
        case NodeStopped(node=node):
            if node == state.holder and not state.leads:
                over_s = now_s - state.rules.ttl_s
                state = replace(state, received_s=over_s, changed_s=over_s)
            return state, ()
        case ProbeFinished(node=node, reachable=reachable):
            if reachable or node != state.holder or state.rank is None or not _may_try(state, now_s):
                return state, ()
            silent_s = now_s - state.received_s
            if silent_s < state.rules.suspect_s or now_s - state.changed_s < state.rules.overdue_s:
                return state, ()  # a leader that renews its lease lives, and only the link to it is broken
            return _take(state, now_s, f"no heartbeat from {node} for {silent_s:.1f} s, and it cannot be reached")
        case LeaseConfirmed():
            return _confirm(state, event, now_s)
        case LeaseFailed(conflict=conflict):
            # After a conflict the registry is read again, and its content decides.
            if conflict:
                return replace(state, busy=False, tried_s=now_s - state.rules.retry_s), ()
            return replace(state, busy=False, tried_s=now_s, store_away_s=now_s), ()


def _observe(state: ElectionState, seen: RegistryRead, now_s: float) -> tuple[ElectionState, tuple[Effect, ...]]:
    before = state
    if seen.term < state.term or (seen.term == state.term and seen.sequence < state.sequence and seen.holder):
        return state, ()  # an older copy
    moved = (seen.term, seen.holder, seen.nonce) != (state.term, state.holder, state.holder_nonce)
    renewed = moved or seen.sequence != state.sequence
    mine = seen.holder == state.me and seen.nonce == state.nonce
    state = replace(
        state,
        term=seen.term,
        holder=seen.holder,
        holder_nonce=seen.nonce,
        sequence=seen.sequence,
        rank=seen.rank,
        successor=seen.successor,
        changed_s=now_s if renewed else state.changed_s,
        received_s=now_s if moved else state.received_s,
        leaders_seen=state.leaders_seen + (moved and seen.holder is not None),
    )
    effects: list[Effect] = []
    if before.leads and not mine:
        effects.append(
            StopLeading(
                f"{seen.holder} leads in term {seen.term}" if seen.holder else "the previous leader stepped down"
            )
        )
    if not seen.member:
        return replace(state, state="PASSIVE", busy=False), tuple(effects)
    if not mine:
        waiting = seen.holder is None or seen.holder == state.me
        state = replace(state, state="CANDIDATE" if waiting and seen.rank is not None else "FOLLOWER")
    elif state.state == "PASSIVE":
        state = replace(state, state="CANDIDATE")
    return state, tuple(effects)


def _confirm(state: ElectionState, got: LeaseConfirmed, now_s: float) -> tuple[ElectionState, tuple[Effect, ...]]:
    new = not state.leads
    state = replace(
        state,
        state="LEADER",
        term=got.term,
        holder=state.me,
        holder_nonce=state.nonce,
        sequence=got.sequence,
        changed_s=now_s,
        received_s=now_s,
        confirmed_s=got.sent_s,
        busy=False,
        led_term=got.term,
    )
    return state, ((StartLeading(got.term),) if new else ())


def _tick(state: ElectionState, now_s: float) -> tuple[ElectionState, tuple[Effect, ...]]:
    rules = state.rules
    if state.state == "PASSIVE":
        return state, ()
    if state.leads:
        if now_s >= state.valid_until_s:
            lost = replace(state, state="CANDIDATE", busy=False)
            return lost, (StopLeading(f"the lease could not be renewed for {rules.ttl_s - rules.margin_s:g} s"),)
        tried_s = now_s - state.tried_s
        # A renewal whose response was lost changes the registry, but does not extend the lease of the leader.
        renewed_s = now_s - state.confirmed_s
        if not state.busy and tried_s >= (rules.retry_s if renewed_s >= rules.renew_s else rules.renew_s):
            return replace(state, busy=True, tried_s=now_s), (RenewLease(),)
        return state, ()
    if state.rank is None:
        return state, ()
    return _decide_candidacy(state, state.rank, now_s)


def _decide_candidacy(state: ElectionState, rank: int, now_s: float) -> tuple[ElectionState, tuple[Effect, ...]]:
    """Decide whether a voter that does not lead should take the leadership now."""
    rules = state.rules
    if not _may_try(state, now_s):
        return state, ()
    stagger_s = rank * rules.stagger_s
    if state.holder == state.me:
        return _take(state, now_s, _explain_retaking(state))
    if state.holder is None:
        first = state.successor in (state.me, None)
        if now_s - state.changed_s >= (0 if first else rules.suspect_s + stagger_s):
            given_back = "the previous leader stepped down"
            recovered = given_back if state.successor else "the cluster was recovered from the copy of this node"
            return _take(state, now_s, recovered if state.term else "the cluster is new")
        return state, ()
    is_over = now_s - state.changed_s >= rules.ttl_s + stagger_s
    if is_over and now_s - state.store_away_s >= rules.overdue_s:
        return _take(state, now_s, f"{state.holder} has not renewed its lease for {now_s - state.changed_s:.1f} s")
    suspicious = now_s - state.received_s >= rules.suspect_s + stagger_s
    if suspicious and now_s - state.probed_s >= 2 * rules.retry_s:
        return replace(state, probed_s=now_s), (ProbeLeader(state.holder),)
    return state, ()


def _explain_retaking(state: ElectionState) -> str:
    """Return why a node takes a leadership that the registry says it has."""
    if state.holder_nonce != state.nonce:
        return "this node was the leader before it restarted"
    if state.term == state.led_term:
        return "this node was the leader and could not renew its lease in time"
    return state.reason  # an earlier attempt has taken it, and the response was lost


def _may_try(state: ElectionState, now_s: float) -> bool:
    return not state.busy and not state.leads and now_s - state.tried_s >= state.rules.retry_s


def _take(state: ElectionState, now_s: float, reason: str) -> tuple[ElectionState, tuple[Effect, ...]]:
    return replace(state, state="CANDIDATE", busy=True, tried_s=now_s, reason=reason), (TakeLease(reason),)
