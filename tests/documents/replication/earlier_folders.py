"""Stops nodes and copies their folders, so that a test can put an earlier state back."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Collection

from tests.tables.hive import Hive


def has(nodes: Hive, database: str, document: str = "") -> bool:
    """Return whether all nodes have a database, and a document in it."""
    return all(
        database in each and (not document or each[database].read(document) is not None)
        for each in nodes.databases.values()
    )


async def stop_all(nodes: Hive) -> None:
    for node in tuple(nodes.nodes):
        await nodes.stop(node)


async def snapshot(nodes: Hive, names: Collection[str]) -> Callable[[], None]:
    """Return a function that brings the present folders of some nodes back. All nodes are stopped."""
    saved = nodes.folder / "snapshots"
    for name in names:
        shutil.copytree(nodes.folder / name, saved / name, ignore=shutil.ignore_patterns("*.new"))

    def restore() -> None:
        for name in names:
            shutil.rmtree(nodes.folder / name)
            shutil.copytree(saved / name, nodes.folder / name)

    return restore
