"""The checks and the answers that keyed tables have for all callers, and the tables that components receive."""
