"""PostgreSQL's catalogue over cubes, and the engine in which statements run.

Start reading at `catalog.py`.
"""
