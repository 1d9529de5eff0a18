"""The life of one request: its components, its time limit, and the answer that waits until they are closed."""
