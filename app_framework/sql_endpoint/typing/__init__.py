"""The typed pass: resolves the names of a statement, and makes DuckDB compute what PostgreSQL would.

Start reading at `queries.py`. `postgres/signatures.txt` lists the functions and operators.
"""
