"""Bounds on SQL that a client wrote, for the work that DuckDB neither interrupts nor counts against its memory limit.

That work is parsing, expanding macros, and computing the text values and arrays of one batch of rows.
Start reading at `values.py`.
"""
