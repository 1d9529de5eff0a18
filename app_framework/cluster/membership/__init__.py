"""The running membership service: discovery, heartbeats, leader election and recovery.

Start reading at `agent.py`, then `session.py`.
"""
