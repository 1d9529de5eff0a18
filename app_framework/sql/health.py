"""Health indicators and actuator endpoint of relational databases, and of the tables that copy their rows."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from sqlalchemy.exc import SQLAlchemyError

from app_framework.boot import Endpoint, EndpointRequest, EndpointResponse, Health, HealthIndicator
from app_framework.sql.errors import NoFreeConnectionError

if TYPE_CHECKING:
    from app_framework.database.feeding.table_feed import TableFeed
    from app_framework.sql.database import SqlDatabase


class SqlHealth(HealthIndicator):
    """UP while the database responds, unless it has begun to refuse writes. UNKNOWN while all connections are busy."""

    def __init__(self, database: SqlDatabase) -> None:
        self._database = database

    async def health(self) -> Health:
        """Return the present health."""
        system = self._database.settings.url.get_backend_name()
        try:
            await self._database.ping()
        except NoFreeConnectionError as error:
            return Health.unknown(reason=str(error), system=system)
        except (SQLAlchemyError, OSError) as error:
            return Health.down(getattr(error, "orig", None) or error, system=system)
        role = self._database.role
        section = self._database.settings.section
        if role.has_lost_primary:
            return Health.down(f"the server has become read-only. Let {section}.url lead to the primary", system=system)
        return Health.up(system=system, readOnly=True) if role.is_read_only else Health.up(system=system)


class SqlTablesHealth(HealthIndicator):
    """UP while all tables get the changes of their queries. UNKNOWN during the first copy.

    The details have the time at which each table last had exactly the rows of its source.
    """

    reveals_data = True

    def __init__(self, feeds: Sequence[TableFeed]) -> None:
        self._feeds = feeds

    def health(self) -> Health:
        """Return the present health."""
        reports = {feed.table: feed.report() for feed in self._feeds}
        details: dict[str, object] = {
            "tables": len(reports),
            "lastAgreement": {table: report["lastAgreement"] for table, report in reports.items()},
        }
        if warnings := {table: report["warning"] for table, report in reports.items() if report["warning"]}:
            details["warnings"] = warnings
        if broken := {feed.table: feed.state.error for feed in self._feeds if feed.state.error}:
            return Health.down("; ".join(f"{table}: {error}" for table, error in broken.items()), **details)
        if copying := [feed.table for feed in self._feeds if not feed.state.is_complete]:
            return Health.unknown(reason=f"not complete yet: {', '.join(copying)}", **details)
        return Health.up(**details)


class SqlTablesEndpoint(Endpoint):
    """Shows the tables that copy queries of relational databases."""

    id = "sql"
    reveals_data = True

    def __init__(self, feeds: Sequence[TableFeed]) -> None:
        self._feeds = feeds

    def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return the state of each table by name."""
        return EndpointResponse({"tables": {feed.table: feed.report() for feed in self._feeds}})
