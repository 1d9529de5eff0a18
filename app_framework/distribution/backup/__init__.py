"""Backups of the cluster metadata of distributed cubes. Start reading at `source.py`."""
