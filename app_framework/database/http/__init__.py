"""The HTTP interface of the analytic database. Start reading at `autoconfigure.py`."""
