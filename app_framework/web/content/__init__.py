"""The content of requests and answers: bodies, JSON, and the headers that choose a format."""
