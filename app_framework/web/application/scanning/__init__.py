"""Selects what a scan serves, refuses what may bypass a guard or a switch, and names the other additions."""
