"""The rows that no source has, in an application with placement: written tables and branches.

Writes to branches reach all nodes, and those of feeds only one. Nothing copies them later, so nodes compare digests and
warn of differences. Start reading at `comparison.py`.
"""
