"""A node with one document database and one document.

af run benchmarks.subjects.document_node:app
"""

from __future__ import annotations

from app_framework import Application
from app_framework.boot import Lifecycle, component
from app_framework.documents import DocumentDatabases
from app_framework.documents.storage.document import change_of
from benchmarks.subjects.document import DOCUMENT


@component
class FirstDocument(Lifecycle):
    """Writes the document that is read, as soon as its database exists."""

    phase = 950

    def __init__(self, databases: DocumentDatabases) -> None:
        self._databases = databases

    async def start(self) -> None:
        """Create the database."""
        await self._databases.create("Spade")
        await self._databases["Spade"].write([change_of("users/1", DOCUMENT)])

    async def stop(self) -> None:
        """Do nothing."""


app = Application(name="documents", sources=[FirstDocument])
