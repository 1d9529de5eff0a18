"""The nodes of a test and the network between them, and nodes that consist of one data cube or query cube.

Start reading at `cube_nodes.py`.
"""
