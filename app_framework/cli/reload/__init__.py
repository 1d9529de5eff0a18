"""`af run --reload`: replaces the process of an application when its files change."""
