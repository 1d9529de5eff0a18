"""Defaults that the properties share with the classes that use them. Every start loads this, so keep it light."""

from typing import Final

ON_ERROR: Final = "refuse"
COMMIT_TIMEOUT_S = 600.0
PATTERN: Final = "*"
ORDER: Final = "name"
AFTERWARDS: Final = "move"
INTERVAL_S = 1.0
FILES_MAX = 100_000
ROWS_MAX = 10_000
DELAY_MAX_S = 0.05
MESSAGES_MAX = 10_000
BYTES_MAX = 64_000_000
