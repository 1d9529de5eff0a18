"""Takes CSV, JSON and workbooks apart into rows of texts that the engine can read.

Start reading at `prepared_file.py`.
"""
