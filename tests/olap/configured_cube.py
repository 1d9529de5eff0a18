"""An application with the starter `olap`, and a cube in YAML."""

from __future__ import annotations

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner

RUNNER = ContextRunner(auto=[OlapAutoConfiguration, DatabaseAutoConfiguration])
SALES = """
database:
  tables:
    lines: {columns: {flag: varchar, quantity: "decimal(15,2)", shipped: date}}
schemas:
  Sales:
    base: lines
    cubes:
      sales:
        dimensions:
          Flag: [flag]
          Date: {hierarchies: {Calendar: {levels: {year: "year(shipped)"}, caption: By year}}}
        measures:
          lines: {count: "*"}
          quantity: {sum: quantity, format: "0.00"}
          mean: {formula: quantity / lines}
"""
