"""Ongoing tasks that read the changes of a database: subscriptions, webhooks, external replication and table feeds.

Start reading at `runner.py`.
"""
