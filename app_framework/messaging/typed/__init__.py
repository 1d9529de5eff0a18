"""Typed messages on top of the messenger.

`message_type` converts them to JSON and back, `messages` publishes them, `declarations` reads the methods with
`@on_message`, and `listeners` calls those. The package `outbox` stores and delivers durable events.
"""
