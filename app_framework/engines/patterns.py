"""The patterns of LIKE. In DuckDB a backslash is an ordinary character, and in the engines it escapes the next one."""

from __future__ import annotations

from collections.abc import Callable

from sqlglot import exp

_IS_ESCAPED = "is_escaped"


def rewrite_like(node: exp.Expr) -> exp.Expr | None:
    """Return a LIKE for one with a constant pattern and an ESCAPE, and None for all other expressions."""
    if not isinstance(node, exp.Anonymous) or node.name.lower() != "like_escape":
        return None
    value, pattern, escape = node.expressions
    if not (pattern.is_string and escape.is_string and escape.name.isascii() and len(escape.name) <= 1):
        return None
    if (text := escape_with_backslashes(pattern.name, escape.name)) is None:
        return None
    like = exp.Like(this=value, expression=exp.Literal.string(text))
    like.meta[_IS_ESCAPED] = True
    return exp.Paren(this=like)


def write_pattern(like: exp.Like, double_backslashes: Callable[[exp.Expr], exp.Expr]) -> exp.Expr:
    """Return the pattern of a LIKE for an engine, given its way to replace each backslash by two."""
    return like.expression if like.meta.get(_IS_ESCAPED) else double_backslashes(like.expression)


def escape_with_backslashes(pattern: str, escape: str) -> str | None:
    r"""Return a pattern with the escape character of the engines, None if it ends with its own.

    >>> print(escape_with_backslashes(r"100!% \ !a_", "!"))
    100\% \\ a_
    """
    pieces = []
    characters = iter(pattern)
    for character in characters:
        if character != escape:
            pieces.append("\\\\" if character == "\\" else character)
        elif (escaped := next(characters, None)) is None:
            return None
        else:
            pieces.append(f"\\{escaped}" if escaped in "\\%_" else escaped)
    return "".join(pieces)
