"""Whole copies: each listed node has all rows of a table, and answers with its ordinary cubes.

A node without a current copy sends each whole request to one that has it. Nothing is merged, and no rows are
replicated: every node reads the source by itself. Start reading at `cube.py`.
"""
