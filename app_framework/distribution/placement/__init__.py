"""Placed tables: each node copies some parts of a source, and the cubes over the table serve all parts.

Each such cube becomes a data cube on every node, and a query cube takes its name. Start reading at `cube.py`.
"""
