"""Finds the files of opened data, groups them into tables, and names those that are left out or overlap."""
