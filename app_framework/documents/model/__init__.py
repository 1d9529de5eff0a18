"""The values of document databases, without I/O: change vectors, versions, conflict resolution and queries.

Start reading at `change_vector.py`.
"""
