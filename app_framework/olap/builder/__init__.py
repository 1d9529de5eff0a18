"""Checks the declarations of a cube against its tables, and builds its model.

Start reading at `cube_builder.py`.
"""
