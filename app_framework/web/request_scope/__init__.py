"""The end of a request's own components, such as its transaction, and the answer that waits for it."""
