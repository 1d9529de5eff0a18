"""The size of a function's result, from the sizes of its arguments."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

STORED_BYTES = 32
"""The size that is assumed for a stored value. Readers cannot choose these values, only what they make of them."""
NUMBER_BYTES = 8
ELEMENT_BYTES = 16
"""The memory of an element of an array, beside its text."""


@dataclass(frozen=True, slots=True)
class ValueSize:
    """An upper bound on the values of an expression."""

    bytes: int = NUMBER_BYTES
    element: int | None = None  # for an array or a record, the bytes of its largest element
    text: str | None = None  # the value, if it is written in the statement
    varies: bool = False  # whether it is computed for many rows at a time
    parts: int = 1  # the number of nodes of the expression when it is written out
    replaced: tuple[int, frozenset[str]] | None = None  # after `replace`: the bytes before, and the inserted characters


def result_size(function: str, arguments: Sequence[ValueSize]) -> ValueSize:
    """Return the size of a result. A function without a rule returns no more than its largest argument."""
    if function in _OF_FIXED_SIZE or not arguments:
        return ValueSize()
    if function in _FACTORS:
        return ValueSize(_FACTORS[function] * sum(argument.bytes for argument in arguments))
    return _RULES.get(function, largest)(arguments)


def largest(sizes: Sequence[ValueSize]) -> ValueSize:
    """Return a size that holds for each of several values."""
    elements = [size.element for size in sizes if size.element is not None]
    return ValueSize(max((size.bytes for size in sizes), default=NUMBER_BYTES), max(elements, default=None))


def _joined(sizes: Sequence[ValueSize]) -> ValueSize:
    return replace(largest(sizes), bytes=sum(size.bytes for size in sizes))


def _estimate_concat(sizes: Sequence[ValueSize]) -> ValueSize:
    """Count arrays twice, because as text their quotes are escaped."""
    return replace(largest(sizes), bytes=sum(size.bytes * (1 if size.element is None else 2) for size in sizes))


def _estimate_concat_ws(sizes: Sequence[ValueSize]) -> ValueSize:
    return ValueSize(_estimate_concat(sizes).bytes + sizes[0].bytes * len(sizes))


def _estimate_list(sizes: Sequence[ValueSize]) -> ValueSize:
    return ValueSize(sum(size.bytes + ELEMENT_BYTES for size in sizes), largest(sizes).bytes)


def _split(sizes: Sequence[ValueSize]) -> ValueSize:
    return ValueSize(sizes[0].bytes * (1 + ELEMENT_BYTES), sizes[0].bytes)


def _estimate_element(sizes: Sequence[ValueSize]) -> ValueSize:
    return ValueSize(sizes[0].element or sizes[0].bytes)


def _estimate_array_text(sizes: Sequence[ValueSize]) -> ValueSize:
    return ValueSize(sizes[0].bytes + sizes[0].bytes // ELEMENT_BYTES * sizes[-1].bytes)


def _estimate_replace(sizes: Sequence[ValueSize]) -> ValueSize:
    """Let nested calls multiply only if a later one can match what an earlier one has inserted."""
    if len(sizes) != 3:
        return largest(sizes)
    value, old, new = sizes
    if not old.text or new.text is None:
        return ValueSize(value.bytes * max(1, new.bytes))
    before, inserted = value.replaced or (value.bytes, frozenset())
    if not inserted.isdisjoint(old.text) or not new.text:
        before = value.bytes
    grown = max(value.bytes, before * new.bytes // old.bytes)
    return ValueSize(grown, replaced=(before, inserted | frozenset(new.text)))


def _estimate_pattern_replace(sizes: Sequence[ValueSize]) -> ValueSize:
    if len(sizes) < 3:
        return largest(sizes)
    value, _, new, *options = sizes
    if new.text is None or any(option.text is None or "g" in option.text for option in options):
        return ValueSize((value.bytes + 1) * max(1, new.bytes))
    return ValueSize(value.bytes * max(1, new.text.count("\\")) + new.bytes)


_OF_FIXED_SIZE = frozenset(
    """
    + - * / // % ^ ** ~~ !~~ ~~* !~~* like_escape not_like_escape ilike_escape not_ilike_escape regexp_matches
    regexp_full_match starts_with contains length len strlen strpos position ascii array_position array_length
    array_lower array_upper cardinality generate_subscripts count sum avg round abs date_part date_trunc
    """.split()  # noqa: SIM905
)

_FACTORS: Mapping[str, int] = {
    **dict.fromkeys(("quote_ident", "quote_literal", "json_object", "regexp_escape", "hex"), 2),
    "url_encode": 3,
    **dict.fromkeys(("bin", "strftime"), 8),
}

_RULES: Mapping[str, Callable[[Sequence[ValueSize]], ValueSize]] = {
    **dict.fromkeys(("overlay", "array_cat", "array_append", "array_prepend", "pg_size_pretty"), _joined),
    **dict.fromkeys(("||", "concat"), _estimate_concat),
    "concat_ws": _estimate_concat_ws,
    **dict.fromkeys(("list_value", "array_constructor", "row"), _estimate_list),
    **dict.fromkeys(("string_to_array", "string_split", "str_split", "split", "regexp_split_to_array"), _split),
    "parse_ident": _split,
    **dict.fromkeys(("unnest", "array_extract", "list_extract", "array_element", "_pg_expandarray"), _estimate_element),
    "array_to_string": _estimate_array_text,
    "replace": _estimate_replace,
    "regexp_replace": _estimate_pattern_replace,
}
