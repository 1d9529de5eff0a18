"""Decides where a write through a cube goes, and sends it there.

Start reading at `forwarder.py`. `query_cube_writer.py` chooses the way for a query cube, and `shared_tables.py` for a
cube beside a placement. `serving/table_service.py` or the log receives the write.
"""
