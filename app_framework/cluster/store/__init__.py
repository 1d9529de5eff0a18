"""The consensus store: its interface, and implementations on SQLite, on JetStream and through another node.

Start reading at `interface.py`.
"""
