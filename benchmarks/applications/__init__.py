"""Routes, tests and Studio, as the developer of an application meets them. Start reading at `routes.py`."""
