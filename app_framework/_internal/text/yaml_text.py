"""Values and documents as YAML, which is read back as the same values."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping

Path = tuple[str, ...]

LINE_CHARS_MAX = 110
_PLAIN = re.compile(r"(\.{1,2}/)*[A-Za-z/_][\w./@+$%>-]*( [\w./@+$%>-]+)*|\d+(\.\d+)?(ms|[smhd]|[KMGT]?i?B)")
_NOT_TEXT = frozenset({"true", "false", "null", "yes", "no", "on", "off", "y", "n", ".inf", ".nan"})
_ESCAPED = re.compile("[\x7f-\x9f\u2028\u2029\ud800-\udfff\ufeff\ufffe\uffff]")
"""Characters that JSON leaves as they are, and YAML refuses or reads as the end of a line."""


def scalar(value: object) -> str:
    """Return a value in the form that it has on one line of YAML.

    >>> [scalar(each) for each in ("nats", "no", "10s", "1.0", 8080, None, True, ["a"], "******")]
    ['nats', '"no"', '10s', '"1.0"', '8080', 'null', 'true', '["a"]', '"******"']
    """
    if isinstance(value, str) and _PLAIN.fullmatch(value) and value.lower() not in _NOT_TEXT:
        return value
    if isinstance(value, str) and '"' in value and "'" not in value and value.isprintable():
        return f"'{value}'"
    text = json.dumps(value, ensure_ascii=False, default=str)
    return _ESCAPED.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def flow(value: object) -> str:
    """Return a value on one line, in which mappings and lists have plain words without quotes.

    >>> flow({"csv": "data/sales.csv", "decimal": ",", "null-values": ["-", "none"]})
    '{csv: data/sales.csv, decimal: ",", null-values: ["-", none]}'
    """
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{scalar(str(name))}: {flow(item)}" for name, item in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(flow, value)) + "]"
    return scalar(value)


def configuration(document: Mapping[str, object], comments: Mapping[Path, str]) -> str:
    """Return the text of a configuration file. Values with ``${`` stay as they are, and are no placeholders.

    Args:
        document: the settings.
        comments: the comments behind values, by the path of their keys. Items of lists are keys, too.

    >>> document = {"app": {"name": "shop"}, "cube": {"measures": {"fee": {"sum": "fee"}}}}
    >>> print(configuration(document, {("cube", "measures", "fee"): "an amount"}))
    app: {name: shop}
    cube:
      measures:
        fee: {sum: fee}    # an amount
    <BLANKLINE>
    """
    return "".join(f"{line}\n" for line in _lines(document, (), comments))


def comment(text: str) -> str:
    """Return a text as a comment on one line.

    >>> comment("only  one place")
    '# only one place'
    """
    return f"# {_ESCAPED.sub('?', ' '.join(text.split()))}"


def _lines(document: Mapping[str, object], path: Path, comments: Mapping[Path, str]) -> Iterator[str]:
    indent = "  " * len(path)
    for name, value in document.items():
        own = (*path, name)
        reason = f"    {comment(comments[own])}" if own in comments else ""
        head = f"{indent}{scalar(name)}:"
        line = f"{head} {flow(_escape_placeholders(value))}"
        has_comments = any(len(commented) > len(own) and commented[: len(own)] == own for commented in comments)
        if (
            isinstance(value, Mapping)
            and value
            and (has_comments or len(line) > LINE_CHARS_MAX or _measure_depth(value) > 2)
        ):
            yield head + reason
            yield from _lines(value, own, comments)
        elif isinstance(value, list) and (has_comments or len(line) > LINE_CHARS_MAX):
            yield head + reason
            for item in value:
                own_reason = f"    {comment(comments[*own, str(item)])}" if (*own, str(item)) in comments else ""
                yield f"{indent}  - {flow(_escape_placeholders(item))}{own_reason}"
        else:
            yield line + reason


def _escape_placeholders(value: object) -> object:
    """Return a value in which ``${`` does not begin a placeholder."""
    if isinstance(value, Mapping):
        return {name: _escape_placeholders(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [_escape_placeholders(item) for item in value]
    return value.replace("${", "\\${") if isinstance(value, str) else value


def _measure_depth(value: object) -> int:
    """Return how many mappings are inside each other."""
    return 1 + max(map(_measure_depth, value.values()), default=0) if isinstance(value, Mapping) else 0
