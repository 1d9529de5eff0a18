"""The way of a request from the socket to the routes: uvicorn, the request middleware and its checks.

Start reading at `server.py`.
"""
