"""The parts that document databases and keyed tables share: sentinels and ages of their files, and metadata.

mark = FileMark(Path("Spade.db"), is_durable=True)
mark.accepts("a text from the file")  # False if the file was restored from a backup
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.storage.file_mark import FileMark as FileMark
    from app_framework.storage.folder_age import FolderAge as FolderAge

lazy_exports(
    globals(), {"app_framework.storage.file_mark": ["FileMark"], "app_framework.storage.folder_age": ["FolderAge"]}
)
