"""Backups of keyed tables. Start reading at `source.py`."""
