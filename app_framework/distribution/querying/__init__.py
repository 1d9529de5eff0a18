"""The steps of a query to a query cube. Start reading at `query_runner.py`."""
