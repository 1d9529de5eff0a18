"""The membership service as a component: an agent on its own event loop, with methods for every other loop."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, override

from app_framework._internal.concurrency.context_variables import keep_context
from app_framework._internal.features import ClusterFeatures, Feature
from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.event_loop import CallerLoop, ThreadLoop
from app_framework.cluster.membership.conflicts import conflicts_folder, explain_conflicts
from app_framework.cluster.service import ClusterService
from app_framework.cluster.state.clocks import ClockComparison
from app_framework.cluster.state.links import NO_FAULTS, Links
from app_framework.cluster.state.view import UNTAGGED, ClusterView, Decision, NodeDocument

if TYPE_CHECKING:
    from app_framework.cluster.membership.agent import ClusterAgent
    from app_framework.cluster.membership.session import ClusterSession
    from app_framework.cluster.store.follower import StoreFollower
    from app_framework.cluster.store.interface import ConsensusStore, Entry

MAJORITY_CHECK_S = 0.5
COPY_S = 3.0
"""The time that a node which has just found its leader gets to read the metadata."""
COPY_POLL_S = 0.02

Listener = Callable[[ClusterView], None]
MakeAgent = Callable[[Callable[[ClusterView], None], Callable[[], Awaitable[None]]], "ClusterAgent"]


class ClusterNode(ClusterService, ClusterFeatures):
    """This node in its cluster.

    Heartbeats and the leader's lease have their own thread, event loop and connection. So a long query or a blocked
    application loop does not cost the node its leadership.

    Args:
        make_agent: makes the agent. It gets functions to call with new views, and when the messenger has moved.
        own_thread: whether the agent gets a thread of its own. False for nodes in memory.
    """

    def __init__(self, make_agent: MakeAgent, *, own_thread: bool = True) -> None:
        self._make_agent = make_agent
        self._loop = ThreadLoop("cluster") if own_thread else CallerLoop()
        self._agent: ClusterAgent | None = None
        self._listeners: list[tuple[asyncio.AbstractEventLoop, Listener]] = []
        self._entered: list[tuple[asyncio.AbstractEventLoop, Callable[[], object]]] = []
        self._decision_sources: list[Callable[[], Sequence[Decision]]] = []
        self.list_lost_copies: Callable[[], Sequence[str]] = tuple  # for the summary, on the loop of the application
        self.warning_sources: list[Callable[[], Sequence[str]]] = []  # the same, for what does not change the health
        self._lock = threading.Lock()

    async def open(self) -> None:
        """Start the messaging of the node, and lead if it founds a cluster of its own.

        Raises:
            ClusterDataError: the node's folder cannot be used.
            NatsServerError: a server does not start.
        """
        self._loop.start()

        async def made() -> ClusterAgent:
            agent = self._make_agent(self._report_view, self._report_entered)
            try:
                await agent.open()
            except BaseException:
                await agent.close()
                raise
            return agent

        try:
            self._agent = await self._loop.call(made)
        except BaseException:
            self._loop.stop()
            raise

    async def join(self, url: str) -> None:
        """Report the URL of this node to the cluster, and wait until the node is ACTIVE or the join timeout is over."""
        await self._call(lambda agent: agent.join(url))

    async def hand_over(self) -> None:
        """Give up the leadership and announce the stop."""
        await self._call(lambda agent: agent.hand_over())

    async def close(self) -> None:
        """Close the agent and stop its servers."""
        try:
            if self._agent is not None:
                await self._call(lambda agent: agent.close())
                self._agent = None
        finally:
            self._loop.stop()

    @property
    def agent(self) -> ClusterAgent:
        """The agent. Only its own loop may use it, except for reading."""
        assert self._agent is not None, "the node was not opened"
        return self._agent

    @property
    def name(self) -> str:
        """The node's name."""
        return self.agent.node_name

    def ready_reason(self) -> str | None:
        """Return the reason why the node is not ACTIVE in its cluster; None if it is."""
        return self.agent.ready_reason()

    def conflicts(self) -> str:
        """Return what to do about the changes that this node keeps because they have lost; empty without any."""
        return explain_conflicts(conflicts_folder(self.agent.folder.path.parent))

    @property
    def epoch(self) -> int:
        """The epoch that this node knows."""
        return self.agent.epoch

    def on_entered(self, listener: Callable[[], object]) -> None:
        """Call a function on this loop when the servers or the credentials of the messenger may have changed."""
        with self._lock:
            self._entered.append((asyncio.get_running_loop(), listener))

    @property
    def cluster_uid(self) -> str:
        """The unique id of the node's cluster; empty while it has none."""
        return self.agent.identity.cluster_uid

    @property
    def store_copy(self) -> StoreFollower | None:
        """The copy of the consensus store, which any thread may read; None while the node has no cluster."""
        session = self._agent.session if self._agent is not None else None
        return session.registry_store.follower if session is not None else None

    async def with_store[T](self, work: Callable[[ConsensusStore], Awaitable[T]], *, is_read: bool = True) -> T:
        """Run a function with the consensus store of the node's cluster, on the loop of the membership service.

        A read ends when the node notices that the majority is gone. Only the store knows what became of a write.

        Raises:
            NoQuorumError: the node has no cluster, or no majority can be reached.
        """

        async def run(session: ClusterSession) -> T:
            await session.wait_for_comparison()
            return await work(session.registry_store.store)

        async def there(agent: ClusterAgent) -> T:
            if agent.session is None:
                raise NoQuorumError(str(agent.ready_reason()))
            status = agent.session.status
            call = asyncio.ensure_future(run(agent.session))
            try:
                while is_read and not (await asyncio.wait({call}, timeout=MAJORITY_CHECK_S))[0]:
                    if refusal := status.no_majority():
                        raise refusal
                return await call
            except NoQuorumError as error:  # the store knows its servers, but not what restores them
                raise status.no_majority() or error from None
            finally:
                call.cancel()

        return await self._call(there)

    async def known_entries(self, prefix: str) -> Sequence[Entry]:
        """Return the entries of the consensus store below a prefix, as this node last knew them.

        Raises:
            NoQuorumError: the node has not joined its cluster, or has read none and has no copy on its disk.
        """

        async def there(agent: ClusterAgent) -> Sequence[Entry]:
            session = agent.session
            loop = asyncio.get_running_loop()
            end_s = loop.time() + COPY_S
            while session is not None and not session.registry_store.is_copied and loop.time() < end_s:
                if session.status.leader_id() is None:
                    break
                await asyncio.sleep(COPY_POLL_S)
            if session is not None and session.registry_store.is_copied:
                return session.registry_store.follower.entries(prefix)
            copy = await asyncio.to_thread(session.known_metadata) if session is not None else None
            if copy is None:
                reason = agent.ready_reason() or "it is still reading the decisions"
                raise NoQuorumError(f"node {agent.node_name!r} does not know what its cluster has yet: {reason}")
            return [entry for entry in copy.entries if f"{entry.key}.".startswith(f"{prefix}.")]

        return await self._call(there)

    def expects_decisions(self) -> bool:
        """Return whether the cluster can decide soon: a majority is there, and it decided not long ago."""
        session = self.agent.session
        return session is not None and session.status.expects_decisions(session.status.quorum())

    async def give_tags(self) -> None:
        """Give every member its tag, if one has none. Call it before the first change that counts as an operation.

        Raises:
            NoQuorumError: no majority can be reached.
        """
        if any(member.tag == UNTAGGED for member in self.view().nodes):
            await self._call(lambda agent: agent.give_tags())

    @override
    def lacking(self, feature: Feature) -> tuple[str, ...]:
        # Witnesses have no data and answer no queries, so they do not count.
        session = self.agent.session
        if session is None or session.registry is None:
            return ()
        members = map(session.registry.member, session.releases.lacking(feature))
        return tuple(member.id for member in members if member is not None and member.wants != "witness")

    async def read_members(self) -> frozenset[str]:
        """Return the members, also stopped ones, read from the consensus store.

        Raises:
            NoQuorumError: the node has no cluster, or its store cannot be read.
        """
        from app_framework.cluster.state.registry import KEY, Registry

        entry = await self.with_store(lambda store: store.get(KEY))
        if entry is None:
            raise NoQuorumError("there is no registry")
        return frozenset(member.id for member in Registry.from_bytes(entry.value).members)

    # -- ClusterService ------------------------------------------------------------------------------------------------

    @override
    def view(self) -> ClusterView:
        return self.agent.view()

    def data_nodes(self) -> list[str]:
        """Return the members of the cluster that have data."""
        registry = self.agent.session.status.registry if self.agent.session is not None else None
        members = self.view().nodes if registry is None else registry.members_by_tag()
        return [member.id for member in members if member.type != "witness"] or [self.name]

    def links(self) -> Links:
        """Return the faults of the network. Unlike `view`, this is quick enough for each request."""
        session = self._agent.session if self._agent is not None else None
        return session.status.links if session is not None else NO_FAULTS

    def compare_clocks(self) -> ClockComparison:
        """Return how the clocks of the members differ. Unlike `view`, this is quick enough for each request."""
        session = self._agent.session if self._agent is not None else None
        return session.status.compare_clocks() if session is not None else ClockComparison(is_unanimous=False)

    def led_term(self) -> int:
        """Return the term in which this node leads; 0 while it does not."""
        session = self.agent.session
        if session is None or not session.leads or session.status.leader_id() is None:
            return 0
        election = session.election.state
        return election.term if election.leads else 0

    @override
    def decisions(self) -> tuple[Decision, ...]:
        others = [decision for source in self._decision_sources for decision in source()]
        return tuple(
            sorted(
                (*self.agent.decisions(), *others), key=lambda decision: (decision.term, decision.time), reverse=True
            )
        )

    def add_decisions(self, source: Callable[[], Sequence[Decision]]) -> None:
        """Show the decisions of another package in `decisions`, too."""
        self._decision_sources.append(source)

    @override
    def listen(self, listener: Listener) -> Callable[[], None]:
        entry = (asyncio.get_running_loop(), keep_context(listener))
        with self._lock:
            self._listeners.append(entry)

        def end() -> None:
            with self._lock:
                if entry in self._listeners:
                    self._listeners.remove(entry)

        return end

    @override
    async def register(self, url: str, *, forward: bool = True) -> NodeDocument:
        return await self._call(lambda agent: agent.register(url, forward=forward))

    @override
    async def deregister(self, node: str, *, forward: bool = True) -> NodeDocument:
        return await self._call(lambda agent: agent.deregister(node, forward=forward))

    @override
    async def stop_node(self, node: str, *, forward: bool = True) -> NodeDocument:
        return await self._call(lambda agent: agent.stop_node(node, forward=forward))

    @override
    async def peer_call(self, endpoint: str, body: Mapping[str, Any], *, near: bool = True) -> Mapping[str, Any]:
        return await self._call(lambda agent: agent.peer_call(endpoint, body, near=near))

    @override
    def status(self) -> Mapping[str, Any]:
        return self.agent.status()

    async def _call[T](self, work: Callable[[ClusterAgent], Awaitable[T]]) -> T:
        agent = self.agent
        return await self._loop.call(lambda: work(agent))

    def _report_view(self, view: ClusterView) -> None:
        with self._lock:
            listeners = tuple(self._listeners)
        for loop, listener in listeners:
            _call_on_loop(loop, listener, view)

    async def _report_entered(self) -> None:
        with self._lock:
            listeners = tuple(self._entered)
        for loop, listener in listeners:
            _call_on_loop(loop, listener)

    def __repr__(self) -> str:
        if self._agent is None:
            return "<ClusterNode closed>"
        view = self.view()
        return (
            f"<ClusterNode {view.node_id!r} {view.state} term {view.term} of {len(view.nodes)} in {view.cluster_id!r}>"
        )


def _call_on_loop(loop: asyncio.AbstractEventLoop, listener: Callable[..., object], *args: object) -> None:
    with suppress(RuntimeError):  # the loop is closed, so nobody listens there
        loop.call_soon_threadsafe(listener, *args)
