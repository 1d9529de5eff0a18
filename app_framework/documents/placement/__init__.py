"""Records and decides which node has which replica.

Start reading at `registry.py`. `supervisor.py` has the decisions as pure functions.
"""
