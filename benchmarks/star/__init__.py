"""Cubes over a star schema against SQL in DuckDB alone. Start reading at `queries.py`."""
