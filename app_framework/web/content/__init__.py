"""The content of requests and responses: bodies, JSON, and the headers that choose a format."""
