"""The data cubes that a query cube knows, admits and requires. Start reading at `data_cube_registry.py`."""
