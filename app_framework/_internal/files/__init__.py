"""Stored files: how they are replaced, checked, listed and deleted without losing data."""
