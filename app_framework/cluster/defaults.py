"""Defaults that the properties share with the classes that use them. Every start loads this, so keep it light."""

HEARTBEAT_S = 0.5
SUSPECT_S = 2.5
INACTIVE_S = 4.0
LEASE_S = 10.0
COMMAND_TIMEOUT_S = 5.0
JOIN_TIMEOUT_S = 10.0
VOTERS_MAX = 5
