"""Scalar expressions of users, parsed with the grammar of DuckDB and checked against the allowed functions.

Start reading at `parser.py`.
"""
