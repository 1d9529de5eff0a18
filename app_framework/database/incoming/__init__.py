"""Rows that arrive in requests and messages: their formats, and the limits on their size.

Start reading at `row_formats.py`.
"""
