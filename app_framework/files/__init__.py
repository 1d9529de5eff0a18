"""Reads CSV, JSON, workbooks and Parquet as typed rows, with the doubts about them. It knows no tables or commits.

The modules of this folder describe files before they are read: their addresses, formats, compression, encodings and
settings. Start reading at `formats.py` and `source_file.py`, then `reading/file_table.py`.
"""
