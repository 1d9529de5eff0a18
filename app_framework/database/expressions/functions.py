"""The functions that expressions may use. They are scalar, deterministic and have no side effects."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType


def _split_words(text: str) -> frozenset[str]:
    return frozenset(text.split())


OPERATORS = frozenset({
    "+", "-", "*", "/", "//", "%", "**", "^", "||", "&", "|", "~", "<<", ">>", "!", "@",
    "~~", "!~~", "~~*", "!~~*", "~~~", "^@",
})  # fmt: skip

ARITHMETIC = frozenset({"+", "-", "*", "//", "%", "**", "^", "mod", "pow", "power", "abs"})
DIVISIONS = frozenset({"/", "//", "%", "mod", "fmod", "fdiv", "divide"})

FUNCTIONS = _split_words("""
    abs acos acosh asin asinh atan atan2 atanh cbrt ceil ceiling cos cosh cot degrees divide even exp factorial
    fdiv floor fmod gamma gcd greatest greatest_common_divisor isfinite isinf isnan lcm least
    least_common_multiple lgamma ln log log10 log2 mod pi pow power radians round round_even roundbankers sign
    signbit sin sinh sqrt tan tanh trunc xor bit_count

    if nullif

    ascii bar bit_length char_length character_length chr concat concat_ws contains damerau_levenshtein editdist3
    ends_with format hamming initcap instr jaccard jaro_similarity jaro_winkler_similarity lcase left left_grapheme len
    length length_grapheme levenshtein like_escape ilike_escape not_like_escape not_ilike_escape lower lpad ltrim
    md5 mismatches nfc_normalize octet_length ord overlay parse_dirname parse_dirpath parse_filename position
    prefix printf regexp_escape regexp_extract regexp_full_match regexp_matches regexp_replace replace reverse
    right right_grapheme rpad rtrim sha1 sha256 split_part starts_with strip_accents strlen strpos substr
    substring substring_grapheme suffix translate trim ucase unicode upper url_decode url_encode

    age century date_add date_diff date_part date_sub date_trunc datediff datepart datesub datetrunc day dayname
    dayofmonth dayofweek dayofyear days_in_month decade epoch epoch_ms epoch_ns epoch_us era hour isodow isoyear
    julian last_day make_date make_time make_timestamp make_timestamp_ms make_timestamp_ns make_timestamptz
    microsecond millennium millisecond minute month monthname nanosecond quarter second strftime strptime
    time_bucket timezone timezone_hour timezone_minute to_centuries to_days to_decades to_hours to_microseconds
    to_millennia to_milliseconds to_minutes to_months to_quarters to_seconds to_timestamp to_weeks to_years
    try_strptime week weekday weekofyear year yearweek

    array_sum array_avg array_min array_max array_length array_element array_quantile array_scale array_lowest
    array_stddev array_slice array_position
    array_extract element_at json_extract_string list_contains list_extract list_value split str_split
    string_split struct_extract bin hex to_base unbin unhex
