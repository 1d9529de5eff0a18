"""Moves rows in and out of a cube: streamed results, drillthroughs, Arrow, deletions and external engines.

Start reading at `cellstream.py`.
"""
