"""The work of a data cube for query cubes. Start reading at `data_cube_service.py`."""
