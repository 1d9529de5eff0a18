"""One state of a lake table, whatever its format."""

from __future__ import annotations

import json
import re
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Set
from contextlib import contextmanager
from functools import cached_property
from importlib.util import find_spec
from pkgutil import resolve_name
from typing import TYPE_CHECKING

from app_framework._internal.installation import FRAMEWORK, install_command
from app_framework._internal.system.authorities import describe_certificate_error
from app_framework.database.versions.receipt import Receipt
from app_framework.files.errors import FileRefusedError
from app_framework.files.file_names import shown_address

if TYPE_CHECKING:
    import pyarrow as pa

    from app_framework.database.lakes.predicates import Predicate
    from app_framework.database.model.source import Source

LIBRARIES = {"delta": "deltalake", "iceberg": "pyiceberg"}
REASON_CHARS_MAX = 500


class LakeSnapshot(ABC):
    """The state of a table at the time when it was opened.

    Attributes:
        label: the version of a Delta table, or the id of an Iceberg snapshot.
        identity: differs if the same label means other rows, because the table was created again or has other columns.
    """

    label: str
    identity: str

    @cached_property
    @abstractmethod
    def schema(self) -> pa.Schema:
        """Its columns."""

    @abstractmethod
    def restrict(self, predicate: Predicate) -> None:
        """Leave out the files without rows that satisfy a predicate. If the library raises, nothing has changed."""

    @abstractmethod
    def list_files(self) -> Mapping[str, bool]:
        """Return the paths of the data files below the table's folder, each with whether all of its rows count."""

    @abstractmethod
    def read_batches(self, files: Set[str] | None = None) -> Iterator[pa.RecordBatch]:
        """Yield all rows, or those of some files if `reads_single_files`."""

    @property
    def reads_single_files(self) -> bool:
        """Whether the library can read some files without the others."""
        return True

    @property
    def position(self) -> list[str]:
        """The value that is stored with the rows, to recognise this state."""
        return [self.label, self.identity]

    def make_receipt(self, table: str) -> Receipt:
        """Return the record that a table of the database has these rows."""
        return Receipt(name_feed(table), "position", json.dumps(self.position), replaces=True)


def name_feed(table: str) -> str:
    """Return the name under which the database keeps the snapshot of a table."""
    return f"lake of {table}"


def open_snapshot(source: Source) -> LakeSnapshot:
    """Return the current state of a table.

    Raises:
        FileRefusedError: there is no such table, or its library is missing or cannot read it.
    """
    kind = source.format
    if not all(map(find_spec, (LIBRARIES[kind], "pyarrow"))):
        advice = f"Install it: {install_command(f'{FRAMEWORK}[{kind}]')}"
        raise FileRefusedError(f"{kind.title()} tables need the extra `{kind}`", advice=advice)
    with library_errors(source):
        snapshot: LakeSnapshot = resolve_name(f"{__package__}.{kind}:{kind.title()}Snapshot")(source)
    return snapshot


@contextmanager
def library_errors(source: Source) -> Iterator[None]:
    """Raise the errors of a library as refusals. They have no common class, and name the features that it lacks."""
    try:
        yield
    except FileRefusedError:
        raise
    except Exception as error:
        text = describe_certificate_error(error) or str(error)
        reason = " ".join(re.sub(r"\x1b\[[0-9;]*m", "", text).split()) or type(error).__name__
        reason = re.sub(r"\w+://\S+", lambda found: shown_address(found[0]), reason)[:REASON_CHARS_MAX].rstrip(".")
        raise FileRefusedError(f"{LIBRARIES[source.format]} cannot read the table: {reason}") from error
