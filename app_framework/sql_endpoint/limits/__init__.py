"""The limits that keep one client from stopping the node. Each is checked before the work that it bounds.

Start reading at `statements.py`.
"""
