"""The types, values, SQL names and errors of tables, which `files` and `database` share.

Start reading at `datatype.py`.
"""
