"""Chooses faster ways to read the rows of a plan, from what a cube knows about its keys, references and dates.

Start reading at `optimizer.py`. `planner/rewrites.py` has the names of the rewrites.
"""
