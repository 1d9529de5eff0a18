"""The settings of a connection, which clients change with `SET` and read with `SHOW`.

>>> settings = ConnectionSettings({"application_name": "psql"})
>>> settings.set("TimeZone", "europe/vienna")
>>> settings["timezone"]
'Europe/Vienna'
"""

from __future__ import annotations

import re
import zoneinfo
from collections.abc import Callable, Iterator, Mapping
from types import MappingProxyType

from app_framework._internal.text.time_zones import is_offset
from app_framework.errors import did_you_mean, near_matches
from app_framework.sql_endpoint.errors import INVALID_VALUE, READ_ONLY, TOO_LARGE, UNKNOWN_SETTING, SqlError

SERVER_VERSION = "15.0"
"""The version of PostgreSQL whose catalogue and functions clients find here."""

OWN_MAX = 100
"""The maximum number of custom settings, such as `shop.user`."""

REPORTED = (
    *("server_version", "server_encoding", "client_encoding", "application_name", "is_superuser"),
    *("session_authorization", "DateStyle", "IntervalStyle", "TimeZone", "integer_datetimes"),
    *("standard_conforming_strings", "default_transaction_read_only", "in_hot_standby"),
)
"""The settings whose values are reported to clients at the beginning and after each change."""

_DEFAULTS = MappingProxyType(
    {
        "application_name": "",
        "bytea_output": "hex",
        "client_encoding": "UTF8",
        "client_min_messages": "notice",
        "datestyle": "ISO, MDY",
        "default_transaction_isolation": "read committed",
        "default_transaction_read_only": "on",
        "extra_float_digits": "1",
        "idle_in_transaction_session_timeout": "0",
        "in_hot_standby": "off",
        "integer_datetimes": "on",
        "intervalstyle": "postgres",
        "is_superuser": "off",
        "lc_collate": "C",
        "lc_ctype": "C",
        "lc_messages": "C",
        "lc_monetary": "C",
        "lc_numeric": "C",
        "lc_time": "C",
        "lock_timeout": "0",
        "max_identifier_length": "63",
        "measures": "strict",
        "partial_answers": "off",
        "search_path": '"$user", public',
        "server_encoding": "UTF8",
        "server_version": SERVER_VERSION,
        "server_version_num": "150000",
        "session_authorization": "",
        "standard_conforming_strings": "on",
        "statement_timeout": "0",
        "timezone": "UTC",
        "transaction_isolation": "read committed",
        "transaction_read_only": "on",
    }
)

_FIXED = frozenset(
    {
        *("in_hot_standby", "integer_datetimes", "is_superuser", "lc_collate", "lc_ctype", "max_identifier_length"),
        *("server_encoding", "server_version", "server_version_num", "session_authorization"),
    }
)

_WITHOUT_EFFECT = re.compile(
    r"(enable|geqo|jit|lc|cpu|parallel|max_parallel|from_collapse|join_collapse|tcp_keepalives|gin|constraint|random_page"
    r"|seq_page|effective|work_mem|temp|row_security|synchronous|idle|xml|default_text_search|cursor_tuple|plan_cache"
    r"|check_function|array_nulls|backslash_quote|escape_string|quote_all|transform_null|default_transaction_deferrable"
    r"|transaction_deferrable|log|track|debug)(_\w+)?"
)
"""Settings of PostgreSQL for its planner, locks, writes and logs, of which this server has none."""

_OWN = re.compile(r"[a-z_][\w$]*(\.[a-z_][\w$]*)+")

_UNITS_MS = MappingProxyType({"": 1, "us": 0.001, "ms": 1, "s": 1000, "min": 60_000, "h": 3_600_000, "d": 86_400_000})


