"""Loads the declared tables from their sources when a database opens.

Start reading at `start.py`, then `table_loader.py` and `source_following.py`.
"""
