"""One cube in a test: its rows, its model and its results.

Start reading at `cube_tester.py`.
"""
