"""Opens the data cubes and query cubes of a node, and follows the changes of its cluster and its model."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework.errors import ServiceUnavailableError, UserError

if TYPE_CHECKING:
    from app_framework.cluster.node import ClusterNode
    from app_framework.cluster.state.view import ClusterView
    from app_framework.distribution.distribution import Distribution
    from app_framework.distribution.query_cube import QueryCube
    from app_framework.olap.manager import Manager
    from app_framework.olap.modeler import ModelChange

_logger = logging.getLogger(__name__)

RETRY_S = 0.5


@dataclass(eq=False, repr=False)
class DistributionRunner:
    """Keeps the cubes open in the cluster that their node belongs to."""

    distribution: Distribution  # the data cubes and query cubes
    manager: Manager  # the manager, whose model may change
    node: ClusterNode | None  # the node in its cluster; None without a cluster, and after the stop
    _: KW_ONLY
    cluster: str  # the namespace of the cubes without a cluster
    join_timeout_s: float  # how long the start waits for the data cubes that query cubes need

    def __post_init__(self) -> None:
        self._entered = ""  # the id of the cluster in which the cubes are open
        self._epoch = -1
        self._members_changed = asyncio.Event()
        self._changing = asyncio.Lock()
        self._end_listening: Callable[[], None] = lambda: None
        self._tasks = BackgroundTasks("distributed cubes")

    async def start(self) -> None:
        """Open the cubes. If the node is not yet a member of a cluster, they are opened when it is one."""
        distribution = self.distribution
        loop = asyncio.get_running_loop()
        self.manager.listen(lambda change: self._note_model(change, loop))
        if self.node is None:
            await distribution.open(self.cluster)
        else:
            self._follow_cluster(self.node)
            await self._enter()
        if not await distribution.settle(self.join_timeout_s):
            if distribution.has_only_parts:
                _logger.warning("some parts of cubes are not ready yet; the health of the node lists them")
            else:
                _logger.warning("required data cubes have not been discovered; the health of `distribution` lists them")
        for name, cube in distribution.query_cubes.items():
            if not distribution.is_private(name) and name not in distribution.placement.placed:
                _log_required_nodes(cube)

    async def stop(self) -> None:
        """Close the cubes. They do not leave: query cubes that need them wait until they are back."""
        self._end_listening()
        self.node = None
        await self._tasks.stop()
        await self.distribution.close()

    def _follow_cluster(self, node: ClusterNode) -> None:
        node.on_entered(lambda: self._tasks.start(self._enter(), "opening"))
        # `placement` is read each time, because the model may change.
        node.list_lost_copies = lambda: self.distribution.placement.list_lost_copies()  # noqa: PLW0108
        node.warning_sources.append(lambda: self.distribution.placement.list_differences())  # noqa: PLW0108
        self._end_listening = node.listen(self._note_view)
        self._tasks.start(self._follow_members(), "following the members")

    async def _enter(self) -> None:
        """Open the cubes in the cluster that the node belongs to now."""
        async with self._changing:
            node = self.node
            if node is None or node.cluster_uid == self._entered:
                return
            if self._entered:
                await self.distribution.close()
            self._entered = node.cluster_uid
            if self._entered:
                await self.distribution.open(node.view().cluster_id)
                self._members_changed.set()

    def _note_view(self, view: ClusterView) -> None:
        if view.epoch != self._epoch and view.leader_id is not None:
            self._epoch = view.epoch
            self._members_changed.set()

    async def _follow_members(self) -> None:
        """Stop requiring nodes that were removed, and take part again when this node is a member again."""
        logged = ""
        while self.node is not None:
            await self._members_changed.wait()
            self._members_changed.clear()
            try:
                if self._entered:
                    await self.distribution.forget(self.node.read_members)
                logged = ""
            except (ServiceUnavailableError, UserError) as error:
                if str(error) != logged:
                    logged = str(error)
                    _logger.info(
                        "the data cubes of removed nodes could not be released, and it is tried again: %s", error
                    )
                await asyncio.sleep(RETRY_S)
                self._members_changed.set()

    def _note_model(self, change: ModelChange, loop: asyncio.AbstractEventLoop) -> None:
        if change and not loop.is_closed():
            loop.call_soon_threadsafe(self._exchange_cubes)

    def _exchange_cubes(self) -> None:
        self._tasks.start(self.distribution.exchange(self.manager.unrestricted().cubes), "following the model")


def _log_required_nodes(cube: QueryCube) -> None:
    """Log the nodes that a query cube requires if `required-nodes` is not set, because others may be missing."""
    unlisted = {name for name in cube.applications if not cube.required_nodes.get(name)}
    if unlisted and cube.state == "started":
        nodes = sorted({node.node for node in cube.nodes if node.required and node.application in unlisted})
        _logger.info(
            "query cube %r requires the nodes that have joined so far: %s; list all of them in `required-nodes`, "
            "so that it does not respond before they have joined",
            cube.name,
            ", ".join(nodes) or "none",
        )
