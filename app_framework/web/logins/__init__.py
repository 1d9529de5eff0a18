"""Requests whose login is missing or has ended."""