""")


def _bind_values(sql: str, array: str = '"array"') -> str:
    """Return SQL that reads an array as "#values". The array is written once, because its expression may be long."""
    return f'list_transform([{array}], lambda "#values": {sql})[1]'


def _bind_pair(first: str, second: str, sql: str) -> str:
    """Return SQL that reads two values as "#pair".a and "#pair".b.

    They stay outside of the lambda. The engine prepares its body twice, so the cost would double with each nesting.
    """
    return f"""list_transform([{{'a': {first}, 'b': {second}}}], lambda "#pair": {sql})[1]"""


# The engine sorts NaN as the largest number, which would turn an unknown loss into the largest gain.
_HAS_NAN = """typeof("#values"[1]) IN ('DOUBLE', 'FLOAT')
    AND list_contains(TRY_CAST("#values" AS DOUBLE[]), CAST('nan' AS DOUBLE))"""
_NAN = 'list_max("#values")'  # it has the type of the elements

Templates = Mapping[str, tuple[tuple[str, ...], str]]
TEMPLATES: Templates = MappingProxyType({
    "age": (("later", "earlier"), 'age("later", "earlier")'),  # with one argument it would depend on the clock
    "initcap": (
        ("text",),
        r"""list_aggregate(list_transform(regexp_extract_all("text", '[\pL\pN]+|[^\pL\pN]+|^$'),
            lambda "#element": upper(left("#element", 1)) || lower(substring("#element", 2))), 'string_agg', '')""",
    ),
    "array_sum": (("array",), 'list_sum("array")'),
    "array_avg": (("array",), 'list_avg("array")'),
    "array_min": (("array",), _bind_values(f'CASE WHEN {_HAS_NAN} THEN {_NAN} ELSE list_min("#values") END')),
    "array_max": (("array",), 'list_max("array")'),
    "array_element": (("array", "position"), 'list_extract("array", "position")'),
    "array_stddev": (("array",), 'list_stddev_samp(CAST("array" AS DOUBLE[]))'),
    "array_slice": (("array", "first", "last"), 'list_slice("array", "first", "last")'),
    "array_position": (
        ("array", "value"),
        _bind_values(f"""list_transform(["value"], lambda "#element": CASE
            WHEN "#element" IS NOT NULL AND NOT ({_HAS_NAN}) THEN list_position("#values", "#element") END)[1]"""),
    ),
    "array_quantile": (
        ("array", "q"),
        _bind_values(
            f"""CASE WHEN {_HAS_NAN} THEN {_NAN} ELSE list_aggregate("#values", 'quantile_cont', "q") END""",
            'CAST("array" AS DOUBLE[])',
        ),
    ),
    "array_scale": (("array", "by"), 'list_transform("array", lambda "#element": "#element" * "by")'),
    # Sorted values end with null. Without a value there is nothing to count from, so the result is null.
    "array_lowest": (
        ("array", "n"),
        _bind_values(
            f"""CASE WHEN list_count("#values") > 0 THEN list_slice(
                CASE WHEN {_HAS_NAN} THEN list_resize([{_NAN}], len("#values"), {_NAN}) ELSE "#values" END,
                1,
                CAST(least(
                    CASE WHEN "n" < 1 THEN ceil(round("n" * list_count("#values"), 9)) ELSE "n" END,
                    list_count("#values")
                ) AS BIGINT)
            ) END""",
            'list_sort("array")',
        ),
    ),
})  # fmt: skip
"""Our own functions: their arguments, and the SQL that replaces them, with the arguments as columns."""


def _refuse_different(lengths: str) -> str:
    """Return the branch of a CASE that fails unless the lengths of some arrays are equal."""
    least = f"least({lengths})"
    most = f"greatest({lengths})"
    message = f"concat('arrays of ', {least}, ' and ', {most}, ' elements cannot be put together.')"
    return f"WHEN {least} <> {most} THEN error({message})"


def _combine_by_element(operation: str) -> str:
    """Return the SQL that combines the elements of two arrays. Each array is written once, because it may be long."""
    lengths = 'len("#pair".a), len("#pair".b)'
    combined = f'list_transform("#pair".a, lambda "#element", "#place": {operation})'
    both = '"#pair".a IS NOT NULL AND "#pair".b IS NOT NULL'
    return _bind_pair('"left"', '"right"', f"CASE {_refuse_different(lengths)} WHEN {both} THEN {combined} END")


ARRAY_OPERATORS: Mapping[str, str] = MappingProxyType({
    "+": _combine_by_element('"#element" + "#pair".b["#place"]'),
    "-": _combine_by_element('"#element" - "#pair".b["#place"]'),
    "*": _combine_by_element('"#element" * "#pair".b["#place"]'),
    "/": _combine_by_element('"#element" / nullif("#pair".b["#place"], 0)'),
})  # fmt: skip
"""The operators between two arrays, with the SQL that replaces them, with the operands as columns."""


def _combine_with_number(operation: str) -> str:
    """Return the SQL that combines each element with a number, which is computed once."""
    return _bind_pair('"array"', '"number"', f'list_transform("#pair".a, lambda "#element": {operation})')


SCALING_OPERATORS: Mapping[tuple[bool, str, bool], str] = MappingProxyType({
    (True, "*", False): _combine_with_number('"#element" * "#pair".b'),
    (False, "*", True): _combine_with_number('"#pair".b * "#element"'),
    (True, "/", False): _combine_with_number('"#element" / nullif("#pair".b, 0)'),
})  # fmt: skip
"""The operators between an array and a number, each between flags that say which operand is the array."""


def write_extremes(name: str, are_arrays: Sequence[bool]) -> str:
    """Return the SQL of `greatest` or `least` by element, over the columns "0", "1", …, which are arrays or numbers."""
    # In one list, all arguments get a common type in which no decimal is rounded.
    given = ", ".join(f'"{i}"' if is_array else f'["{i}"]' for i, is_array in enumerate(are_arrays))
    places = ['"#place"' if is_array else "1" for is_array in are_arrays]
    elements = ", ".join(f'"#values"[{i}][{place}]' for i, place in enumerate(places, 1))
    lengths = ", ".join(f'len("#values"[{i}])' for i, is_array in enumerate(are_arrays, 1) if is_array)
    extreme = f"greatest({elements})"
    if name == "least":
        extreme = f"CASE WHEN isnan(TRY_CAST({extreme} AS DOUBLE)) THEN {extreme} ELSE least({elements}) END"
    combined = f'list_transform(range(1, greatest({lengths}) + 1), lambda "#place": {extreme})'
    return _bind_values(f"CASE {_refuse_different(lengths)} ELSE {combined} END", f"[{given}]")


PARAMETERS = _split_words("#element #place #pair #values")
"""The parameters of the lambda functions in the SQL above."""

OF_ARRAYS = _split_words("array_scale array_lowest array_slice list_value || if nullif")
"""The functions that return an array if they are given one, and `list_value`, which makes one."""

AGGREGATES = _split_words("""
    any_value approx_count_distinct approx_quantile arg_max arg_min avg bit_and bit_or bit_xor bool_and bool_or
    count count_if count_star first fsum histogram kurtosis last list mad max max_by mean median min min_by mode
    product quantile quantile_cont quantile_disc reservoir_quantile skewness stddev stddev_pop stddev_samp
    string_agg sum sum_no_overflow var_pop var_samp variance
""")

SCALAR_OPERATORS = frozenset({
    "COMPARE_IN", "COMPARE_NOT_IN", "OPERATOR_NOT", "OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL",
    "OPERATOR_COALESCE", "OPERATOR_NULLIF", "OPERATOR_TRY", "ARRAY_EXTRACT", "STRUCT_EXTRACT",
})  # fmt: skip

SCALAR_CLASSES = frozenset({"CONSTANT", "COMPARISON", "CONJUNCTION", "CASE", "BETWEEN"})

REFUSED_CLASSES = {
    "SUBQUERY": "a subquery",
    "WINDOW": "a window function",
    "STAR": "`*`",
    "PARAMETER": "a parameter",
    "LAMBDA": "a lambda",
    "COLLATE": "a collation",
    "POSITIONAL_REFERENCE": "a positional reference",
    "DEFAULT": "DEFAULT",
}
