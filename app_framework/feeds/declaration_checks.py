"""Checks of the configured feeds before they start."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelProblem
from app_framework.database.loading.setting_checks import check_settings
from app_framework.database.model.source import shown
from app_framework.errors import near_matches
from app_framework.files.formats import format_of
from app_framework.messaging.errors import InvalidSubjectError
from app_framework.messaging.messengers import Messengers, UnknownMessengerError
from app_framework.messaging.subject import check_pattern, check_queue, matches

if TYPE_CHECKING:
    from app_framework.feeds.properties import FeedProperties

NEEDS_KEY = "needs a `key` for durable events, because an event that is sent again would add a second row."


def problems_of(
    feeds: Mapping[str, FeedProperties], tables: Collection[str] | None, messengers: Messengers | None = None
) -> list[ModelProblem]:
    """Return all errors in the feeds.

    Args:
        feeds: the configuration of each feed, by name.
        tables: the names of the existing tables; None if they are not known.
        messengers: the messengers of the node; None if they do not exist yet, or not at all.
    """
    problems: list[ModelProblem] = []
    taken: dict[tuple[str, str], str] = {}
    for name, feed in feeds.items():
        path = ("feeds", name)
        if tables is not None and feed.table not in tables:
            near = near_matches(feed.table, tables)
            text = f"there is no table {feed.table!r}."
            problems.append(ModelProblem((*path, "table"), "UNKNOWN_TABLE", text, near, word=feed.table))
        if feed.directory is not None:
            problems += _find_directory_problems(path, feed)
            place = (str(feed.directory.resolve()), feed.pattern)
            if (other := taken.setdefault(place, name)) != name:
                text = f"feeds {other!r} and {name!r} take the same files; give one of them another `pattern`."
                problems.append(ModelProblem((*path, "directory"), "DUPLICATE_FEED", text))
        else:
            problems += _find_subject_problems(path, feed, messengers)
    return problems


def find_missing_keys(
    feeds: Mapping[str, FeedProperties], keyless: Collection[str], forwarded: Collection[str]
) -> Iterator[ModelProblem]:
    """Yield an error for each feed that would write durable events into a table without a key."""
    for name, feed in feeds.items():
        if feed.table in keyless and any(matches(feed.subject or "", subject) for subject in forwarded):
            yield ModelProblem(("feeds", name, "table"), "MISSING_KEY", f"table {feed.table!r} {NEEDS_KEY}")


def _find_directory_problems(path: tuple[str, ...], feed: FeedProperties) -> Iterator[ModelProblem]:
    directory = feed.directory
    assert directory is not None
    if written := feed.format or format_of(feed.pattern):  # other patterns can match files of several formats
        yield from check_settings(path, feed.settings(), written, shown(directory / feed.pattern))
    if directory.is_dir():
        return
    if directory.exists():
        yield ModelProblem((*path, "directory"), "NO_DIRECTORY", f"{shown(directory)} is a file, not a directory.")
        return
    beside = [entry.name for entry in directory.parent.iterdir()] if directory.parent.is_dir() else []
    text = f"there is no directory {shown(directory)}; create it first."
    near = near_matches(directory.name, beside)
    yield ModelProblem((*path, "directory"), "NO_DIRECTORY", text, near, word=directory.name)


def _find_subject_problems(
    path: tuple[str, ...], feed: FeedProperties, messengers: Messengers | None
) -> Iterator[ModelProblem]:
    try:
        check_pattern(feed.subject or "")
    except InvalidSubjectError as error:
        yield ModelProblem((*path, "subject"), "INVALID_SUBJECT", str(error))
    try:
        check_queue(feed.queue_group)
    except InvalidSubjectError:
        text = f"a queue group has no spaces: {feed.queue_group!r}."
        yield ModelProblem((*path, "queue-group"), "INVALID_SUBJECT", text)
    if messengers is not None:
        try:
            messengers.get(feed.messenger)
        except UnknownMessengerError as error:
            where = (*path, "messenger" if feed.messenger else "subject")
            yield ModelProblem(where, "UNKNOWN_MESSENGER", f"{error}.")
