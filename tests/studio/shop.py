"""A small shop with everything that pivots trip over: missing members, numbers as members, ratios, distinct counts."""

from __future__ import annotations

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.studio.autoconfigure import StudioAutoConfiguration
from app_framework.web.autoconfigure import WebAutoConfiguration

AUTO = [
    WebAutoConfiguration,
    OlapAutoConfiguration,
    DatabaseAutoConfiguration,
    StudioAutoConfiguration,
    SecurityAutoConfiguration,
]
ROWS = """city,month,day,version,item,amount,price
Oslo,1,2025-01-03,plan,tea,3,1.50
Oslo,2,2025-02-01,plan,cup,4,2.25
Rome,10,2025-10-05,plan,tea,5,0.10
,2,2025-02-01,fact,pot,7,9.99
Rome,2,2025-02-02,fact,cup,1,2.25
a|b,2,,fact,cup,2,2.25
"""

MODEL = """
database:
  tables:
    sales:
      source: {csv: sales.csv}
      columns: {day: date, price: "decimal(8,2)"}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        dimensions:
          Place: [city]
          Time: [month, day]
          Item: [item]
          Version: [version]
        measures:
          lines: {count: "*"}
          items: {count_distinct: item}
          amount: {sum: amount}
          revenue: {sum_product: [amount, price], format: "#,##0.00"}
          each: {formula: "revenue / amount"}
          first_day: {min: day}
          secret: {max: amount, visible: false}
"""
