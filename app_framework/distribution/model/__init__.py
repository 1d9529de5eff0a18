"""The models that data cubes publish, and the one that a query cube merges from them. Start at `published_model.py`."""