class ConnectionSettings(Mapping[str, str]):
    """The settings of one connection by their names in lower case.

    Args:
        given: the settings with which the client connects. `RESET` returns to them.
        user: the name of the user.

    Raises:
        SqlError: a setting or its value is unknown.
    """

    def __init__(self, given: Mapping[str, str], user: str = "") -> None:
        self._initial = self._values = {**_DEFAULTS, "session_authorization": user}
        self._after: dict[str, str] | None = None
        for name, value in given.items():
            self.set(name, value)
        self._initial = self._values

    def set(self, name: str, value: str | None, *, is_local: bool = False) -> None:
        """Change a setting.

        Args:
            name: its name in any case.
            value: the new value; None for the value at the beginning of the connection.
            is_local: whether the previous value is restored at the end of the transaction.

        Raises:
            SqlError: the setting does not exist, or cannot have this value.
        """
        name = name.lower()
        if name not in _DEFAULTS and not _WITHOUT_EFFECT.fullmatch(name):
            self._check_own(name)
        if value is None:
            value = self._initial.get(name, "")
        elif name in _FIXED and value != self[name]:
            raise SqlError(f"The setting {name} cannot be changed.", "55P02")
        elif name in _CHECKS:
            value = _CHECKS[name](name, value)
        if is_local and self._after is None:
            self._after = self._values
        elif not is_local and self._after is not None:
            self._after = {**self._after, name: value}
        self._values = {**self._values, name: value}

    def reset(self) -> None:
        """Return to the settings at the beginning of the connection."""
        self._values = self._initial
        self._after = None

    def snapshot(self) -> dict[str, str]:
        """Return the present values, for `restore`."""
        return self._values

    def restore(self, values: dict[str, str]) -> None:
        """Return to earlier values, at the end of a failed transaction."""
        self._values = values
        self._after = None

    def end_transaction(self) -> None:
        """Forget the values that hold only for the transaction."""
        if self._after is not None:
            self._values, self._after = self._after, None

    def show(self, name: str) -> str:
        """Return the value of a setting.

        Raises:
            SqlError: there is none of this name.
        """
        if name.lower() not in self._values:
            raise _build_unknown_error(name)
        return self[name.lower()]

    @property
    def timeout_s(self) -> float | None:
        """The time limit of statements in seconds, None without one."""
        ms = _parse_milliseconds("statement_timeout", self["statement_timeout"])
        return ms / 1000 if ms else None

    def _check_own(self, name: str) -> None:
        if not _OWN.fullmatch(name):
            raise _build_unknown_error(name)
        if name not in self and len(self) - len(_DEFAULTS) >= OWN_MAX:
            raise SqlError(f"A connection has at most {OWN_MAX} settings of its own.", TOO_LARGE)

    def __getitem__(self, name: str) -> str:
        return self._values[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)


def _build_unknown_error(name: str) -> SqlError:
    suggestion = did_you_mean(near_matches(name, _DEFAULTS))
    return SqlError(f"There is no setting {name!r}.", UNKNOWN_SETTING, suggestion and f"{suggestion}.")


def _build_invalid_error(name: str, value: str, hint: str) -> SqlError:
    return SqlError(f"The setting {name} cannot be {value!r}.", INVALID_VALUE, hint)


def _build_choice_check(*values: str) -> Callable[[str, str], str]:
    """Return a check that accepts only `values`, ignoring case and punctuation, and returns the listed spelling."""

    def check(name: str, value: str) -> str:
        for allowed in values:
            if _plain(allowed) == _plain(value):
                return allowed
        raise _build_invalid_error(name, value, f"It can be {' or '.join(values)}.")

    return check


def _plain(value: str) -> str:
    return re.sub(r"[\W_]", "", value).lower()


def _check_encoding(name: str, value: str) -> str:
    if _plain(value) in {"utf8", "unicode"}:
        return "UTF8"
    raise _build_invalid_error(name, value, "This server speaks UTF8.")


def _check_date_style(name: str, value: str) -> str:
    """Return the style of dates. Their order only matters for the input of dates that are not ISO."""
    words = {word.strip().upper() for word in value.split(",")}
    if words <= {"ISO", "MDY", "DMY", "YMD", "US", "EUROPEAN", "DEFAULT"}:
        return "ISO, MDY"
    raise _build_invalid_error(name, value, "Dates are written in the style ISO.")


