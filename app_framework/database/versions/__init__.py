"""Data versions and branches, and the tables in which a database file keeps them.

Start reading at `history.py`, then `snapshot.py`.
"""
