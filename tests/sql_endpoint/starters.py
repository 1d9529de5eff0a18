"""The auto-configurations of a node with an SQL endpoint."""

from __future__ import annotations

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql_endpoint.autoconfigure import SqlEndpointAutoConfiguration
from app_framework.web.autoconfigure import WebAutoConfiguration

AUTO = [
    *(WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration, SecurityAutoConfiguration),
    SqlEndpointAutoConfiguration,
]
