"""Work of the supervisor on the leader of the cluster: it requests reports, and records what `supervisor` decides."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence

from app_framework._internal.clock import Clock, SystemClock
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.placement.reports import TIMEOUT_S, NodeReport, request_report
from app_framework.documents.placement.supervisor import ReplicaRules, supervise
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError
from app_framework.messaging.errors import MessengerError, RemoteError
from app_framework.messaging.messenger import Messenger

_logger = logging.getLogger(__name__)


class DatabaseSupervisor:
    """Changes the replicas of all databases while this node leads the cluster.

    Args:
        databases: the databases of this node, with the records of all others.
        messenger: requests the reports.
        nodes: returns the nodes that can have databases.
        term: returns the term in which this node leads; 0 while it does not.
        rules: the times after which something changes.
        clock: the source of times.
    """

    def __init__(
        self,
        databases: DocumentDatabases,
        messenger: Messenger,
        nodes: Callable[[], Sequence[str]],
        term: Callable[[], int],
        *,
        rules: ReplicaRules | None = None,
        clock: Clock | None = None,
    ) -> None:
        self._databases = databases
        self._messenger = messenger
        self._nodes = nodes
        self._term = term
        self._rules = rules or ReplicaRules()
        self._clock = clock or SystemClock()
        self._reports: dict[str, NodeReport] = {}
        self._former: dict[str, NodeReport] = {}

    async def run(self) -> None:
        """Supervise whenever this node leads, until cancelled."""
        term = 0
        since_s = 0.0
        looked_s = 0.0
        while True:
            await asyncio.sleep(self._rules.report_s)
            now_s = self._clock.monotonic_s()
            # After a pause of this process, everybody seems to be silent. So it begins to watch again.
            if self._term() != term or now_s - looked_s > TIMEOUT_S + 2 * self._rules.report_s:
                term = self._term()
                since_s = now_s
                self._reports.clear()
                self._former.clear()
            looked_s = now_s
            if term and any(not record.is_deleted for record in self._databases.records.values()):
                try:
                    await self._look(term, since_s)
                except ServiceUnavailableError as error:
                    _logger.debug("the databases cannot be supervised now: %s", error)
                except (FrameworkError, UserError) as error:
                    _logger.warning("the databases cannot be supervised now: %s", error)
                except Exception:
                    _logger.exception("the supervisor of the databases failed, retrying")

    async def _look(self, term: int, since_s: float) -> None:
        nodes = self._nodes()
        await asyncio.gather(*(self._request_report(node) for node in nodes))
        proposals = supervise(
            self._databases.records.values(),
            self._reports,
            self._former,
            nodes,
            watching_since_s=since_s,
            now_s=self._clock.monotonic_s(),
            rules=self._rules,
            databases_max=self._databases.limits.databases_max,
        )
        for proposal in proposals:
            if await self._databases.registry.decide(proposal, term):
                _logger.info("%s", proposal)

    async def _request_report(self, node: str) -> None:
        requested_s = self._clock.monotonic_s()
        try:
            replicas = await request_report(self._messenger, node)
        except MessengerError, RemoteError:
            return  # its silence is what the supervisor decides from
        if node in self._reports:
            self._former[node] = self._reports[node]
        self._reports[node] = NodeReport(requested_s, replicas)
