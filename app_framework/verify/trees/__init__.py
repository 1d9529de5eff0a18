"""Trees, flattened a second time and without any code of the cube.

Start reading at `naive_tree.py`.
"""
