"""Cluster backend with external NATS servers. Their JetStream has the cluster metadata from the founding on."""

from __future__ import annotations

import json
import logging
from collections.abc import Collection, Sequence
from contextlib import suppress

from app_framework.cluster.backends.interface import ClusterBackend, QuorumStore
from app_framework.cluster.errors import JetStreamMissingError, NoQuorumError, UnstableError
from app_framework.cluster.identity import NodeIdentity, StoreKind
from app_framework.cluster.state.voters import Observation
from app_framework.cluster.store.jetstream import JetStreamConsensusStore
from app_framework.errors import FrameworkError
from app_framework.messaging.connection import NatsConnection, server_info
from app_framework.messaging.defaults import NATS_CONNECT_TIMEOUT_S
from app_framework.messaging.denials import describe_denials
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.nats_bus import NatsBus
from app_framework.messaging.nats_source import ExternalNats
from app_framework.messaging.server_binary import MINIMUM_VERSION

_logger = logging.getLogger("app_framework.cluster.external_backend")

STATUS = "af.jetstream.status"
"""The subject under which an account can import `$SYS.REQ.SERVER.PING.JSZ`."""
STATUS_S = 2.0
REPLICAS = (3, 1)
"""Numbers of copies to try: three, or one if the servers cannot have three."""


class ExternalBackend(ClusterBackend):
    """The connection of one node to external servers.

    Several clusters may share the servers, because each has its own subjects and its own stream.

    Args:
        connection: the addresses and the credentials.
    """

    quorum_place: StoreKind = "jetstream"
    starts_with_quorum = True
    manages_servers = False

    def __init__(self, connection: NatsConnection, connect_timeout_s: float = NATS_CONNECT_TIMEOUT_S) -> None:
        self._connection = connection
        self._connect_timeout_s = connect_timeout_s
        self._cluster_uid = ""

    def connection(self) -> NatsConnection:
        """Return the address and credentials for other connections of this process."""
        return self._connection

    @property
    def denials(self) -> str:
        """The permissions that the servers deny. It is empty if none is known."""
        return describe_denials(self._messenger.bus) if self._messenger is not None else ""

    async def enter(self, identity: NodeIdentity, routes: Sequence[str]) -> NodeIdentity:
        """Connect to the servers."""
        if self._messenger is None:
            servers = ExternalNats(self._connection, minimum=MINIMUM_VERSION, timeout_s=self._connect_timeout_s)
            await servers.connection()  # checks login and versions
            bus = await NatsBus.connect(
                self._connection, name=f"{identity.name}-cluster", timeout_s=self._connect_timeout_s
            )
            self._messenger = Messenger(bus)
            await self._check_sync(self._messenger)
        self._cluster_uid = identity.cluster_uid
        return identity

    @staticmethod
    async def _check_sync(messenger: Messenger) -> None:
        """Log a warning if a server says that it writes metadata to its disk later than it acknowledges them."""
        with suppress(FrameworkError, ValueError, LookupError, TypeError):  # most servers do not respond
            response = json.loads((await messenger.request(STATUS, timeout_s=STATUS_S)).data)
            config = response["data"]["config"]
            if not config.get("sync_always"):
                _logger.warning(
                    "NATS server %s writes to its disk every %g s only. A power failure can lose those decisions."
                    " Set `sync_interval: always` in the section `jetstream` of its configuration",
                    response["server"]["name"],
                    config["sync_interval"] / 1e9,
                )

    def quorum_store(self, identity: NodeIdentity) -> QuorumStore:
        """Return the stream of the cluster."""
        return JetStreamConsensusStore(
            self.messenger,
            stream=f"af_{identity.cluster_uid[:16]}",
            prefix=f"af.{identity.cluster_uid[:16]}.store",
        )

    async def observe(self, servers: Collection[str]) -> Observation:
        """Return the copies of the stream."""
        store = self.quorum_store(NodeIdentity("", "", cluster_uid=self._cluster_uid))
        info = await store.info()  # type: ignore[attr-defined]
        return Observation(info.group, info.group, info.replicas, info.leader)

    async def found(self, identity: NodeIdentity) -> QuorumStore:
        """Create the stream of a new cluster, with as many copies as the servers allow.

        Raises:
            JetStreamMissingError: the servers have no JetStream.
        """
        store = self.quorum_store(identity)
        failure: FrameworkError | None = None
        for replicas in REPLICAS:
            try:
                await store.create_stream(replicas, 1)
            except (UnstableError, NoQuorumError) as error:
                failure = error
            else:
                if replicas == 1:
                    _logger.warning(
                        "the NATS servers keep one copy of the decisions, which are lost with its disk. Three servers "
                        "keep three"
                    )
                return store
        servers = self._connection.servers
        if self.denials:
            raise JetStreamMissingError(servers, self.denials)
        if isinstance(failure, UnstableError):
            raise JetStreamMissingError(servers, f"they refuse the stream: {failure.reason}")
        if (await server_info(servers[0], login=self._connection)).jetstream:
            raise JetStreamMissingError(servers, f"their JetStream does not respond: {failure}")
        raise JetStreamMissingError(servers) from failure

    async def close(self) -> None:
        """Close the connection."""
        if self._messenger is not None:
            await self._messenger.close()
            self._messenger = None
