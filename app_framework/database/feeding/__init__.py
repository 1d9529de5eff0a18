"""Keeps a table equal to rows that change elsewhere, such as a relational query or a collection.

Start reading at `table_feed.py`.
"""
