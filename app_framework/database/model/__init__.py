"""Declarations of tables, references and sources, and the changes to their rows.

Start reading at `schema.py`.
"""
