"""Turns the rows of files into a table, with types and checks that hold for every value.

Start reading at `file_table.py`, then `column_types.py`.
"""
