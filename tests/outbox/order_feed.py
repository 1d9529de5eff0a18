"""The settings of a table that the shop's events feed."""

FEED = """
database.tables.sales: {columns: {number: integer, customer: varchar}, key: customer}
schemas:
  Shop:
    base: sales
    cubes:
      sales: {dimensions: {customer: [customer]}, measures: {total: {sum: number}}}
feeds.sales: {table: sales, subject: orders.placed}
messaging: {forward: {cube: [orders.placed]}, subjects: {cube: orders.placed}}
"""
