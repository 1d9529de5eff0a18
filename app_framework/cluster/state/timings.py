"""Times and sizes of a cluster."""

from __future__ import annotations

from dataclasses import dataclass, field

from app_framework.cluster import defaults
from app_framework.cluster.state.election_state import ElectionRules
from app_framework.cluster.state.supervisor import SupervisorRules


@dataclass(frozen=True, slots=True)
class ClusterRules:
    """Times and sizes of a cluster. Tests use small ones."""

    pulse_s: float = defaults.HEARTBEAT_S  # the time between two heartbeats
    tick_s: float = 0.2  # the time between two checks of the leader's lease
    leader: ElectionRules = field(default=ElectionRules())  # the times of the leader election
    # The times after which the leader changes the state of a node.
    supervisor: SupervisorRules = field(default=SupervisorRules())
    voters_max: int = defaults.VOTERS_MAX  # the most nodes that vote: 3 or 5
    command_timeout_s: float = (
        defaults.COMMAND_TIMEOUT_S
    )  # how long an operation may wait for the leader and for the majority
    join_timeout_s: float = defaults.JOIN_TIMEOUT_S  # how long a start waits for the node to become ACTIVE
