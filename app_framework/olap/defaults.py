"""Defaults that the properties share with the classes that use them. Every start loads this, so keep it light."""

FOLLOW_ROWS_MAX = 50_000
FOLLOW_PACE_S = 0.1
