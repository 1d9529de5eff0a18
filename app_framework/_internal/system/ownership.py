"""Says who may end this process. It imports nothing, because every command loads it."""

is_own_process = False
"""Whether the program is `af` itself, whose exit code is that of the application. A test may also call its commands."""
