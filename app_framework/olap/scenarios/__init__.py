"""Scenarios: the level `@branch`, and the branches that users create through a cube."""
