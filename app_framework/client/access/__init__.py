"""The ways in which the classes for cubes and keyed tables reach their data: over HTTP, or inside a node."""