def _check_switch(name: str, value: str) -> str:
    if value.lower() in _SWITCH:
        return _SWITCH[value.lower()]
    raise _build_invalid_error(name, value, "It can be on or off.")


_SWITCH = {"on": "on", "true": "on", "yes": "on", "1": "on", "off": "off", "false": "off", "no": "off", "0": "off"}


def _read_only(name: str, value: str) -> str:
    if _check_switch(name, value) == "on":
        return "on"
    raise SqlError("Cubes are only read here, so a transaction cannot write.", READ_ONLY)


def _check_timeout(name: str, value: str) -> str:
    _parse_milliseconds(name, value)
    return value


def _parse_milliseconds(name: str, value: str) -> float:
    match = re.fullmatch(r"\s*(\d{1,10}(?:\.\d{1,9})?)\s*(us|ms|s|min|h|d|)\s*", value)
    if match is None:
        raise _build_invalid_error(name, value, "Write milliseconds, or a unit as in 5s.")
    return float(match[1]) * _UNITS_MS[match[2]]


def name_zone(setting: str) -> str:
    """Return the zone of the setting `timezone` as queries name it.

    >>> name_zone("<-03:30>+03:30"), name_zone("Europe/Vienna")
    ('-03:30', 'Europe/Vienna')
    """
    return setting.removeprefix("<").partition(">")[0]


def _check_time_zone(name: str, value: str) -> str:
    """Return the name of a time zone. Offsets become names too: `-7` hours are `Etc/GMT+7`, whose sign is reversed."""
    if match := re.fullmatch(r"([+-]?)0*(\d{1,2})(?:\.0)?", value):
        value = _name_etc_zone("-" if match[1] != "-" else "+", match[2])
    elif match := re.fullmatch(r"(?:GMT|UTC)([+-])0?(\d{1,2})(?::?00)?", value, re.IGNORECASE):
        value = _name_etc_zone(match[1], match[2])
    elif match := re.fullmatch(r"(?:GMT|UTC|<[^>]+>)?([+-])(\d{1,2}:\d\d)", value, re.IGNORECASE):
        # as in POSIX, the offset counts westward
        sign = match[1]
        size = match[2].zfill(5)
        if is_offset(east := f"{'-' if sign == '+' else '+'}{size}"):
            return f"<{east}>{sign}{size}"  # as PostgreSQL shows it
    try:
        return zoneinfo.ZoneInfo("UTC" if value.upper() == "UTC" else value).key
    except ValueError, OSError, zoneinfo.ZoneInfoNotFoundError:
        zones = {zone.lower(): zone for zone in zoneinfo.available_timezones()}
    if value.lower() not in zones:
        suggestion = did_you_mean(near_matches(value, zones.values()))
        raise _build_invalid_error(
            name, value, f"{suggestion}." if suggestion else "Write a name such as Europe/Vienna."
        )
    return zones[value.lower()]


def _name_etc_zone(sign: str, hours: str) -> str:
    return f"Etc/GMT{sign}{int(hours)}" if int(hours) else "UTC"


_CHECKS: Mapping[str, Callable[[str, str], str]] = MappingProxyType(
    {
        "bytea_output": _build_choice_check("hex"),
        "client_encoding": _check_encoding,
        "datestyle": _check_date_style,
        "default_transaction_isolation": _build_choice_check("read committed"),
        "default_transaction_read_only": _check_switch,
        "idle_in_transaction_session_timeout": _check_timeout,
        "intervalstyle": _build_choice_check("postgres"),
        "lock_timeout": _check_timeout,
        "measures": _build_choice_check("strict", "lenient"),
        "partial_answers": _check_switch,
        "standard_conforming_strings": _build_choice_check("on"),
        "statement_timeout": _check_timeout,
        "timezone": _check_time_zone,
        "transaction_isolation": _build_choice_check("read committed"),
        "transaction_read_only": _read_only,
    }
)
