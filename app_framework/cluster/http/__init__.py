"""The HTTP interface of the cluster. Start reading at `autoconfigure.py`."""
