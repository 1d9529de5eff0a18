"""One cube in a test: its rows, its model and its answers.

Start reading at `cube_tester.py`.
"""
