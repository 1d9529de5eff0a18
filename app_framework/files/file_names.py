"""What the paths and addresses of files say about them."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from urllib.parse import unquote

LOCK = "~$"
"""The beginning of the names of files that office programs keep beside a document while it is open."""


SCHEMES = ("s3://", "https://", "http://")


FolderValues = Mapping[str, str | None]
"""The columns whose values are in the names of a file's folders."""


_NULL_PARTITION = "__HIVE_DEFAULT_PARTITION__"


_JOB_FILE = re.compile(
    r"_SUCCESS|_(started|committed)_\w+|_(common_)?metadata|_temporary|_spark_metadata|\.spark-staging-.*"
    r"|\..*\.crc|.*_\$folder\$"
)


_CUT_PASSWORD = re.compile(r"[^/?#@:\[]*:(?!\d+(?:[/?#]|$))[^/?#@]*[/?#].*@")
"""The beginning of an address, after its scheme, whose password has a character that ends the name of a host."""


def is_remote(name: str) -> bool:
    """Return whether the name of a source is an address instead of a path."""
    return name.startswith(SCHEMES)


def has_cut_password(address: str) -> bool:
    """Return whether the password in an address has a ``/``, ``?`` or ``#`` that is not percent-encoded."""
    return _CUT_PASSWORD.match(address.partition("://")[2]) is not None


def shown_address(address: str) -> str:
    """Return an address without passwords and signatures.

    >>> shown_address("https://ana:secret@example.org/a.csv?signature=1"), shown_address("s3://key:se/cret@sales/a.csv")
    ('https://example.org/a.csv', 's3://sales/a.csv')
    """
    scheme, _, rest = address.partition("://")
    cut = _CUT_PASSWORD.match(rest)
    host, slash, path = (rest[cut.end() :] if cut else rest).partition("?")[0].partition("/")
    return f"{scheme}://{host.rpartition('@')[2]}{slash}{path}"


def is_job_file(names: Sequence[str]) -> bool:
    """Return whether a file is one that Spark and Hadoop write beside the rows, or is in one of their work folders.

    Args:
        names: the parts of its path that a pattern has matched.

    >>> is_job_file(["day=1", "_SUCCESS"]), is_job_file(["_temporary", "part-0.csv"]), is_job_file(["_2026.csv"])
    (True, True, False)
    """
    return any(map(_JOB_FILE.fullmatch, names))


def folder_values(folders: Sequence[str]) -> FolderValues:
    """Return the values that folders called ``region=EU`` give to the files in them."""
    named = (folder.partition("=") for folder in folders if "=" in folder)
    return {unquote(name): None if value == _NULL_PARTITION else unquote(value) for name, _, value in named}
