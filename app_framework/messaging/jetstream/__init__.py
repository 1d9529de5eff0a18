"""JetStream streams: reading them without a gap, creating them, and publishing to them."""
