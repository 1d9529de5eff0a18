"""An application with the starters and cubes that distribution needs."""

from __future__ import annotations

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner

ROOMS = [DatabaseAutoConfiguration, MessagingAutoConfiguration, OlapAutoConfiguration, DistributionAutoConfiguration]
RUNNER = ContextRunner(auto=ROOMS)
CUBES = """\
database: {tables: {sales: {columns: {region: varchar, revenue: int}}}}
schemas: {S: {base: sales, cubes: {sales: {dimensions: {Region: [region]}, measures: {revenue: {sum: revenue}}}}}}
distribution:
"""
