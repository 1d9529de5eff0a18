"""The life of one request: its components, its time limit, and the response that waits until they are closed."""
