"""Cluster backend with the node's own servers: each node runs a messenger server, and voters also a JetStream server.

The messenger server is not restarted while the cluster grows, so clients keep their connections. Its credentials come
from the cluster's key. When the node enters another cluster, it is restarted with that cluster's name.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from app_framework._internal.files.disk import MEGABYTE, diagnose_disk
from app_framework._internal.system.terminal import quote_argument
from app_framework.cluster.backends.interface import ClusterBackend, QuorumStore
from app_framework.cluster.backends.servers import ServerSet
from app_framework.cluster.backends.voter_files import VoterFiles, read_voter_files
from app_framework.cluster.errors import NoQuorumError, UnstableError, brief
from app_framework.cluster.identity import NodeIdentity, OwnServer, StoreKind
from app_framework.cluster.state.view import STOPPED_VOTER
from app_framework.cluster.state.voters import Observation
from app_framework.cluster.store.jetstream import JetStreamConsensusStore
from app_framework.cluster.store.jetstream_api import group_members, peer_id
from app_framework.cluster.store.snapshot import Snapshot
from app_framework.errors import FrameworkError
from app_framework.messaging.connection import NatsConnection
from app_framework.messaging.credentials import NatsCredentials
from app_framework.messaging.defaults import NATS_START_TIMEOUT_S
from app_framework.messaging.errors import (
    DeadlineExceededError,
    DisconnectedError,
    MessengerError,
    NatsServerError,
    NoRespondersError,
)
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.nats_bus import NatsBus
from app_framework.security.node_certificate import NodeCertificate

_logger = logging.getLogger("app_framework.cluster.embedded_backend")

ADMIN_TIMEOUT_S = 2.0
PROBE_TIMEOUT_S = 0.5
REMOVE_TIMEOUT_S = 0.5
REMOVE_ATTEMPTS = 8
ROOM_BYTES = 16 * MEGABYTE
"""The room that a voting server needs to start again after its disk was full."""
MEND_INTERVAL_S = 10.0
"""The shortest time between two such starts, after which the server has had the time to write something."""
FAILED_WRITES = ("JetStream not enabled", "write error", "not running")
"""Parts of what a server reports when it has stopped to vote because of a failed write. It needs a restart then."""
CORRUPT = "corrupt"
"""Part of what a server reports when it cannot read the files of a Raft group."""
UNKNOWN = "its health is not known"


class EmbeddedBackend(ClusterBackend):
    """The servers that this node runs, and its connection to them.

    Args:
        directory: the parent of the servers' folders.
        binary: the nats-server program.
        host: the address on which the servers listen.
        advertise: the host under which other nodes reach them; `host` if not given.
        certificate: the certificate of this node for the others; None for connections in plain.
        start_timeout_s: the time for the start of a server.
        stream_bytes: the room that voting servers have for the streams of the application.
    """

    quorum_place: StoreKind = "jetstream"

    def __init__(
        self,
        directory: Path,
        binary: Path,
        host: str = "127.0.0.1",
        advertise: str = "",
        certificate: NodeCertificate | None = None,
        start_timeout_s: float = NATS_START_TIMEOUT_S,
        stream_bytes: int = 0,
    ) -> None:
        self._stream_bytes = stream_bytes
        self._directory = directory
        self._binary = binary
        self._host = host
        self._advertise = advertise or host
        self._start_timeout_s = start_timeout_s
        self._tls = certificate.files if certificate is not None else None
        if certificate is not None:
            certificate.on_renewed(self._use_new_certificate)
        self._servers: ServerSet | None = None
        self._damages: dict[str, str] = {}
        """The damage of each server that stays stopped, by its name."""
        self._waiting: dict[str, VoterFiles] = {}
        """The servers that are empty or may have lost entries. They wait until the others decide without them."""
        self._fetching: set[str] = set()
        self._bus: NatsBus | None = None
        self._system: Messenger | None = None
        self._cluster = ""
        self._changing = asyncio.Lock()
        self._mended_s: dict[str, float] = {}

    @property
    def route(self) -> str:
        """Address ``host:port`` of this node's messenger server."""
        return self._servers.route("messenger") if self._servers else ""

    def connection(self) -> NatsConnection:
        """Return the address and credentials for other connections of this process."""
        assert self._servers is not None, "the cluster backend was not entered"
        return self._servers["messenger"].connection()

    async def enter(self, identity: NodeIdentity, routes: Sequence[str]) -> NodeIdentity:
        """Run the messenger server of the identity's cluster and connect to it."""
        if self._servers is None:
            self._servers = ServerSet(
                self._directory,
                self._binary,
                self._host,
                self._advertise,
                identity.ports,
                self._tls,
                self._start_timeout_s,
                self._stream_bytes,
            )
        elif self._cluster != identity.cluster_uid:
            await self._leave()
        self._cluster = identity.cluster_uid
        server = await self._servers.run(
            "messenger",
            f"m-{identity.uid}",
            cluster=f"af-{identity.cluster_uid[:16]}",
            credentials=credentials(identity),
            routes=routes,
            jetstream=False,
        )
        if self._bus is None:
            self._bus = await NatsBus.connect(server.connection(), name=f"{identity.name}-cluster")
            self._messenger = Messenger(self._bus)
        else:
            await self._bus.move(server.connection())
        return replace(identity, ports=dict(self._servers.ports))

    async def check_stores(self, identity: NodeIdentity, known: Snapshot) -> Snapshot:
        """Read the stores of the voting servers. One that is only behind may start."""
        for folder in (self._directory / server.name for server in identity.servers):
            try:
                files = await read_voter_files(folder, self._binary)
            except (FrameworkError, OSError) as error:  # a node must start on a full disk, too
                _logger.warning("the files of voter %s could not be checked: %s", folder.name, brief(error))
                files = VoterFiles({}, 0)
            if files.count_lost(known.entries) or not any(folder.glob("store/*")):
                self._waiting[folder.name] = files  # two empty servers could found a group of their own
            else:
                known = known.after(files.changes.values())
        return known

    async def run_server(self, identity: NodeIdentity, server: OwnServer) -> tuple[NodeIdentity, str]:
        """Run a voting server beside the messenger server, unless its store is damaged or in doubt."""
        servers = self._running()
        sibling = "witness" if server.kind == "voter" else "voter"
        routes = [servers.route("messenger"), *server.routes]
        if not server.routes:
            routes.append(servers.route(sibling))  # the founding pair: each server knows the route of the other
        async with self._changing:
            try:
                await servers.run(
                    server.kind,
                    server.name,
                    cluster=f"af-{identity.cluster_uid[:16]}",
                    credentials=credentials(identity),
                    routes=routes,
                    jetstream=True,
                    is_suspended=server.name in self._waiting or server.name in self._damages,
                )
            except NatsServerError as error:
                if CORRUPT not in error.reason:
                    raise
                self._damages[server.name] = error.reason
        return replace(identity, ports=dict(servers.ports)), servers.route(server.kind)

    async def mend_servers(self, names: Collection[str]) -> str:
        """Restart the voting servers that a failed write has stopped, and stop the damaged ones.

        They have no vote any more, so their restart takes none from a majority that still works.
        """
        servers = self._running()
        now_s = asyncio.get_running_loop().time()
        for slot, name in tuple(servers.names.items()):
            if name not in names or name in self._damages:
                continue
            if name in self._waiting:
                await self._start_if_complete(slot, name)
                continue
            if not (complaint := await self._read_complaint(slot)):
                self._fetching.discard(name)
            elif CORRUPT in complaint:
                self._damages[name] = complaint
                await servers.suspend(slot)
                continue
            if not any(sign in complaint for sign in FAILED_WRITES):
                continue
            if disk_error := await asyncio.to_thread(diagnose_disk, self._directory, ROOM_BYTES):
                return disk_error
            async with self._changing:
                if (
                    servers.names.get(slot) == name
                    and now_s - self._mended_s.get(name, -MEND_INTERVAL_S) >= MEND_INTERVAL_S
                ):
                    self._mended_s[name] = now_s
                    _logger.warning("the disk of voter %s accepts data again, so the server is restarted", name)
                    await servers.restart(slot)
        return next(filter(None, map(self._explain, servers.names.values())), "")

    async def _start_if_complete(self, slot: str, name: str) -> None:
        """Start a waiting server if the others have a majority, and it has lost nothing that still counts."""
        with contextlib.suppress(FrameworkError):
            lost = self._waiting[name].count_lost(await JetStreamConsensusStore(self.messenger).entries())
            async with self._changing:
                if lost:
                    self._damages[name] = f"it has lost {lost} of its entries"
                elif self._running().names.get(slot) == name:
                    await self._running().restart(slot)
                    self._fetching.add(name)
                self._waiting.pop(name, None)

    def _explain(self, name: str) -> str:
        """Return why the cluster cannot count on a server; empty if it can."""
        store = self._directory / name / "store"
        option = f"--data-dir {quote_argument(self._directory.parents[1])}"
        last_resort = f"If the others are gone for good, stop the node and run 'af cluster recover {option}'"
        if name in self._damages:
            return (
                f"{STOPPED_VOTER}: {store} is damaged ({brief(self._damages[name])}). Stop the node, run "
                f"'af cluster replace {option}', and start it again. {last_resort}"
            )
        if name in self._waiting:
            return f"{STOPPED_VOTER}: {store} is incomplete. It waits for a majority of the other nodes. {last_resort}"
        return f"{STOPPED_VOTER} yet: it is fetching the decisions" if name in self._fetching else ""

    def prune_routes(self, listed: Collection[str]) -> None:
        """Stop dialling removed servers."""
        self._running().prune_routes(listed)

    async def stop_voting(self) -> None:
        """Stop the voting servers, and keep their stores."""
        async with self._changing:
            for slot in ("voter", "witness"):
                await self._running().stop(slot)

    async def _read_complaint(self, slot: str) -> str:
        """Return why a voting server is not healthy. One that does not respond may just be starting."""
        if slot not in self._running():  # the leader has just removed it
            return UNKNOWN
        server = self._running()[slot]
        if not server.running and CORRUPT in server.reason:
            return server.reason
        with contextlib.suppress(FrameworkError):
            which = {"server_name": server.settings.name, "exact_match": True}
            health = (await self._ask_system("$SYS.REQ.SERVER.PING.HEALTHZ", which)).get("data", {})
            return str(health.get("error", ""))
        return UNKNOWN

    async def drop_servers(self, keep: Sequence[str]) -> None:
        """Stop the voting servers except these, and delete the folders of the stopped ones."""
        servers = self._running()
        async with self._changing:
            for slot, name in tuple(servers.names.items()):
                if slot != "messenger" and name not in keep:
                    await servers.stop(slot)
            servers.sweep()

    def quorum_store(self, identity: NodeIdentity) -> QuorumStore:
        """Return the stream of the voters."""
        return JetStreamConsensusStore(self.messenger)

    async def observe(self, servers: Collection[str]) -> Observation:
        """Request the state of the Raft groups from their leaders, which alone know the current members."""
        response = await self._ask_system("$SYS.REQ.SERVER.PING.JSZ", {"leader_only": True, "raft": True})
        meta = response.get("data", {}).get("meta_cluster") or {}
        if not meta.get("leader"):
            raise NoQuorumError("the voting servers have no leader")
        stream = await JetStreamConsensusStore(self.messenger).info(servers)
        return Observation(group_members(meta, servers), stream.group, stream.replicas, stream.leader)

    async def scale(self, replicas: int) -> None:
        """Change the number of copies of the stream."""
        await JetStreamConsensusStore(self.messenger).scale(replicas)

    async def move_leader(self, server: str) -> None:
        """Let a server lead the stream's group."""
        await JetStreamConsensusStore(self.messenger).move_leader(server)

    async def evacuate(self, server: str) -> None:
        """Move the stream's copy away from a server."""
        await self._ask_system("$JS.API.SERVER.EVACUATE", _build_peer_request(server))

    async def remove(self, server: str) -> None:
        """Remove a server from the meta group.

        The request is lost while that group elects a leader, so it is retried.
        """
        for _ in range(REMOVE_ATTEMPTS):
            with contextlib.suppress(NoQuorumError):
                await self._ask_system("$JS.API.SERVER.REMOVE", _build_peer_request(server), timeout_s=REMOVE_TIMEOUT_S)
                return
        raise UnstableError(f"server {server} could not be removed yet")

    async def reaches(self, route: str) -> bool:
        """Return whether a server accepts connections at a route."""
        host, _, port = route.rpartition(":")
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_S):
                _, writer = await asyncio.open_connection(host.strip("[]"), int(port))
        except OSError, ValueError, TimeoutError:
            return False
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()
        return True

    async def close(self) -> None:
        """Close the connections, then stop the servers."""
        for messenger in (self._system, self._messenger):
            if messenger is not None:
                await messenger.close()
        self._system = self._messenger = self._bus = None
        if self._servers is not None:
            await self._servers.close()

    def _running(self) -> ServerSet:
        assert self._servers is not None, "the cluster backend was not entered"
        return self._servers

    def _use_new_certificate(self) -> None:
        if self._servers is not None:
            self._servers.reload()

    async def _leave(self) -> None:
        if self._system is not None:
            await self._system.close()
        self._system = None
        servers = self._running()
        for slot in ("voter", "witness", "messenger"):
            await servers.stop(slot)
        servers.sweep()

    async def _ask_system(
        self, subject: str, body: Mapping[str, Any], *, timeout_s: float = ADMIN_TIMEOUT_S
    ) -> Mapping[str, Any]:
        try:
            if self._system is None:
                connection = self._running()["messenger"].system_connection()
                self._system = Messenger(await NatsBus.connect(connection, name="cluster-system"))
            response = await self._system.ask(subject, json.dumps(body).encode(), timeout_s=timeout_s)
            content: Mapping[str, Any] = json.loads(response.data)
        except (NoRespondersError, DeadlineExceededError, DisconnectedError, MessengerError) as error:
            raise NoQuorumError("the voting servers do not respond") from error
        failure = content.get("error")
        if failure:
            raise UnstableError(str(failure.get("description", failure)))
        return content

    def __repr__(self) -> str:
        return f"<EmbeddedBackend {', '.join(self._servers.names.values()) if self._servers else 'not entered'}>"


def credentials(identity: NodeIdentity) -> NatsCredentials:
    """Return the users of the cluster's servers."""
    return NatsCredentials.derive(bytes.fromhex(identity.key))


def _build_peer_request(server: str) -> Mapping[str, str]:
    """Return a request with the id of a server.

    By name, a leader finds only the servers that it has met since its start.
    """
    return {"peer": server, "peer_id": peer_id(server)}
