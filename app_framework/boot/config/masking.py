"""Recognises secrets by their name and by their form, and masks them."""

from __future__ import annotations

import re
from collections.abc import Iterator

MASK = "******"

_SECRET_NAME = re.compile(r"password|passwd|secret|token|credential|private[-_]?key|api[-_]?key", re.IGNORECASE)
_SECRET_IN_LINE = re.compile(f"{_SECRET_NAME.pattern}|headers", re.IGNORECASE)
_SECRET_HEADER = re.compile(r"auth|cookie|key|signature", re.IGNORECASE)
_SECRET_PARAMETER = re.compile(
    r"""password | passwd | secret
    | (?: token | credentials? | pwd | passphrase | signature | authorization )\Z
    | (?<![a-z]) (?: pass | sig | auth )\Z
    # Not every key, because SQL compares columns such as customer_key.
    | (?: \A | access | account | api | app | auth | encryption | license | private | shared | signing | subscription )
      [-_.]?key\Z""",
    re.IGNORECASE | re.VERBOSE,
)
_URL_LOGIN = re.compile(
    r"""(?<=\w://)(?:
        [^/?\#\s"]+
        # People do not encode the slashes of a password. A colon with digits is a port.
        | [^/?\#\s:@\[]*+ : (?!\d++(?![^/?\#,"'])) (?:(?!://)\S)+
    )(?=@)""",
    re.VERBOSE,
)
_DRIVER_LOGIN = re.compile(
    r"""(?<![^\s"'=,]) (?P<before>jdbc:oracle:\w++:) [^\s/@]{1,256}+ / (?P<oracle>"[^"]{,256}+" | [^\s@]{1,256}+) (?=@)
    # The driver of MySQL for Go. Its password ends at the last @.
    | (?<![^\s"'=,]) [^\s:@/"'=,]++ : (?!//) (?P<go>\S{1,256}) (?=@(?:tcp[46]?|unix)\()""",
    re.VERBOSE | re.IGNORECASE,
)
_URL_QUERY = re.compile(r"""(?<=\w://)(?P<before>(?:(?!://)[^\s"?])*+\?)[^\s"\\]*[^\s"\\'.,:;)\]>]""")
_PAIR = re.compile(
    r"""(?<![\w.-])(?P<name>[\w.-]++)\s*=\s*
    (?P<value>'(?:\\.|[^'\\])*+' | "(?:\\.|[^"\\])*+" | \{(?:\}\}|[^}])*+\}
        # Without quotes, it may contain spaces and semicolons, and ends before the next pair.
        | (?:(?! ;\s*(?:[A-Z][\w\ ]*+|[\w.-]++)\s*= | ;\s*\Z | \s[\w.-]++\s*= ).)+)""",
    re.VERBOSE,
)
_PAIR_NAME = re.compile(r"(?<![\w.-])(?P<name>[\w.-]++)\s*=\s*")
_HEADER_LINE = re.compile(r"(?P<name>[\w-]+\s*[:=]\s*).+", re.DOTALL)
_AUTHORIZATION = re.compile(r"\b(?:Basic|Bearer) (?P<value>[\w.~+/=-]+)")


def is_secret_name(name: str) -> bool:
    """Return whether a key or a variable of this name probably contains a secret.

    >>> is_secret_name("admin-password"), is_secret_name("NATS_TOKEN"), is_secret_name("port")
    (True, True, False)
    """
    return _SECRET_NAME.search(name) is not None


def is_secret_header(name: str) -> bool:
    """Return whether a header probably contains a secret.

    >>> [is_secret_header(name) for name in ("Authorization", "X-Shop-Key", "Accept")]
    [True, True, False]
    """
    return is_secret_name(name) or _SECRET_HEADER.search(name) is not None


def names_headers(key: str) -> bool:
    """Return whether a key, such as ``extra-headers``, probably holds headers. Any of them can carry a secret."""
    return key.lower().endswith("headers")


def mask_urls(text: str) -> str:
    """Return a text with the user, the password and the query of its URLs masked. Each of them can be the key.

    >>> mask_urls("nats://ana:hunter2@example.org and https://example.org/a.csv?sig=1.")
    'nats://******@example.org and https://example.org/a.csv?******.'
    """
    if "@" in text:
        text = _DRIVER_LOGIN.sub(rf"\g<before>{MASK}", text)
    if "://" not in text:
        return text
    return _URL_QUERY.sub(rf"\g<before>{MASK}", _URL_LOGIN.sub(MASK, text))


def scrub(text: str) -> str:
    """Return a configured text with its URLs masked, and the values of those ``name=value`` pairs that look secret.

    >>> scrub("Server=db;Uid=ana;Pwd=open sesame;Encrypt=yes")
    'Server=db;Uid=ana;Pwd=******;Encrypt=yes'
    """
    for pair in reversed(list(_find_secret_pairs(text))):
        text = text[: pair.start("value")] + MASK + text[pair.end("value") :]
    return mask_urls(text)


def mask_header_line(text: str) -> str:
    """Return a header such as ``Name: value`` with its value masked. A name alone stays as it is."""
    header = _HEADER_LINE.fullmatch(text)
    return text if header is None else header["name"] + MASK


def find_embedded_secrets(text: str) -> Iterator[str]:
    """Yield the parts of a configured text that are secrets by their form.

    >>> list(find_embedded_secrets("https://ana:hunter2@example.org/?region=eu&sig=c2ln&v=2"))
    ['hunter2', 'c2ln']
    """
    for login in _URL_LOGIN.findall(text):
        if password := login.partition(":")[2]:
            yield password
    for address in _DRIVER_LOGIN.finditer(text):
        yield address["go"] or address["oracle"].strip('"')
    for authorization in _AUTHORIZATION.finditer(text):
        yield authorization["value"]
    for pair in _find_secret_pairs(text):
        yield pair["value"].strip("'\"{}").partition("&")[0]


def _find_secret_pairs(text: str) -> Iterator[re.Match[str]]:
    """Yield the secret pairs, also those within the value of another pair."""
    end = 0
    for name in _PAIR_NAME.finditer(text):
        if name.start() < end or not _SECRET_PARAMETER.search(name["name"]):
            continue
        if pair := _PAIR.match(text, name.start()):
            end = pair.end()
            yield pair


def scrub_line(line: str) -> str:
    """Return a line of a file in which everything after the name of a secret, or of headers, is masked.

    >>> scrub_line("  admin: {password: hunter2, roles: [x]}")
    '  admin: {password: ******'
    """
    found = _SECRET_IN_LINE.search(line)
    if not found:
        return scrub(line)
    colon = line.find(":", found.end())
    return f"{scrub(line[:colon])}: {MASK}" if colon >= 0 else f"{scrub(line[: found.end()])} {MASK}"
