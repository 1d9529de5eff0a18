"""The checks and the results that keyed tables have for all callers, and the tables that components receive."""
