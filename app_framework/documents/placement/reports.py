"""Reports of the nodes on their replicas, from which the supervisor decides."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass

from app_framework.documents.model.change_vector import ChangeVector
from app_framework.messaging.messenger import Messenger
from app_framework.storage.subjects import subject_of

TIMEOUT_S = 2.0


@dataclass(frozen=True, slots=True)
class ReplicaReport:
    """The state of one replica."""

    log: str  # the log id of its file
    known: ChangeVector  # every change that it has
    is_indexed: bool = True  # whether its indexes are complete
    failure: str = ""  # why it does not accept changes; empty if it does
    failing_s: float = 0.0  # for how long it has not accepted any


@dataclass(frozen=True, slots=True)
class NodeReport:
    """The last report of a node."""

    received_s: float  # its time, on the clock of the supervisor
    replicas: Mapping[str, ReplicaReport]  # its replicas by the id of their database


async def request_report(messenger: Messenger, node: str) -> dict[str, ReplicaReport]:
    """Return the present replicas of a node by the id of their database.

    Raises:
        MessengerError: the node does not respond.
        RemoteError: it failed.
    """
    reply = await messenger.request(subject_of(node, "report"), timeout_s=TIMEOUT_S)
    return {
        id_: ReplicaReport(log, ChangeVector.parse(known), is_indexed, failure, failing_s)
        for id_, (log, known, is_indexed, failure, failing_s) in json.loads(reply.data).items()
    }


def report_bytes(replicas: Mapping[str, ReplicaReport]) -> bytes:
    """Return the report of a node as bytes."""
    return json.dumps({
        id_: [replica.log, str(replica.known), replica.is_indexed, replica.failure, replica.failing_s]
        for id_, replica in replicas.items()
    }).encode()  # fmt: skip
