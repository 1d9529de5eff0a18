"""Finds cubes by the words of a question, such as "What were our revenues by city?"."""

from __future__ import annotations

import difflib
import re
import unicodedata
from collections import Counter
from collections.abc import Mapping

WORDS_MAX = 50
"""The most words of a question that are looked up."""
WORD_CHARS_MAX = 40
FILLERS = re.compile(
    "a|about|all|an|and|any|are|as|at|be|by|can|did|do|does|each|for|from|give|had|has|have|how|i|in|is|it|many|me|most"
    "|much|my|of|on|or|our|per|please|s|show|tell|that|the|their|there|this|to|us|was|we|were|what|when|where|which|who"
    "|why|with|you"
)
"""The words of a question that say nothing about its subject."""


def rank_cubes(text: str, texts: Mapping[str, str]) -> list[str]:
    """Return the cubes that have a word of a question, the best first. Rare words count more than common ones.

    Args:
        text: words or a sentence. If it is empty, all cubes are returned.
        texts: the names, captions and descriptions in each cube.

    >>> cubes = {"stock": "city product", "sales": "city netRevenue", "staff": "salary"}
    >>> rank_cubes("Which cities had the most revenues?", cubes)
    ['sales', 'stock']
    """
    words = _split(text[: WORDS_MAX * WORD_CHARS_MAX])
    if not words:
        return list(texts)
    wanted = dict.fromkeys(map(_stem, [word for word in words if not FILLERS.fullmatch(word)] or words))
    stems = {cube: {*map(_stem, _split(text))} for cube, text in texts.items()}
    known = set[str]().union(*stems.values())
    scores = Counter[str]()
    for word in list(wanted)[:WORDS_MAX]:
        # Only a word that no cube has is taken for a part of a word or a typing error.
        meant = (
            {word} & known
            or {stem for stem in known if word in stem and (len(word) > 2 or len(wanted) == 1)}
            or {*difflib.get_close_matches(word, known, cutoff=0.82)}
        )
        found = [cube for cube in texts if stems[cube] & meant]
        for cube in found:
            scores[cube] += 1_000 + 1_000 // len(found) + (500 if meant & {*map(_stem, _split(cube))} else 0)
    return sorted((cube for cube in texts if cube in scores), key=lambda cube: -scores[cube])


def fold_text(text: str) -> str:
    """Return a text without case and accents.

    >>> fold_text("Zürich")
    'zurich'
    """
    if text.isascii():
        return text.lower()
    return "".join(
        character
        for character in unicodedata.normalize("NFKD", text.casefold())
        if not unicodedata.combining(character)
    )


def _split(text: str) -> list[str]:
    return re.findall(r"[^\W_]+", fold_text(re.sub(r"(?<=[a-z])(?=[A-Z])", " ", text)))


def _stem(word: str) -> str:
    """Return an English word without its ending, so that `cities` equals `city` and `delayed` equals `delays`."""
    return re.sub(r"(?<=...)(?:ies|ied|ing|es|ed|(?<!s)s|e|ys|yed|ying|y)$", "", word)
