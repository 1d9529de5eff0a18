"""Defaults that the properties share with the classes that use them. Every start loads this, so keep it light."""

from typing import Final

COPIES = 2
PARTITIONS = 64
STORAGE: Final = "disk"
ACK: Final = "all"
ON_SPLIT: Final = "consistent"
POLICY: Final = "partitioned"
CONFLICTS: Final = "manual"
