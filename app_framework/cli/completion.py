"""Completion of names that only a running node knows: cubes, measures and levels.

A shell requests it with each Tab. The node gets a short time to respond, and an error completes nothing.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING

from click.shell_completion import CompletionItem

from app_framework.cli.connection import connection_of

if TYPE_CHECKING:
    import click

    from app_framework.client import Client

    Complete = Callable[[click.Context, click.Parameter, str], list[CompletionItem]]

TIMEOUT_S = 1.5
"""Seconds to wait for the node."""

Names = Iterator[tuple[str, str]]
"""Names with a description, which some shells show."""


def completes(*kinds: str, end: str = "") -> Complete:
    """Return the completion of an option that accepts names with commas between them.

    Args:
        *kinds: ``measures`` and ``levels`` of the cube in the command line.
        end: the text behind each name.
    """

    def complete(context: click.Context, _: click.Parameter, incomplete: str) -> list[CompletionItem]:
        before, comma, begun = incomplete.rpartition(",")
        given = {*before.split(",")}
        # While the value of an option is missing, click leaves the argument among the remaining words.
        cube = context.params.get("cube") or next(iter(context.args), None)
        found = _fetch_matching_names(context, begun, lambda client: _parts(client, cube, kinds))
        return [CompletionItem(f"{before}{comma}{name}{end}", help=about) for name, about in found if name not in given]

    return complete


def complete_cube(context: click.Context, _: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """Return the cubes whose names begin with a text."""
    return [CompletionItem(name, help=about) for name, about in _fetch_matching_names(context, incomplete, _cubes)]


def _fetch_matching_names(context: click.Context, begun: str, read: Callable[[Client], Names]) -> Names:
    if context.params.get("user") is not None and context.params.get("password") is None:
        return  # the command would ask for the password
    with contextlib.suppress(Exception), connection_of(context.params).client(timeout_s=TIMEOUT_S) as client:
        yield from ((name, about) for name, about in read(client) if name.startswith(begun))


def _cubes(client: Client) -> Names:
    from app_framework.client.description import cubes_in, description_of

    yield from ((str(cube["name"]), description_of(cube)) for cube in cubes_in(client.cubes.discovery()))


def _parts(client: Client, cube: str | None, kinds: Iterable[str]) -> Names:
    from app_framework.client.description import description_of, levels_of

    if cube is None:
        return
    document = client.cubes[cube].discovery()
    if "measures" in kinds:
        yield from ((str(measure["name"]), description_of(measure)) for measure in document["measures"])
    if "levels" in kinds:
        yield from ((level.name, description_of(level.document) or level.dimension) for level in levels_of(document))
