"""The routes of streams."""
