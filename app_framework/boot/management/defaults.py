"""Defaults that the properties share with the classes that use them. Every start loads this, so keep it light."""

from typing import Final

BASE_PATH: Final = "/actuator"
HEALTH_TIMEOUT_S = 10.0
SLOW_INDICATOR_S = 5.0
WATCHDOG_LAG_LIMIT_S = 10.0
WATCHDOG_INTERVAL_S = 0.5
LOG_FILE_BYTES_MAX = 10_000_000
LOG_FILE_HISTORY_MAX = 7
