"""Finds code that has no effect, or another than its author expects, before any component is created."""
