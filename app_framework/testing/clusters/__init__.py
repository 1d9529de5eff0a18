"""A user's application as a cluster in a test, on simulated nodes or on real processes.

Start reading at `cluster.py`.
"""
