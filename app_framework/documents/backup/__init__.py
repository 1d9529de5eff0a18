"""Backups of document databases. Start reading at `source.py`."""
