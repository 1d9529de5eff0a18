"""The words for a cube with `parts`. It runs as a query cube over data cubes, which its author has never declared."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelProblem

if TYPE_CHECKING:
    from app_framework.distribution.definition import QueryCubeDefinition

_WORDS = {
    "a query cube": "a cube with parts",
    "query cube": "cube",
    "a data cube": "a part",
    "data cube": "part",
    "an application": "a part",
    "application": "part",
    "; conceal it, or leave it to the data nodes": "; move it to a cube without parts",
    "rename or conceal": "rename",
}
_QUOTED_OR_WORD = re.compile(rf"""(?<!\w)(?:'[^'\n]*'|`[^`\n]*`)|{"|".join(_WORDS)}""", re.IGNORECASE)


def speak_of_parts(text: str) -> str:
    """Return a message in the words of a cube with `parts`. Quoted names stay.

    >>> speak_of_parts("Query cube 'saas' refuses data cube 'application'.")
    "Cube 'saas' refuses part 'application'."
    """

    def translate(found: re.Match[str]) -> str:
        word = _WORDS.get(found[0].lower())
        if word is None:
            return found[0]
        return word[0].upper() + word[1:] if found[0][0].isupper() else word

    return _QUOTED_OR_WORD.sub(translate, text)


def reword_problems(problems: Iterable[ModelProblem], query_cubes: Sequence[QueryCubeDefinition]) -> list[ModelProblem]:
    """Return problems in which those about cubes with `parts` have their words."""
    wholes = [cube for cube in query_cubes if cube.whole is not None]

    def is_about_whole(problem: ModelProblem) -> bool:
        return any(
            problem.path[: len(whole.path)] == whole.path or f"query cube {whole.name!r}" in problem.message
            for whole in wholes
        )

    return [replace(one, message=speak_of_parts(one.message)) if is_about_whole(one) else one for one in problems]
