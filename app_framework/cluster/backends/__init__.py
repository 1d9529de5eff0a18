"""The messaging servers that a node uses: embedded, external or in memory.

Start reading at `interface.py`.
"""
