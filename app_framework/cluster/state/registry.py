"""Registry of a cluster: members, leader, term and voting servers in one document.

Everything that the leader decides is a compare-and-set of this document, and so is taking the leadership. That is the
fencing: when another node has taken the leadership, the document has another revision, and every write of the former
leader is refused. This module does no I/O.

>>> registry = Registry.founded("Cluster", "c1", Member("node1", "u1", "http://127.0.0.1:8080", "127.0.0.1:21000"))
>>> registry = registry.led_by("node1", "p1")
>>> registry.term, registry.documents()[0].role, registry.documents()[0].tag
(1, 'LEADER', '?')
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from app_framework.cluster.errors import ClusterDataError, NodeNameInUseError, NodeRefusedError, UnknownNodeError
from app_framework.cluster.state.view import UNTAGGED, NodeDocument, NodeRole, NodeStatus, NodeType

KEY = "registry"
COMMANDS = "cmd"
"""The prefix of the logged commands in the consensus store."""
MEMBERS_MAX = 1000
APPLIED_MAX = 128
"""The number of operations whose ids are retained, so that a retried one is not applied twice."""

FORMAT = 1

ServerKind = Literal["voter", "witness"]
CommandType = Literal[
    "cluster_register",
    "cluster_deregister",
    "cluster_stop",
    "cluster_update_node",
    "cluster_tag",
    "server_add",
    "server_remove",
]


@dataclass(frozen=True, slots=True)
class Member:
    """One node in the registry."""

    id: str  # the name of the node
    uid: str  # the id of its data folder, which distinguishes two nodes of the same name
    url: str
    route: str  # the address ``host:port`` on which its messenger server accepts other servers
    wants: NodeType = "voter"  # the configured type: voter (may vote), watcher or witness
    status: NodeStatus = "ACTIVE"  # ACTIVE while its heartbeats arrive
    votes: bool = False  # whether one of its servers votes, or the node itself has the metadata
    tag: str = UNTAGGED  # A, B, C …
    epoch: int = 0  # the epoch in which it last changed
    # Whether it was stopped by the cluster. It becomes ACTIVE again when it joins, not by a late heartbeat.
    stopped: bool = False

    @property
    def type(self) -> NodeType:
        """The present type."""
        if self.wants == "witness":
            return "witness"
        return "voter" if self.votes else "watcher"


@dataclass(frozen=True, slots=True)
class VoteServer:
    """One voting server."""

    name: str  # its name, which is never used again in the same cluster
    node: str  # the node that runs it
    # The vote of a node, or the witness that the leader's machine adds while there are only two nodes.
    kind: ServerKind = "voter"
    route: str = ""  # the address ``host:port`` on which it accepts other servers; empty until its node reports it


@dataclass(frozen=True, slots=True)
class LeaderLease:
    """The lease of the leader."""

    node: str | None = None  # the leader; None after it gave up the leadership
    nonce: str = ""  # the id of its process, so that a restarted node is another holder
    sequence: int = 0  # a number that grows with every renewal. The lease is over when it stops to change.
    successor: str | None = None  # the node that should take the leadership that was given up


@dataclass(frozen=True, slots=True)
class Command:
    """A membership operation, as it is logged in the entry ``cmd.<op_id>``."""

    op_id: str  # an id from the caller. An operation that is sent twice with it is applied once.
    type: CommandType  # the operation
    args: Mapping[str, Any]  # its arguments
    reason: str = ""  # the reason, for people


@dataclass(frozen=True, slots=True)
class Registry:
    """The registry of a cluster. Every change returns a new one."""

    cluster_id: str  # the cluster's name
    cluster_uid: str  # an id that is created at its founding
    term: int = 0  # a number that grows with every new leader
    lease: LeaderLease = field(default=LeaderLease())  # the lease of the leader
    epoch: int = 0  # a number that grows with every change of members and of their URLs, states and votes
    members: tuple[Member, ...] = ()  # the members in the order in which they joined
    servers: tuple[VoteServer, ...] = ()  # the voting servers, including those that are being added or removed
    founder: str = ""  # the node whose SQLite file has the metadata before the migration
    applied: tuple[str, ...] = ()  # the ids of the last applied operations
    tags_given: int = 0  # the number of used tags. None is used twice.
    servers_named: int = 0  # the number of used server names

    @classmethod
    def founded(cls, cluster_id: str, cluster_uid: str, founder: Member) -> Registry:
        """Return the registry of a cluster of one node."""
        first = replace(founder, votes=True, status="ACTIVE", epoch=1)
        return cls(cluster_id, cluster_uid, epoch=1, members=(first,), founder=founder.id)

    # -- reading -------------------------------------------------------------------------------------------------------

    def member(self, node: str) -> Member | None:
        """Return a member by id or URL."""
        exact = next((member for member in self.members if node in (member.id, member.url)), None)
        url = place_of(node)
        return exact or next((member for member in self.members if place_of(member.url) == url), None)

    def existing(self, node: str) -> Member:
        """Return a member by id or URL.

        Raises:
            UnknownNodeError: there is no such member.
        """
        found = self.member(node)
        if found is None:
            raise UnknownNodeError(node, tuple(member.id for member in self.members))
        return found

    @property
    def leader(self) -> Member | None:
        """The member that leads; None if there is none."""
        return self.member(self.lease.node) if self.lease.node else None

    @property
    def is_fresh(self) -> bool:
        """True if the cluster has not changed since its founding. Such a cluster is dropped to join another one."""
        return len(self.members) <= 1 and self.tags_given == 0

    def documents(self) -> tuple[NodeDocument, ...]:
        """Return the documents of the members in the order of their tags."""
        return tuple(
            NodeDocument(
                member.id, member.url, self.role_of(member), member.status, member.tag, member.type, member.epoch
            )
            for member in self.members_by_tag()
        )

    def members_by_tag(self) -> list[Member]:
        """Return the members in the order of their tags."""
        return sorted(self.members, key=lambda member: (len(member.tag), member.tag))

    def role_of(self, member: Member) -> NodeRole:
        """Return LEADER, FOLLOWER, or CANDIDATE for a voter while there is no leader."""
        if self.lease.node == member.id:
            return "LEADER"
        return "CANDIDATE" if self.lease.node is None and member.votes else "FOLLOWER"

    # -- leadership ----------------------------------------------------------------------------------------------------

    def led_by(self, node: str, nonce: str) -> Registry:
        """Return the registry after a node has taken the leadership, with the next term."""
        return replace(self, term=self.term + 1, lease=LeaderLease(node, nonce))

    def renewed(self) -> Registry:
        """Return the registry after a renewal of the lease."""
        return replace(self, lease=replace(self.lease, sequence=self.lease.sequence + 1))

    def released(self, successor: str | None) -> Registry:
        """Return the registry after the leader has given up the leadership."""
        return replace(self, lease=LeaderLease(None, successor=successor))

    # -- commands ------------------------------------------------------------------------------------------------------

    def after(self, command: Command) -> Registry:
        """Return the registry after an operation. One that was applied before changes nothing.

        Raises:
            NodeRefusedError: a node cannot become a member.
            UnknownNodeError: there is no such member.
        """
        if command.op_id in self.applied:
            return self
        changed: Registry = _CHANGES[command.type](self, **command.args)
        return replace(changed, applied=(*changed.applied, command.op_id)[-APPLIED_MAX:])

    def as_bytes(self) -> bytes:
        """Return the registry as it is stored."""
        return json.dumps(
            {"format": FORMAT, **_read_fields(self)}, separators=(",", ":"), default=_read_fields
        ).encode()

    @classmethod
    def from_bytes(cls, data: bytes) -> Registry:
        """Return the registry from its stored form.

        Raises:
            ClusterDataError: a newer version wrote it, or it is not a registry.
        """
        try:
            fields = json.loads(data)
            if fields.pop("format") != FORMAT:
                raise ClusterDataError(KEY, "a newer version wrote the cluster's registry", "Upgrade this node")
            return cls(
                **{
                    **fields,
                    "lease": LeaderLease(**fields["lease"]),
                    "members": tuple(Member(**stored) for stored in fields["members"]),
                    "servers": tuple(VoteServer(**stored) for stored in fields["servers"]),
                    "applied": tuple(fields["applied"]),
                }
            )
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            raise ClusterDataError(KEY, f"it is not a registry ({error})", "Restore it from another node") from error

    def __repr__(self) -> str:
        names = ", ".join(f"{member.id}:{member.type}:{member.status}" for member in self.members)
        return f"<Registry {self.cluster_id!r} term {self.term} leader {self.lease.node} epoch {self.epoch} [{names}]>"


def _read_fields(part: Any) -> dict[str, object]:
    """Return the fields of a dataclass. `asdict` would copy every value, at each renewal of the lease."""
    return {name: getattr(part, name) for name in part.__dataclass_fields__}


def _register(
    registry: Registry, *, node: str, uid: str, url: str, route: str, wants: NodeType, active: bool = False
) -> Registry:
    """Add a member, or update the addresses of one."""
    there = next((other_member for other_member in registry.members if other_member.id == node), None)
    if there is not None and there.uid != uid:
        raise NodeNameInUseError(node, there.url)
    same_url = next(
        (
            other_member
            for other_member in registry.members
            if other_member.url == url and other_member.id != node and url
        ),
        None,
    )
    if same_url is not None and same_url.status == "ACTIVE":
        raise NodeRefusedError(
            node, f"its URL {url} is that of the member {same_url.id!r}; give each node its own port"
        )
    if there is None and len(registry.members) >= MEMBERS_MAX:
        raise NodeRefusedError(node, f"the cluster has {MEMBERS_MAX} members, which is the maximum")
    status: NodeStatus
    if active:
        status = "ACTIVE"
    elif there:
        status = there.status
    else:
        status = "INACTIVE"
    base = there or Member(node, uid, url, route)
    member = replace(base, url=url, route=route, wants=wants, status=status, stopped=False)
    changed = _with(registry if there else _disown_voter(registry, node), member)
    # A founder that reports its URL does not count as the first operation of its cluster.
    return changed if there is not None and len(registry.members) == 1 else _assign_tags(changed)


def _disown_voter(registry: Registry, node: str) -> Registry:
    """Keep a new member from inheriting the voting server of a former one with its name, which it would never run."""
    servers = (
        replace(server, node=f"{node} (former)") if (server.node, server.kind) == (node, "voter") else server
        for server in registry.servers
    )
    return replace(registry, servers=tuple(servers))


def _deregister(registry: Registry, *, node: str) -> Registry:
    gone = registry.existing(node)
    left = tuple(member for member in registry.members if member.id != gone.id)
    return _assign_tags(replace(registry, members=left, epoch=registry.epoch + 1))


def _stop(registry: Registry, *, node: str) -> Registry:
    member = registry.existing(node)
    return _assign_tags(_with(registry, replace(member, status="INACTIVE", stopped=True)))


def _update_node(registry: Registry, *, node: str, **changes: Any) -> Registry:
    return _with(registry, replace(registry.existing(node), **changes))


def _tag(registry: Registry, *, node: str) -> Registry:
    """Give every member its tag. The command names the leader, for the list of decisions."""
    return _assign_tags(registry)


def _server_add(registry: Registry, *, name: str, node: str, kind: ServerKind, route: str = "") -> Registry:
    others = tuple(server for server in registry.servers if server.name != name)
    named = registry.servers_named + (len(others) == len(registry.servers))
    return replace(registry, servers=(*others, VoteServer(name, node, kind, route)), servers_named=named)


def _server_remove(registry: Registry, *, name: str) -> Registry:
    return replace(registry, servers=tuple(server for server in registry.servers if server.name != name))


_CHANGES: Mapping[CommandType, Any] = {
    "cluster_register": _register,
    "cluster_deregister": _deregister,
    "cluster_stop": _stop,
    "cluster_update_node": _update_node,
    "cluster_tag": _tag,
    "server_add": _server_add,
    "server_remove": _server_remove,
}


def _with(registry: Registry, member: Member) -> Registry:
    """Add or replace a member. If it has changed, the epoch grows."""
    before = next((other_member for other_member in registry.members if other_member.id == member.id), None)
    if before is not None and replace(member, epoch=before.epoch) == before:
        return registry
    epoch = registry.epoch + 1
    now = replace(member, epoch=epoch)
    members = tuple(now if other_member.id == member.id else other_member for other_member in registry.members)
    return replace(registry, epoch=epoch, members=members if before else (*members, now))


def _assign_tags(registry: Registry) -> Registry:
    """Give a tag to every member without one, which happens with the first operation of the cluster."""
    given = registry.tags_given
    members = []
    for member in registry.members:
        untagged = member.tag == UNTAGGED
        members.append(replace(member, tag=tag_number(given)) if untagged else member)
        given += untagged
    return replace(registry, members=tuple(members), tags_given=given)


def tag_number(number: int) -> str:
    """Return the tag of the nth node.

    >>> [tag_number(n) for n in (0, 1, 25, 26, 27, 702)]
    ['A', 'B', 'Z', 'AA', 'AB', 'AAA']
    """
    letters = ""
    number += 1
    while number:
        number, letter = divmod(number - 1, 26)
        letters = chr(ord("A") + letter) + letters
    return letters


def place_of(url: str) -> str:
    """Return a URL in a form for comparisons: people write localhost, nodes 127.0.0.1 or [::1].

    >>> place_of("http://127.0.0.1:8082/"), place_of("http://[::1]:8082")
    ('http://localhost:8082', 'http://localhost:8082')
    """
    return re.sub(r"://(127\.0\.0\.1|\[::1\])(?=:|$)", "://localhost", url.rstrip("/"), count=1)


def eligible(members: Iterable[Member]) -> Iterator[Member]:
    """Return the members that may lead, the best first: voters with data, in the order of their tags.

    Members that were stopped come last. If no other one is left and one of them is back, it leads and admits the
    others.
    """
    voters = (member for member in members if member.votes and member.wants == "voter")
    yield from sorted(voters, key=lambda voter: (voter.stopped, len(voter.tag), voter.tag))
