"""Derives the part of a model that a user may see from the cube rules.

Start reading at `restricted_model.py`.
"""
