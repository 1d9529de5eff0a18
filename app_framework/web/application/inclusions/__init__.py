"""Decides which of the routers and applications in modules are served, from what the source code does with them."""
