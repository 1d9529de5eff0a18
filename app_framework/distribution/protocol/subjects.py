"""Subjects of the messages between distributed cubes, and keys of their records in the consensus store.

>>> SubjectNames("Cluster").announcements
'_AF.dist.Q2x1c3Rlcg.news'
"""

from __future__ import annotations

import hashlib
from base64 import urlsafe_b64encode
from dataclasses import dataclass

TOKEN_CHARS_MAX = 120
ROOT = "distribution"
"""The prefix of the keys of all clusters."""


@dataclass(frozen=True, slots=True)
class SubjectNames:
    """The subjects and keys of one cluster of cubes."""

    cluster: str  # the id of the cluster

    @property
    def _root(self) -> str:
        return f"_AF.dist.{token(self.cluster)}"

    @property
    def announcements(self) -> str:
        """The subject of the announcements of data cubes."""
        return f"{self._root}.news"

    @property
    def announcement_requests(self) -> str:
        """The subject on which query cubes request announcements."""
        return f"{self._root}.who"

    def of_data(self, node: str, cube: str, endpoint: str) -> str:
        """Return the subject of an endpoint of a data cube: ``contribution``, ``partial``, ``rows`` or ``told``."""
        return f"{self._root}.d.{token(node, cube)}.{endpoint}"

    @property
    def keys(self) -> str:
        """The prefix of all keys of the cluster."""
        return f"{ROOT}.{token(self.cluster)}"

    def requirements(self, query_cube: str) -> str:
        """Return the prefix of the keys that list the required data cubes of a query cube."""
        return f"{self.keys}.standing.{token(query_cube)}"

    def requirement(self, query_cube: str, node: str, cube: str) -> str:
        """Return the key of the record that a query cube requires a data cube."""
        return f"{self.requirements(query_cube)}.{token(node, cube)}"

    @property
    def cubes(self) -> str:
        """The prefix of the keys of data cubes."""
        return f"{self.keys}.cubes"

    def cube(self, node: str, cube: str) -> str:
        """Return the key of the record of whether a data cube takes part."""
        return f"{self.cubes}.{token(node, cube)}"

    @property
    def write_records(self) -> str:
        """The prefix of the keys of write records."""
        return f"{self.keys}.writes"

    def write_record(self, node: str, cube: str) -> str:
        """Return the key of the record of how far a data cube has been written."""
        return f"{self.write_records}.{token(node, cube)}"

    @property
    def query_cubes(self) -> str:
        """The prefix of the keys of query cubes."""
        return f"{self.keys}.queries"

    def query_cube(self, node: str, name: str) -> str:
        """Return the key of the record of whether a query cube takes part on a node."""
        return f"{self.query_cubes}.{token(node, name)}"


def token(*names: str) -> str:
    """Return one token of a subject for names with any characters. A very long one is replaced by its hash.

    >>> token("node-a", "tpch")
    'bm9kZS1h-dHBjaA'
    """
    word = "-".join(urlsafe_b64encode(name.encode()).decode().rstrip("=").replace("-", "=") for name in names)
    return word if len(word) <= TOKEN_CHARS_MAX else hashlib.sha256(word.encode()).hexdigest()
