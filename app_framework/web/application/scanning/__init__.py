"""Checks that a scan bypasses no guard or switch of the author, and names what it adds."""
