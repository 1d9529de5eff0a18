"""One application in the process of a test: its start, its files, its routes, its messages and its databases.

Start reading at `runner.py`.
"""
