"""Decides where a write through a cube goes, and sends it there.

Start reading at `forwarder.py`. `cube_writer.py` finds the nodes with the rows of a query cube, and `shared_tables.py`
chooses between the log and all nodes. `serving/table_service.py` receives the write.
"""
