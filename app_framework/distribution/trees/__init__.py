"""Trees in query cubes, whose data cubes each have a table of their own.

Start reading at `check.py`.
"""
