"""The state of a cluster as values and pure decisions: registry, election, voters and supervisor.

Start reading at `registry.py`.
"""
