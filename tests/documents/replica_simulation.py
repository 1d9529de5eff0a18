"""Simulates the replicas of one database that exchange pages of changes by chance. A seed determines the whole run.

Pages arrive late, twice or in another order, while clients write and delete, nodes forget deletions, and disks are
lost. There is no cluster and no network, so a run takes a small part of a second.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from contextlib import AbstractContextManager
from pathlib import Path
from unittest import mock

from app_framework._internal.text.json_text import write
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.placement import nodes
from app_framework.documents.settings import DocumentDatabaseSettings
from app_framework.documents.storage.database_file import Change, Page
from app_framework.documents.storage.document import change_of
from app_framework.errors import FrameworkError
from tests.documents.replicas import Replicas, numbers_in, stored_documents

STEPS = 80
KEYS = "prst"
"""The documents to which clients add numbers. The document ``p`` exists from the beginning."""
LATE_MAX = 6
SETTINGS = DocumentDatabaseSettings.of({"conflicts": {"default": {"union": "ids"}}})


class ReplicaSimulation:
    """One run that a seed determines. `run` returns what went wrong, by name.

    Args:
        seed: the seed.
        folder: the folder for the files.
    """

    def __init__(self, seed: int, folder: Path) -> None:
        self.random = random.Random(seed)
        self.folder = folder
        with self.seeded():
            self.replicas = Replicas(folder, self.random.choice(["AB", "ABC"]))
        self.late: list[tuple[DocumentDatabase, Page]] = []
        """Pages that have reached a replica, which has not applied them yet."""
        self.writes: dict[int, str] = {}
        """The document to which each number was added."""
        self.deleted: set[str] = set()
        self.wrong: Counter[str] = Counter()

    def run(self) -> Counter[str]:
        """Run everything, and return what went wrong."""
        steps = [self.append, self.create, self.delete, self.delete, self.forget, self.rest, self.lose_disk]
        steps += 4 * [self.receive] + 4 * [self.apply]
        with self.seeded(), mock.patch("app_framework.documents.database.TOMBSTONE_RETENTION_MS", 0):
            try:
                for replica in self.replicas.databases:
                    self.replicas.wait(replica.use_settings(SETTINGS))
                self.add_number(self.replicas.databases[0], "p")
                self.settle()
                for _ in range(STEPS):
                    self.replicas.wait(asyncio.sleep(0.01))
                    self.random.choice(steps)(self.random.choice(self.replicas.databases))
                    missing = any(not numbers_in(replica, "p") for replica in self.replicas.databases)
                    self.wrong["existing document missing"] += missing
                self.settle()
                self.check()
            except FrameworkError as error:
                self.wrong[type(error).__name__] += 1
            finally:
                self.replicas.close()
        return +self.wrong

    def seeded(self) -> AbstractContextManager[object]:
        """Draw the ids of files from the seed."""
        return mock.patch("secrets.choice", self.random.choice)

    # -- clients -------------------------------------------------------------------------------------------------------

    def append(self, replica: DocumentDatabase) -> None:
        """Add a number to a document. Concurrent additions are merged."""
        self.add_number(replica, self.random.choice(KEYS))

    def create(self, replica: DocumentDatabase) -> None:
        """Write a document that is deleted later."""
        self.add_number(replica, f"x{len(self.writes)}")

    def add_number(self, replica: DocumentDatabase, key: str) -> None:
        number = len(self.writes)
        self.writes[number] = key
        body = write({"ids": sorted({*numbers_in(replica, key), number})})
        self.replicas.wait(replica.write([change_of(key, body)]))

    def delete(self, replica: DocumentDatabase) -> None:
        """Delete a document that nobody writes again."""
        keys = [key for key in self.writes.values() if key not in KEYS and numbers_in(replica, key)]
        if keys:
            key = self.random.choice(keys)
            self.replicas.wait(replica.write([Change(key, None)]))
            self.deleted.add(key)

    # -- replicas ------------------------------------------------------------------------------------------------------

    def receive(self, replica: DocumentDatabase) -> None:
        """Get a page from another replica. It waits, as pages do for their attachments."""
        source = self.random.choice([each for each in self.replicas.databases if each is not replica])
        if len(self.late) < LATE_MAX:
            self.late.append((replica, self.replicas.page(replica, source)))

    def apply(self, _: DocumentDatabase) -> None:
        """Apply one of the pages that wait, maybe not for the last time."""
        if self.late:
            replica, page = self.random.choice(self.late)
            self.replicas.wait(replica.apply(page))
            if self.random.random() < 0.8:
                self.late.remove((replica, page))

    def forget(self, replica: DocumentDatabase) -> None:
        """Let a replica remove the tombstones that it does not need any more."""
        self.replicas.wait(replica.tidy())

    def rest(self, _: DocumentDatabase) -> None:
        """Let all replicas exchange everything and forget deletions, while some pages still wait."""
        self.settle()
        for replica in self.replicas.databases:
            self.forget(replica)

    def lose_disk(self, replica: DocumentDatabase) -> None:
        """Replace the file of a node by a copy of another one, unless changes would be lost."""
        sources = [each for each in self.replicas.databases if each.file.known.covers(replica.file.known)]
        sources.remove(replica)
        if sources and self.random.random() < 0.5:
            self.late = [each for each in self.late if each[0] is not replica]
            copy = self.replicas.copy(replica, self.random.choice(sources), nodes.new_log_id(replica.node))
            self.replicas.wait(copy.use_settings(SETTINGS))

    # -- the end -------------------------------------------------------------------------------------------------------

    def settle(self) -> None:
        """Let all replicas exchange everything."""
        for _ in range(4):
            for target in self.replicas.databases:
                for source in self.replicas.databases:
                    if source is not target:
                        self.replicas.pull(target, source)

    def check(self) -> None:
        """Compare all replicas with each other, and with what clients did."""
        found = [stored_documents(replica) for replica in self.replicas.databases]
        self.wrong["replicas differ"] += any(each != found[0] for each in found)
        for replica in self.replicas.databases:
            self.wrong["deleted document is back"] += any(numbers_in(replica, key) for key in self.deleted)
            for number, key in self.writes.items():
                self.wrong["write lost"] += key not in self.deleted and number not in numbers_in(replica, key)
