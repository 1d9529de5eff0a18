"""Converts the keys under which warnings were accepted to their present ids.

Earlier releases have stored sentences, or ids of other facts, and users may copy a sentence from a page or the log.
Such a key is recognised only beside its warning, so it is converted when the warnings are known.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from app_framework.files.errors import setting
from app_framework.inference.opened.warning_kinds import ModelWarning

_NULL_WORDS = re.compile(r"`null-words: [^`]+`")
_PROTECTION = re.compile(r"(?<=`)(?: and `columns: [^`]+`| \(which makes .*? text\))+")


def upgrade_accepted(entries: Mapping[str, str], present: Iterable[ModelWarning]) -> dict[str, str]:
    """Return accepted warnings with some present ones under their ids. Other keys stay, as their warning may return.

    Args:
        entries: the text of each accepted warning, by its key.
        present: the warnings.
    """
    keys = {_normalise(key): key for key in entries}
    upgraded: dict[str, str] = {}
    replaced: set[str] = set()
    for warning in present:
        if found := _find_keys(warning, keys):
            upgraded[warning.id] = warning.text
            replaced.update(found)
    return {key: text for key, text in entries.items() if key not in replaced} | upgraded


def write_former_advice(text: str, null_values: Sequence[str]) -> str:
    """Return a warning about a column of texts with the advice that release 0.9 has stored as a part of it."""
    former = _NULL_WORDS.sub(lambda _: setting("null-values", [*null_values]), text)
    return _PROTECTION.sub("", former)


def _find_keys(warning: ModelWarning, keys: Mapping[str, str]) -> list[str]:
    """Return those of some keys, by their normalised form, that accept a warning."""
    own = map(_normalise, (warning.id, *warning.former_ids, warning.text, *warning.other_texts))
    found = [keys[key] for key in own if key in keys]
    parts = [_normalise(part) for part in warning.former_parts]
    if all(part in keys for part in parts):
        found += [keys[part] for part in parts]
    return found


def _normalise(text: str) -> str:
    """Return a text without what pages add to it: a capital, a period and line breaks."""
    plain = " ".join(text.split()).rstrip(".")
    return plain[:1].lower() + plain[1:]
