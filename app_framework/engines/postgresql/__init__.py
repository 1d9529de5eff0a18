"""PostgreSQL as an engine: its catalog, its transactions, and its SQL for what DuckDB computes."""
