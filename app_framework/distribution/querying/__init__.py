"""The steps of a query to a query cube. Start reading at `scatter_gather.py`."""
