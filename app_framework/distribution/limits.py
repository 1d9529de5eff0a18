"""Limits of distributed cubes. All of them are properties."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class DistributionLimits:
    """Sizes that distributed cubes may reach, and times that they wait for each other."""

    members_max: int = 1_000_000  # the largest number of paths in one hierarchy of one data cube
    # the most rows of a result, and of the partial result of one data cube for one set of cells
    rows_max: int = 1_000_000
    bytes_max: int = 512 << 20  # the most bytes that one data cube sends at once
    heartbeat_s: float = 0.5  # the time between two announcements of a data cube
    suspect_s: float = 2.0  # the time without an announcement after which a data cube is not queried
    discovery_timeout_s: float = 60.0  # the longest time for fetching a contribution
    discovery_concurrency: int = 4  # the number of contributions that are fetched at once
    announcement_s: float = 5.0  # how long a query waits for the announcement of a version that a data cube already has
    mask_s: float = 10.0  # how long masking waits for the replies of query cubes
    deltas_kept: int = 16  # the number of versions whose changes of members a data cube keeps
    failures_max: int = 8  # how often a query is retried with a newer version before it is refused
    compared_rows_max: int = 100_000  # the most rows of a joined table that is compared between nodes key by key
    written_bytes_max: int = 256 << 20  # the largest size of the values in a table without a source with `copies: all`
