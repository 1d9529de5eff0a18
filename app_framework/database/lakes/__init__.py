"""Tables of Delta Lake and Apache Iceberg, which the libraries `deltalake` and `pyiceberg` read.

Start reading at `snapshot.py`.
"""
