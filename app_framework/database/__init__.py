"""Analytic tables in DuckDB: loaded from files, linked by references, read by cubes.

with Database.open(tables=[Table("orders", Source.of(parquet="orders.parquet"), key=["id"])]) as database:
    database.query("SELECT count(*) FROM orders")
"""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
