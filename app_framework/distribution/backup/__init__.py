"""Backups of the decisions on distributed cubes. Start reading at `source.py`."""
