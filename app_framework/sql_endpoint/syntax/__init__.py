"""The text of a statement and the tree that the parser makes of it.

Start reading at `syntax_tree.py`.
"""
