"""The limits of a database."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class DatabaseLimits:
    """The limits of one database.

    Args:
        threads: the number of threads that queries use together; None for one per processor, as far as memory allows.
        memory_limit: the memory in bytes above which queries use the disk; None for `data_memory_bytes`.
        pool_size: the number of queries that run at once.
        queue_size: the number of waiting queries above which more are refused.
        query_timeout_s: the default time for a query, including waiting.
        streams_max: the number of results that can be read row by row at once.
        commit_queue_size: the number of commits that can wait for the running one.
        commit_timeout_s: the default time for a commit, including waiting.
        versions_kept: the number of versions that can be read, including the newest.
        branches_max: the largest number of branches beside master.
        rejects_bytes_max: the total size of the files of rejected rows.
        rejected_rows_max: the number of rows that one commit may reject.
        log_bytes_max: the size of a file's log above which a commit writes it into the tables.
    """

    threads: int | None = None
    memory_limit: int | None = None
    pool_size: int = 2
    queue_size: int = 64
    query_timeout_s: float = 30.0
    streams_max: int = 16
    commit_queue_size: int = 256
    commit_timeout_s: float = 120.0
    versions_kept: int = 10
    branches_max: int = 16
    rejects_bytes_max: int = 1 << 30
    rejected_rows_max: int = 100_000
    log_bytes_max: int = 256_000_000
