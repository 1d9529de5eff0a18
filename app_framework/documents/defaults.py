"""Defaults that the properties share with the classes that use them. Every start loads this, so keep it light."""

REPLICATION_FACTOR = 1
REPORT_INTERVAL_S = 1.0
PREFERRED_AFTER_S = 5.0
REHAB_AFTER_S = 60.0
REPLACE_AFTER_S = 900.0
