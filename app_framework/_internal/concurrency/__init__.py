"""Background tasks and threads, and the ways in which they end."""
