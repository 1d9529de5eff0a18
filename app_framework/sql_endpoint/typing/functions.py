"""The functions of DuckDB that statements may use: those that PostgreSQL has with the same meaning.

A function that is not listed is refused. So nothing can be called that reads files, settings or other schemas, and a
function that DuckDB gets in a later version is not reachable before somebody has looked at it.
"""

from __future__ import annotations

_OPERATORS = "+ - * / // % ^ & | << >> || ~ ~~ !~~ ~~* !~~* like_escape not_like_escape ilike_escape not_ilike_escape"

_NUMBERS = """
abs acos acosh asin asinh atan atan2 atanh cbrt ceil ceiling cos cosh cot degrees exp factorial floor gcd lcm ln log
log10 mod pi pow power radians random round sign sin sinh sqrt tan tanh trunc
"""

_TEXTS = """
ascii chr concat concat_ws left length lower lpad ltrim md5 overlay position regexp_matches regexp_replace
regexp_split_to_array regexp_split_to_table repeat replace reverse right rpad rtrim split_part starts_with
string_to_array strlen strpos substr substring translate trim upper
"""

_TIMES = """
age date_part date_trunc isfinite make_date make_time make_timestamp now strftime strptime time_bucket timezone
to_days to_hours to_minutes to_months to_seconds to_timestamp to_years
"""

_OF_ROWS = """
any_value array_agg avg bit_and bit_or bit_xor bool_and bool_or corr count count_star covar_pop covar_samp max min mode
quantile_cont quantile_disc regr_avgx regr_avgy regr_count regr_intercept regr_r2 regr_slope regr_sxx regr_sxy regr_syy
stddev stddev_pop stddev_samp string_agg sum var_pop var_samp variance
"""

_WINDOWS = """
cume_dist dense_rank first_value lag last_value lead nth_value ntile percent_rank rank row_number
"""

_OTHERS = """
array_append array_cat array_position array_prepend array_to_string cardinality gen_random_uuid generate_series
generate_subscripts greatest json_object least list_value nullif row unnest
"""

AGGREGATES = frozenset(_OF_ROWS.split())
"""The functions that aggregate rows."""

PERMITTED = frozenset(" ".join((_OPERATORS, _NUMBERS, _TEXTS, _TIMES, _OF_ROWS, _WINDOWS, _OTHERS)).split())
"""Functions in expressions."""

PERMITTED_AS_TABLES = frozenset(("generate_series", "generate_subscripts", "unnest"))
"""Functions in the place of a table."""
