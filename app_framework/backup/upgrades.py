"""The installation and the file of backups that earlier releases have made, which do not name them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from app_framework.backup.labels import Label
from app_framework.backup.source import UPGRADED


def adopt_labels(labels: list[Label], find_adopter: Callable[[], str | None]) -> list[Label]:
    """Give the backups of releases up to 0.4, which have no label, the installation that has adopted them."""
    if any(not label.number for label in labels) and (adopter := find_adopter()):
        return [label if label.number else replace(label, installation=adopter) for label in labels]
    return labels


def list_file_ids(labels: Sequence[Label]) -> list[str]:
    """Return the id of the file that each backup is of.

    Up to 0.5, analytic databases had no id. A file that is as old as that continues their backups.
    """
    heir = next((label.file_id for label in labels if label.file_id.startswith(UPGRADED)), "")
    return [label.file_id or heir for label in labels]
