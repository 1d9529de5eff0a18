"""Reads CSV, JSON, workbooks and Parquet exactly: encodings, layouts, notations and column types.

Start reading at `prepared_file.py`, then `file_table.py`.
"""
