"""The OpenAPI documentation of a node.

Start reading at `openapi.py`.
"""
