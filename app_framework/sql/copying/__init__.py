"""Tables of the analytic database that copy the result of a query.

Start reading at `tables.py`.
"""
