"""JetStream streams for tests of clusters, on a simulated server or on a real one."""

STREAM_SERVER = "nats"
"""The name of that server on the simulated network."""
