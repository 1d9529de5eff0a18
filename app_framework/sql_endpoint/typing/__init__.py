"""PostgreSQL's types, functions and operators in DuckDB's terms.

Start reading at `dialect.py`.
"""
