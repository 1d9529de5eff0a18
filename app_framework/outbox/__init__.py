"""Durable events: stored in the transaction of their publisher, and removed in that of their listener.

`publisher` writes one row of `tables` for each target, which is a listener in `subscriptions` or a receiver elsewhere.
A `dispatcher` for each target claims rows from the `queue`, and hands them to one of the `targets`, each `attempt`
within `limits`. Claims hold while their process has a `heartbeat`. The `inbox` stores the events of other services,
`service` runs all this in a node, and `health` shows it. Users import from `app_framework.messaging`.
"""
