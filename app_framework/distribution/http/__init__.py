"""The HTTP interface of distributed cubes. Start reading at `autoconfigure.py`."""
