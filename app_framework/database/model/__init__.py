"""Declarations and values: data types, tables, references, sources, rows and changes.

Start reading at `schema.py`.
"""
