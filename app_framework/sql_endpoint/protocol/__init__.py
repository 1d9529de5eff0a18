"""The server of the PostgreSQL protocol: connections, sessions, and values on the wire.

Start reading at `server.py`, then `connection.py`.
"""
