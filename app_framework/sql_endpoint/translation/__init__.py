"""Turns each `SELECT` over a cube into a query of that cube.

Start reading at `cube_statements.py`.
"""
