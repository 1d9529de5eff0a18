"""The formats with which `to_char` writes numbers, `FM999,990.00` for example."""

from __future__ import annotations

import re

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node
from app_framework.sql_endpoint.typing.sql_types import numeric
from app_framework.sql_endpoint.typing.values import Templates

_LITERAL = r"""(?:[$%€£¥ ()#:/]|"[^"\\]*")*"""
_FORMAT = re.compile(
    rf"""(?P<compact>FM)? (?P<prefix>{_LITERAL}) (?P<late>FM)? (?P<sign>S)?
    (?P<digits>(?P<whole>[09]{{1,20}} | [09]{{1,3}}(?:[,G][09]{{3}}){{1,6}}) (?:[.D](?P<fraction>[09]{{1,15}}))?)
    (?P<suffix>{_LITERAL})""",
    re.IGNORECASE | re.VERBOSE,
)
_FLOAT_DIGITS = 15


def write_number(value: Node, pattern: str, templates: Templates, *, is_float: bool = False) -> Node:
    """Return the expression that writes a number in a format of digits, separators, a sign, and texts around them.

    Raises:
        SqlError: the format has other parts.
    """
    match = _FORMAT.fullmatch(pattern)
    if match is None:
        hint = "Formats may have FM, a leading S, 9, 0, a comma between thousands, a point, and texts around them."
        raise SqlError(f"The number format {pattern!r} is not supported.", UNSUPPORTED, hint)
    text = _write_digits(value, match, templates, is_float=is_float)
    before, after = (tree.text(match[part].replace('"', "")) for part in ("prefix", "suffix"))
    return templates.fill("$1 || $2 || $3", before, text, after) if match["prefix"] or match["suffix"] else text


def _write_digits(value: Node, found: re.Match[str], templates: Templates, *, is_float: bool) -> Node:
    digits = found["digits"].upper().replace("G", ",").replace("D", ".")
    places = digits.partition(".")[0].replace(",", "")
    fraction = found["fraction"] or ""
    least = len(places.lstrip("9")) or int(not fraction)

    def substitute(text: Node, old: str, new: str) -> Node:
        return tree.call("regexp_replace", arguments=[text, tree.text(old), tree.text(new)])

    # The text gets leading zeros, of which it keeps those that the format asks for.
    if is_float:  # PostgreSQL rounds its binary value, and keeps the sign of a zero
        if len(places) + len(fraction) > _FLOAT_DIGITS:
            raise SqlError(
                f"The format of a float has at most {_FLOAT_DIGITS} digits.", UNSUPPORTED, "Cast it to numeric."
            )
        text = tree.call("printf", arguments=[tree.text(f"%.{len(fraction)}f"), value])
    else:
        text = tree.cast(tree.cast(value, numeric(len(fraction)).node()), "VARCHAR")
    text = substitute(text, "^(-?)", rf"\1{'0' * len(places)}")
    text = substitute(text, rf"^(-?)0*(\d{{{least},}})", r"\1\2")
    overflow = re.sub("[09]", "#", digits)
    text = substitute(text, rf"^(-?)\d{{{len(places) + 1}}}.*", rf"\1{overflow}")
    for _ in range(digits.count(",")):
        text = substitute(text, r"^(-?\d+)(\d{3})", r"\1,\2")
    if found["sign"]:
        text = substitute(text, "^([^-])", r"+\1")
    if not found["compact"] and not found["late"]:
        return templates.fill("lpad($1, $2, ' ')", text, tree.number(len(overflow) + 1))
    optional = len(fraction) - len(fraction.rstrip("9"))
    text = substitute(text, f"0{{1,{optional}}}$", "") if optional else text
    return substitute(text, r"^(\+?)\.$", r"\10.")
