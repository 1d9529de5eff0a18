"""The messages and records that data cubes and query cubes exchange. Start reading at `contribution.py`."""
