"""Compares the rows that neither a source nor the log has, in an application with placement.

Writes to branches without a log reach all nodes, and those of feeds only one. Nothing copies them later, so nodes
compare digests, and refuse the queries that a difference affects. Start reading at `copy_comparison.py`.
"""
