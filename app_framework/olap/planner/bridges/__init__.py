"""Levels in bridge tables, of which a fact may have several members."""
