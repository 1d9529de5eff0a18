"""Determines which statements of MySQL and MariaDB are known to stay inside of a transaction."""

from __future__ import annotations

import re
from enum import IntEnum


class Effect(IntEnum):
    """The effect of a statement on its transaction, from the mildest to the worst."""

    NONE = 0
    WRITES = 1
    HIDDEN = 2  # it runs other statements, so only the server knows, and only afterwards
    CONTROLS = 3  # it ends the transaction, and writes nothing
    MAY_COMMIT = 4  # everything that is not known


# The server runs what is inside of /*!40000 … */.
_SPACE = r"\s+|(?:--(?=\s)|#)[^\n]*|/\*M?!\d*|/\*.*?\*/|\*/(?!\*)"
_TOKEN = re.compile(rf"""('(?:[^'\\]++|\\.)*+'|"(?:[^"\\]++|\\.)*+"|`[^`]*+`)|(?:{_SPACE})++""", re.DOTALL)
_USUAL = re.compile(r"\s*(?:(select)|insert|update|delete)\b[^;]*+$", re.IGNORECASE)
_IMMEDIATE = re.compile(r"""\s*execute\s+immediate\s+(['"])(.*)\1""", re.IGNORECASE | re.DOTALL)
_COMPOUND = re.compile(r"(\w+ ?: ?)?(begin not atomic|if|case|loop|while|repeat|for|declare)\b")
_WRAPPER = re.compile(r"^(set statement .*? for |(explain )?analyze (format ?= ?\w+ )?)")
_KNOWN = {
    r"begin|start transaction|commit|rollback(?!( work)? to\b)|lock|unlock": Effect.CONTROLS,
    r"set (password|default role|.*\bautocommit ?:?=(?! ?(0|off)\b).*)": Effect.MAY_COMMIT,
    r"insert|update|delete|replace|load (data|xml)|do|with\b.*\) ?(update|delete)": Effect.WRITES,
    r"select|with|values|show|explain|describe|desc|help|use|set|savepoint|release|rollback|handler|checksum|kill"
    r"|get|signal|prepare|deallocate|drop prepare|(create( or replace)?|drop) temporary table": Effect.NONE,
    r"call|execute": Effect.HIDDEN,
}


def read_effect(statement: str) -> Effect:
    """Return the worst effect of the statements in a text.

    >>> [read_effect(each).name for each in ("(SELECT ';')", "/*!40000 ALTER TABLE t */", "SELECT 1; CALL p()")]
    ['NONE', 'MAY_COMMIT', 'HIDDEN']
    """
    if usual := _USUAL.match(statement):
        return Effect.NONE if usual[1] else Effect.WRITES
    if immediate := _IMMEDIATE.match(statement):
        return max(Effect.HIDDEN, read_effect(immediate[2]))
    words = _simplify(statement)
    return Effect.HIDDEN if _COMPOUND.match(words) else max(_look_up(part.strip("( ")) for part in words.split(";"))


def read_keyword(statement: str) -> str:
    """Return the first word of a statement, for messages, which must not show its values."""
    return _simplify(statement).partition(" ")[0].upper()


def _simplify(statement: str) -> str:
    """Return a statement in lower case, without comments and quoted texts."""
    return _TOKEN.sub(lambda found: "?" if found[1] else " ", statement).lower().strip()


def _look_up(words: str) -> Effect:
    if not words or words.startswith("table "):
        return Effect.NONE
    words = _WRAPPER.sub("", words)
    return next((effect for start, effect in _KNOWN.items() if re.match(rf"({start})(?!\w)", words)), Effect.MAY_COMMIT)
