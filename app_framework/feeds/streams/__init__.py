"""Tables whose source is a JetStream stream."""
