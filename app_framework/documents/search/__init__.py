"""Runs queries over documents, and maintains their indexes.

Start reading at `plan.py`.
"""
