"""The rows that no source has, in an application with placement: written tables and branches.

Writes through cubes reach all nodes. Nothing copies them later, so nodes compare digests and warn of differences. Start
reading at `comparison.py`.
"""
