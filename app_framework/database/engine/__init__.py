"""Runs statements in DuckDB: connections, the bounded pool of query threads, and streamed results.

Start reading at `duckdb.py`.
"""
