"""Record of a task in the consensus store: what it does, which node does it, and the documents that were sent.

Every node of the database can continue a task, like a subscription. This module does no I/O.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from app_framework._internal.text.json_text import is_equal
from app_framework.documents.tasks.definition import TaskDefinition
from app_framework.documents.tasks.subscription import ProgressRecord, ReadDocuments

PREFIX = "documents.tasks"
"""The prefix of the keys of all records. The id of the database and the name of the task follow."""
PAUSED = "it is paused since its database was restored. To resume it, send its definition again with PUT"
"""The error of a restored task. Otherwise, a drill would send documents to the receivers of production."""


@dataclass(frozen=True, slots=True)
class TaskRecord(ProgressRecord):
    """A task of a database.

    Args:
        name: its name.
        document: its definition as the user wrote it, with its secrets.
        progress: the documents that were sent.
        owner: the node that does it; empty before the first one.
        trouble: why the last attempt failed; empty if it did not. The name is part of the stored record.
        documents: the number of documents that were sent.
        last_run: the time at which the last ones were accepted, in ISO 8601; empty before.
        replica: the log id of the replica that has accepted them, if the destination is a database.
        id: changes when the task begins anew.
        revision: the revision of the record in the consensus store.
    """

    name: str
    document: Mapping[str, Any]
    progress: ReadDocuments = field(default_factory=ReadDocuments.begin)
    owner: str = ""
    trouble: str = ""
    documents: int = 0
    last_run: str = ""
    replica: str = ""
    id: str = ""
    revision: int = 0

    @property
    def definition(self) -> TaskDefinition:
        """The definition of the task."""
        return TaskDefinition.parse(self.document)

    @property
    def fills_table(self) -> bool:
        """Whether it fills a table, which each node does by itself. See `table_tasks`."""
        return "table" in self.document

    def changed(self, document: Mapping[str, Any], id_: str = "") -> TaskRecord:
        """Return the record with another definition. With other documents or another destination, it begins anew.

        Args:
            document: the definition.
            id_: the new id if it does.
        """
        former = self.definition
        new = TaskDefinition.parse(document)
        is_same_query = former.query == new.query and is_equal(asdict(former.query), asdict(new.query))
        if former.target.place == new.target.place and is_same_query:
            return replace(self, document=document, trouble="")
        return TaskRecord(self.name, document, owner=self.owner, id=id_, revision=self.revision)

    def sent(self, progress: ReadDocuments, documents: int, now: str, *, replica: str = "") -> TaskRecord:
        """Return the record after some documents were accepted."""
        count = self.documents + documents
        last_run = now if documents else self.last_run
        return replace(
            self, progress=progress, documents=count, last_run=last_run, trouble="", replica=replica or self.replica
        )


def choose_node(key: str, record: TaskRecord, members: Sequence[str], silent: Collection[str]) -> tuple[str, str]:
    """Return the node that has to do a task, and why there is none.

    Every node comes to the same result without messages. The present node keeps its tasks. Those of a node that is gone
    are spread over the others.

    Args:
        key: the key of the task.
        record: the task.
        members: the nodes that have a complete copy of the database.
        silent: the nodes that do not respond.
    """
    if record.trouble == PAUSED:
        return "", PAUSED
    pinned = record.definition.node
    if pinned:
        if pinned not in members:
            return "", f"it may run on {pinned} only, which has no complete copy of the database now"
        return ("", f"it may run on {pinned} only, which does not respond") if pinned in silent else (pinned, "")
    usable = [node for node in members if node not in silent]
    if not usable:
        return "", "no node with a complete copy of the database answers"
    if record.owner in usable:
        return record.owner, ""
    return min(usable, key=lambda node: hashlib.sha256(f"{key} {node}".encode()).digest()), ""
