"""The HTTP interface of cubes. Start reading at `autoconfigure.py`."""
