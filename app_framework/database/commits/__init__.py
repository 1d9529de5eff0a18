"""Commits: rows are staged, checked against keys and references, and written as a new version.

Start reading at `writer.py`.
"""
