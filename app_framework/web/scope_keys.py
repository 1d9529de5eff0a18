"""The key under which every layer finds the state of a request, without importing the layer that stores it."""

REQUEST_CONTEXT = "app_framework.exchange"
"""The key of the ASGI scope under which the request middleware stores the `RequestContext`."""
