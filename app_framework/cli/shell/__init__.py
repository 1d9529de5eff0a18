"""The language of `af shell`: its words, and its commands for documents and keyed tables."""
