"""Explanations of why a measure changed between two periods."""
