"""Continuous queries, which send a view first and then its changes.

Start reading at `service.py`. `state.py` has its logic as pure functions.
"""
