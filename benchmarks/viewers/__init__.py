"""A thousand tenants with the embedded dashboard of the guide."""
