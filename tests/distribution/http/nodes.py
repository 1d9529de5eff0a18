"""Configurations of nodes with data cubes and query cubes."""

from __future__ import annotations

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.web.autoconfigure import WebAutoConfiguration

DATA_NODE = """
database: {tables: {sales: {source: {csv: sales.csv}}}}
schemas: {S: {base: sales, cubes: {sales: {dimensions: {Region: [region]}, measures: {revenue: {sum: revenue}}}}}}
distribution:
  data-cubes: {sales: {application: shops}}
  limits: {heartbeat: 100ms}
server: {enabled: false}
"""
QUERY_NODE = """
distribution:
  query-cubes: {world: {applications: {shops: {distributing-levels: [region]}}}}
  limits: {heartbeat: 100ms, suspect: 3s}
server: {port: 0}
"""


AUTO = [
    *(DatabaseAutoConfiguration, DistributionAutoConfiguration, MessagingAutoConfiguration, OlapAutoConfiguration),
    *(SecurityAutoConfiguration, WebAutoConfiguration),
]
MODEL = """
database: {tables: {sales: {source: {csv: sales.csv}}, others: {source: {csv: others.csv}}}}
schemas:
  S:
    base: sales
    cubes:
      sales: {dimensions: {Region: [region]}, measures: {revenue: {sum: revenue}, sales: {count: "*"}}}
      plain: {dimensions: {Region: [region]}, measures: {sales: {count: "*"}}}
  O:
    base: others
    cubes:
      others: {dimensions: {Region: [region]}, measures: {revenue: {sum: revenue}, sales: {count: "*"}}}
distribution:
  data-cubes: {sales: {application: shops}, others: {application: shops}}
  query-cubes:
    world: {applications: {shops: {distributing-levels: [region]}}, measures: {mean: {formula: revenue / sales}}}
management: {endpoint: {health: {show-details: always}}, endpoints: {web: {exposure: {include: "*"}}}}
"""
ARROW = "application/vnd.apache.arrow.stream"
