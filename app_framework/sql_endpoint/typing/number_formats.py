"""The formats with which `to_char` writes numbers, `FM999,990.00` for example."""

from __future__ import annotations

import re

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node
from app_framework.sql_endpoint.typing.sql_types import numeric
from app_framework.sql_endpoint.typing.values import Templates

_FORMAT = re.compile(r"(?P<compact>FM)?(?P<whole>[09]{1,20}|[09]{1,3}(?:,[09]{3}){1,6})(?:\.(?P<fraction>[09]{1,15}))?")


def write_number(value: Node, pattern: str, templates: Templates) -> Node:
    """Return the expression that writes a decimal in a format of digits, thousands separators and a point.

    Raises:
        SqlError: the format has other parts.
    """
    found = _FORMAT.fullmatch(pattern.upper().replace("G", ",").replace("D", "."))
    if found is None:
        hint = "Formats may have FM, 9, 0, a comma between thousands, and a point."
        raise SqlError(f"The number format {pattern!r} is not supported.", UNSUPPORTED, hint)
    places, fraction = found["whole"].replace(",", ""), found["fraction"] or ""
    least = len(places.lstrip("9")) or int(not fraction)

    def substitute(text: Node, old: str, new: str) -> Node:
        return tree.call("regexp_replace", arguments=[text, tree.text(old), tree.text(new)])

    # The text gets leading zeros, of which it keeps those that the format asks for.
    text = tree.cast(tree.cast(value, numeric(len(fraction)).node()), "VARCHAR")
    text = substitute(text, "^(-?)", rf"\1{'0' * len(places)}")
    text = substitute(text, rf"^(-?)0*(\d{{{least},}})", r"\1\2")
    overflow = re.sub("[09]", "#", found[0].removeprefix("FM"))
    text = substitute(text, rf"^(-?)\d{{{len(places) + 1}}}.*", rf"\1{overflow}")
    for _ in range(found["whole"].count(",")):
        text = substitute(text, r"^(-?\d+)(\d{3})", r"\1,\2")
    if not found["compact"]:
        return templates.fill("lpad($1, $2, ' ')", text, tree.number(len(overflow) + 1))
    optional = len(fraction) - len(fraction.rstrip("9"))
    text = substitute(text, f"0{{1,{optional}}}$", "") if optional else text
    return substitute(text, r"^\.$", "0.")
