"""Loads the declared tables from their sources when a database opens.

Start reading at `table_loader.py`.
"""
