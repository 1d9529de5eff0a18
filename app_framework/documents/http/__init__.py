"""The HTTP interface of document databases. Start reading at `autoconfigure.py`."""
