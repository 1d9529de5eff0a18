"""Writes to a query cube, which are forwarded to the nodes with the rows. Start reading at `cube_writer.py`."""
