"""The HTTP interface of backups. Start reading at `autoconfigure.py`."""
