"""Copies changes between the replicas of one database.

Start reading at `local_replicas.py`, then `link.py`.
"""
