"""The HTTP interface of keyed tables. Start reading at `autoconfigure.py`."""
