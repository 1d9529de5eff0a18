"""Relative periods and ranges of dates in filters, which become plain filters before a query is planned.

Start reading at `relative_dates.py`.
"""
