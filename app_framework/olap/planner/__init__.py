"""Turns a query into a plan, and the plan into one SQL statement. Nothing here reads data.

Start reading at `plan.py`, then `statement.py`.
"""
