"""A `DistributionTestHelper` with real processes that communicate over NATS. Tests for simulated nodes also work here.

@pytest.mark.distribution("nats")
def test_world_equals_its_parts(distribution): ...

`hold` pauses the process of a node, and `kill` is kill -9. Faults of single messages and changes of the clock are not
available.
"""

from __future__ import annotations

import time
from collections.abc import Collection
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn, cast

from app_framework.testing.distribution_helper import DistributionTestHelper
from app_framework.testing.nodes.errors import NotOnRealNodesError
from app_framework.testing.nodes.network_faults import NamedNode
from app_framework.testing.nodes.real_nodes import RealCubeNodes
from app_framework.testing.nodes.real_process import RealProcess

if TYPE_CHECKING:
    from app_framework.testing.clusters.cluster import ApplicationCluster
    from app_framework.testing.clusters.settings import ClusterSettings
    from app_framework.testing.streams.real_server import RealStreamServer


class RealDistribution(DistributionTestHelper):
    """Creates nodes as real processes, each in a folder of its own."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self._folder = folder
        self._begun_s = time.monotonic()
        self._cubes = RealCubeNodes(self, self.network, self.store, self._loop, self._engines, folder)

    # -- faults ------------------------------------------------------------------------------------------------------

    def hold(self, node: NamedNode | str, other: NamedNode | str | None = None, *, one_way: bool = False) -> None:
        """Pause the process of a node."""
        if other is not None or one_way:
            raise NotOnRealNodesError("holding single links")
        self._real(node).pause()

    def release(self, node: NamedNode | str, other: NamedNode | str | None = None) -> None:
        """Resume the process of a node."""
        self._real(node).resume()

    def heal(self) -> None:
        """Resume all processes."""
        for name in self._processes:
            self._real(name).resume()

    def split(self, *groups: Collection[NamedNode | str], silent: bool = False) -> NoReturn:
        """Refuse, because the network is real."""
        raise NotOnRealNodesError("splits of the network")

    def cut(self, node: NamedNode | str, other: NamedNode | str, *, one_way: bool = False) -> NoReturn:
        """Refuse, because the network is real."""
        raise NotOnRealNodesError("broken links")

    def _rule(self, node: NamedNode | str, other: NamedNode | str | None, faults: object) -> NoReturn:
        raise NotOnRealNodesError("faults of single messages")

    # -- time --------------------------------------------------------------------------------------------------------

    @property
    def now(self) -> float:
        """The seconds since the start of the test."""
        return time.monotonic() - self._begun_s

    def _sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def run_ready(self) -> None:
        """Do nothing, because real processes run by themselves."""

    # -- results -----------------------------------------------------------------------------------------------------

    def report(self) -> str:
        """Return the logs of the nodes."""
        return "\n".join(f"--- {name}\n{self._real(name).log}" for name in self._processes)

    def transcript(self) -> NoReturn:
        """Refuse, because the network is not recorded."""
        raise NotOnRealNodesError("a transcript of messages")

    # -- internal ----------------------------------------------------------------------------------------------------

    def _new_cluster(self, settings: ClusterSettings) -> ApplicationCluster:
        from app_framework.testing.clusters.real_cluster import RealCluster

        if self._stream_server is not None:
            settings.stream_server = cast("RealStreamServer", self._stream_server).properties
        return RealCluster(settings, self._folder)

    def _new_stream_server(self) -> RealStreamServer:
        from app_framework.testing.streams.real_server import RealStreamServer

        return RealStreamServer(self._folder / "streams.nats")

    def _reaches_streams(self, node: str) -> bool:
        return self._real(node).alive and not self._real(node).paused

    def _simulated_cluster(self, what: str) -> NoReturn:
        raise NotOnRealNodesError(f"`{what}`")

    def _real(self, node: NamedNode | str) -> RealProcess:
        process = self._processes[self._find_process(node)]
        assert isinstance(process, RealProcess)
        return process

    def __repr__(self) -> str:
        return f"<RealDistribution {', '.join(self._processes)}>"
