"""SQL text: its tokens, names, and expressions that are written for both databases."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from sqlalchemy import ClauseElement, Dialect
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.exc import SQLAlchemyError

POSTGRESQL = "postgresql"
SQLITE = "sqlite"
DIALECTS: dict[str, Dialect] = {  # with named parameters, a percent sign stays single
    POSTGRESQL: postgresql.dialect(paramstyle="named"),  # type: ignore[no-untyped-call]
    SQLITE: sqlite.dialect(paramstyle="named"),
}
"""The databases for which migrations are written."""
NAME_MAX = 63
"""The bytes that PostgreSQL keeps of a name."""

_STRING = r"'(?:[^']|'')*'"
_TOKEN = re.compile(
    rf"""--[^\n]*|/\*.*?\*/|[xX]?{_STRING}|"(?:[^"]|"")*"|`(?:[^`]|``)*`|\[[^\]]*\]"""
    r"|\d+\.?\d*[eE][-+]?\d+|\d*\.\d+|[\w$]+|\S",
    re.DOTALL,
)
_CAST = re.compile(
    rf'({_STRING})|::(?:"[^"]+"|[\w.])+(?: varying| precision)?(?:\([\d, ]+\))?(?: with(?:out)? time zone)?(?:\[\])*'
)


@dataclass(frozen=True, slots=True)
class PortableSql:
    """An expression in the SQL of each database. A database that cannot express it has an empty text."""

    postgresql: str
    sqlite: str
    code: str = field(default="", compare=False)  # Python that stands for it, if there is a better one than its text

    @classmethod
    def of(cls, element: ClauseElement | str) -> PortableSql:
        """Return the expression for an element of SQLAlchemy, or for a text."""
        texts = [element if isinstance(element, str) else _compile(element, dialect) for dialect in DIALECTS.values()]
        return cls(texts[0], _CAST.sub(lambda found: found[1] or "", texts[1]))

    def text(self, dialect: str) -> str:
        """Return the SQL for one database."""
        return self.postgresql if dialect == POSTGRESQL else self.sqlite


def _compile(element: ClauseElement, dialect: Dialect) -> str:
    try:
        return str(element.compile(dialect=dialect, compile_kwargs={"literal_binds": True, "include_table": False}))
    except SQLAlchemyError, NotImplementedError:
        return ""


def split_terms(sql: str) -> list[str]:
    """Return the tokens of a text without its comments. Parentheses are one term together with their content.

    >>> split_terms("price NUMERIC(10, 2) /* net */ DEFAULT ')'")
    ['price', 'NUMERIC', '(10, 2)', 'DEFAULT', "')'"]
    """
    terms = []
    depth = 0
    begin = 0
    for token in _TOKEN.finditer(sql):
        if token[0].startswith(("--", "/*")):
            continue
        begin = begin if depth else token.start()
        depth += {"(": 1, ")": -1}.get(token[0], 0)
        if not depth:
            terms.append(sql[begin : token.end()])
    return terms


def split_list(group: str) -> list[str]:
    """Return the items of a list in parentheses.

    >>> split_list("(a DESC, max(b, c))")
    ['a DESC', 'max(b, c)']
    """
    items = []
    depth = 0
    begin = 1
    for token in _TOKEN.finditer(group):
        depth += {"(": 1, ")": -1}.get(token[0], 0)
        if (token[0], depth) in ((",", 1), (")", 0)):
            items.append(group[begin : token.start()].strip())
            begin = token.end()
    return items


def strip_parentheses(sql: str) -> str:
    """Remove the parentheses around a whole expression."""
    while len(terms := split_terms(sql)) == 1 and terms[0].startswith("("):
        sql = terms[0][1:-1]
    return sql.strip()


def normalize_sql(sql: str) -> tuple[str, ...]:
    """Return the tokens of an expression without the differences of case, spaces, quotes and outer parentheses."""
    tokens = (token for token in _TOKEN.findall(strip_parentheses(sql)) if not token.startswith(("--", "/*")))
    words = (token if token.startswith("'") else unquote(token).lower() for token in tokens)
    return tuple({"true": "1", "false": "0"}.get(word, word) for word in words)


def find_columns(sql: str, columns: Iterable[str]) -> tuple[str, ...]:
    """Return the columns that an expression reads."""
    tokens = normalize_sql(sql)
    names = {token for token, after in zip(tokens, (*tokens[1:], ""), strict=False) if after != "("}
    return tuple(column for column in columns if column.lower() in names)


def quote(*names: str | None) -> str:
    """Return a name in quotes, with its schema if it has one."""
    return ".".join('"' + name.replace('"', '""') + '"' for name in names if name)


def unquote(name: str) -> str:
    """Return a name without its quotes."""
    if len(name) < 2 or name[0] not in "\"'`[":
        return name
    return name[1:-1].replace(name[0] * 2, name[0])


def escape_colons(sql: str) -> str:
    """Keep SQLAlchemy from reading `:name` as a parameter."""
    return re.sub(r"(?<![:\w\\]):(?=\w+(?![:\w]))", r"\\:", sql)


def choose_name(table: str, kind: str, columns: Sequence[str], taken: Iterable[str | None]) -> str:
    """Return the name that PostgreSQL gives to a constraint without one. Migrations use it on SQLite, too.

    >>> choose_name("users", "unique", ["email"], []), choose_name("users", "check", ["a", "b"], ["users_check"])
    ('users_email_key', 'users_check1')
    """
    suffix = {"primary": "pkey", "unique": "key", "foreignkey": "fkey", "exclude": "excl"}.get(kind, kind)
    has_columns = kind != "primary" and (kind != "check" or len(columns) == 1)
    used = set(taken)
    number = 0
    while True:
        label = f"{suffix}{number or ''}"
        first = table.encode()
        second = "_".join(columns if has_columns else ()).encode()
        while len(first) + len(second) > NAME_MAX - len(label) - (2 if second else 1):
            first, second = (first[:-1], second) if len(first) > len(second) else (first, second[:-1])
        name = "_".join([*(part.decode(errors="ignore") for part in (first, second) if part), label])
        if name not in used:
            return name
        number += 1
